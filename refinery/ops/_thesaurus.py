"""The everyday English in which two wordings of one fact may differ."""

GRAMMAR = """
a an the this that these those it its itself they them their he him his she her which who whom whose what where how
there here you your yourself we us our i me my am is are was were be been being has have had having do does did will
of in on at to for from by with as into onto upon within through via during among across along and both either also
then when while whereas since than ans answer ref
"""
LINKS = """
additionally, in addition, furthermore, moreover, as well, on the other hand, in contrast, respectively, specifically,
namely, i.e., in order to, following, as follows, include, consist, comprise, composed of, made up of, contain, involve,
possess, exhibit, known as, called, named, termed, referred to as, refer to, defined as, classified as, categorized as,
characterized by, serve as, act as, belong to, located, situated, found, seen, observed, occur, happen, take place,
done, performed, conducted, carried out, type of, kind of, in case of, presence of, get, become
"""
"""They turn notes into sentences. Each also stands for its inflections."""
SYNONYMS = """
for example, for instance, e.g., eg, such as, like
etc, and so on, among others, and others
but, however, yet, although, though, even though, despite
due to, because of, owing to
so, therefore, thus, hence, consequently, as a result
not, no, without, lack
can, able to, capable of, ability to
may, might, possibly, potentially, perhaps
must, need, require, have to, has to, necessary, necessitate, requirement
each, every, per
many, numerous, a lot of, lots of, plenty of
various, different, variety of, distinct, diverse
more, greater, over, above, exceed, >
less, fewer, under, below, <
about, approximately, around, roughly, approx
usually, typically, generally, in general
often, frequently, common, prevalent
sometimes, occasionally, at times
especially, particularly, in particular
only, solely, just, exclusively
very, highly, extremely, really
completely, entirely, fully, totally, whole
before, prior to
until, till
likely, probably
little, slightly
previously, formerly
now, currently
simultaneously, at the same time
too, overly, excessively
instead, rather
main, primary, primarily, chief, principal, mostly, predominantly
first, initial, 1st
second, 2nd
third, 3rd
important, crucial, essential, vital
significant, substantial, considerable
large, big
largest, biggest
quick, fast, rapid, swift
difficult, hard, challenging
enough, sufficient, adequate
famous, renowned, well known
exact, precise
complex, complicated, intricate
great, excellent, wonderful, fantastic
use, utilize, employ, usage
make, made, create, produce, production, generate, yield
build, built, construct
give, given, gave, provide, offer
show, shown, depict, display, reveal, demonstrate, illustrate
indicate, suggest, signify
cause, lead to, led to, result in, bring about, brought about
allow, enable, let, permit
help, assist, aid
start, begin, began, commence
choose, chose, chosen, choice, select, pick, opt, option
buy, bought, purchase
constitute, make up, account for
receive, obtain, acquire
keep, kept, maintain, retain
stay, remain
live, reside
eat, eaten, consume, consumption
ensure, make sure
understand, comprehend
improve, enhance
increase, raise, elevate
decrease, reduce, reduction
change, alter, modify
limit, restrict
avoid, steer clear of
depend, dependent, reliance
related, linked, associated
consider, regard, deem
want, wish, desire
try, attempt
say, said
write, wrote, written, authored
win, won
take, took, taken
grow, grew, grown, growth
people, person, individual
child, children, kid
movie, film
way, method, approach, technique
area, region
part, component, portion
feature, characteristic
goal, aim, objective, purpose
benefit, advantage
problem, issue
amount, quantity, how much
country, nation
image, picture
criterion, criteria
define, definition
page, pg, p
edition, ed
degree, deg
year, yr, yrs
week, wk, wks
hour, hr, hrs
kilometer, kilometre, km
centimeter, centimetre, cm
millimeter, millimetre, mm
meter, metre
liter, litre
gram, gm
kilogram, kg
milligram, mg
milliliter, millilitre, ml
percent, per cent, %
some, certain
several, number of
near, close to, nearby
almost, nearly
apart from, aside from, besides, in addition to
except, with exception of, excluding
eventually, ultimately
actually, in fact, indeed
simply, merely
regarding, concerning, in regard to, with regard to, with respect to
turn out, prove
find out, discover
bring, brought, introduce
arise, originate, stem, come from
continue, go on
happy, glad
smart, intelligent
fun, enjoyable
cheap, inexpensive
expensive, costly
easy, simple, straightforward
harmful, detrimental
useful, helpful, beneficial, advantageous
correct, proper, appropriate, suitable
unique, distinctive
recommend, advise
believe, think
seem, appear
remove, eliminate, get rid of
stop, cease, halt
finish, conclude
check, verify
divide, split
connect, join
protect, safeguard
affect, influence, impact
difference, distinction
aspect, element
place, site
idea, concept
job, task
chance, likelihood, probability
car, vehicle
doctor, physician
drug, medication
buyer, purchaser
company, firm
shop, store
trip, journey
mistake, error
instance, example
right away, immediately, instantly
quite, fairly
more and more, increasingly
nowadays, these days
around the world, worldwide, globally
well liked, popular
tasty, delicious
huge, enormous, immense
wide, broad
basic, fundamental
endless, unlimited
specific, particular
extra, additional
last, final
consecutive, successive
similar, comparable
establish, set up
take part, participate
deal with, handle
look for, search for, seek
focus, concentrate
assess, evaluate
calculate, compute
distinguish, differentiate
preserve, conserve
achieve, attain, accomplish
"""
ALTERNATIVES = """
a lot of: much, significant; lot of: much, significant
abnormality: anomaly; absence: lack; absent: not present, not found, lacking
accidentally: inadvertently, unintentionally; according to: as per, based on; acknowledge: recognize
act: function, work; activate: trigger; adjust: adapt; advanced: sophisticated; after: following
all over: throughout, across; along with: together with, as well as; amazing: incredible; amongst: among
annual: yearly; annually: each year, every year; anybody: anyone; argue: contend; arrange: organize
as long as: provided that; as per: according to; assist: support; attach: connect; attract: draw; baby: infant
bad: poor; based on: according to; basically: essentially; because: as, since; best: optimal, finest; bigger: larger
bind: attach; block: obstruct, inhibit; brief: short; build: create, develop; calm: peaceful; carry: transport
category: type, class, group; cause: produce, induce, trigger; center: middle; centre: center, middle
change: shift, switch; characteristic: typical, hallmark, trait; cheap: affordable
cheaper: less expensive, more affordable; choice: decision; classical: classic; classify: categorize; clothes: clothing
collect: gather; combination: mix, blend; combine: mix; come down: fall; come in: are available in, is available in
come under: fall under; come up with: devise, develop; commonest: most common; commonly: widely
compared to: compared with, relative to; complete: finish, full; concentration: level; confirm: verify; connect: link
constantly: continuously, continually; contingent: dependent; continue: extend, keep; control: regulate, manage
convert: transform, turn; correct: right, accurate; cost: expense; create: form, develop, build
critical: crucial, key, essential; daily: every day; damage: harm, injury; dangerous: hazardous
decide: determine, choose; decrease: lower, decline, drop; decreased: lower; deficiency: lack; deliver: provide
depend: rely, vary depending; derived from: originates from, arises from; describe: refer to; detect: identify
determine: establish, identify; develop: form, arise, create; differ: vary; disadvantage: drawback
discover: find, learn; disease: condition, illness; disorder: condition; drug: medicine
due to: caused by, as a result of; earn: make, gain; easier: simpler; easily: readily; effect: impact; employee: worker
encourage: promote; end: conclude; enjoy: like; enjoyable: pleasant; equal to: equivalent to; equipment: gear
essential: necessary; everybody: everyone; explain: describe; fall: drop, decrease; famous: known, well-known
faster: quicker, more quickly; feel: experience; figure out: determine, work out; finally: lastly
find: discover, locate; finish: complete; fix: repair; folks: people; follow: adhere to; form: create, produce
founded: established; function: role, act, serve, work; gain: acquire; give rise to: produce, form; go back: return
go through: undergo, pass through; go to: visit, head to, attend; go up: rise, increase; good for: beneficial for
got: received; greater: higher, larger; group: set, collection; grow: expand, increase; higher: greater
highest: greatest; hire: rent; hold: contain; home: house; house: home; huge: massive, vast; idea: suggestion
ideal: optimal, perfect; identify: recognize, detect; illness: disease; important: significant, key; improve: boost
inadequate: insufficient; incorrect: wrong, false; increase: rise, boost, enhance; increased: higher
incredible: remarkable; indicate: show, denote, point to; induce: cause, trigger; inhabitant: resident
inhibit: block, suppress; initiate: start, begin; injury: damage; inside: within; investigation: test; issue: concern
keep in mind: remember; keep: store; key: crucial, essential; know: understand
known for: famous for, recognized for, renowned for; larger: bigger, greater; last: past
later: subsequently, afterward; launch: introduce, release; lie: located, situated; like: enjoy, similar to
location: site, position, place; look at: consider, examine, review; look like: resemble; loved: beloved
lower: reduce, decrease; mainly: largely; major: main, primary, significant; majority of: most; manage: handle, treat
management: treatment; manifest: present; manufacture: produce; mark: indicate; maximum: highest, greatest
maybe: perhaps; mean: indicate, imply, refer to; measure: assess; mention: note; middle: center; minimum: lowest
mix: combine, blend; mostly: largely; much: far, significantly, considerably; next to: beside, adjacent to
normally: typically, usually; notice: observe; occupy: take up; once: after; opinion: view; opportunity: chance
option: alternative; originally: initially; pass: travel, run; perfect: ideal; period: time; personal: individual
photo: picture, photograph; pick up: learn; picture: photo; place: location, spot, put; plenty of: ample
portion: section; position: location; possible: potential; potent: powerful, strong; prefer: favor; prepare: make
present: found, manifest; presents with: characterized by; pretty: quite, fairly; prevent: stop, avoid; price: cost
process: procedure; produce: form, cause; promote: encourage, facilitate; property: characteristic
provide: supply, deliver; put: place; raise: lift; range: variety; rare: uncommon; rarely: seldom; really: truly
recognize: identify; recommend: suggest; reduce: lower; regular: routine; regulate: control; relax: unwind
release: secrete, launch; rely: depend; remainder: rest; represent: symbolize, stand for; resemble: similar to
respond: react; rest: remainder; result from: caused by, arise from; result: outcome; right: correct
rise: increase, grow; role: function; run: operate, pass; same: identical; scared: afraid; secrete: release
see: view, observe; serious: severe; short: brief; sick: ill; sign: indicator, indication; site: location
situation: scenario, circumstance; skill: ability; so that: ensuring that; solve: resolve; somebody: someone
someone: a person; sort of: kind of, type of; speak: talk; specially: especially, particularly; speed up: accelerate
spot: place, location; stage: phase; stands for: short for; start: initiate; stimulate: promote, trigger
stop: prevent, discontinue; strong: powerful; stuff: things; subject: topic; suffer from: experience
suggest: recommend; suggestive of: indicative of; supply: provide, innervate; surround: enclose, encircle
synthesis: production; synthesize: produce; take care of: care for, look after; take: require; talk about: discuss
talk: speak; taste: flavor; tell: inform; therapy: treatment; thereafter: afterward, after that; thereby: thus
thing: item, factor, activity; think about: consider; think of: consider; throughout: across; tiny: very small
topic: subject; tough: difficult, challenging; towards: toward; transmit: spread, carry; travel: move; treat: manage
treatment: therapy; tricky: difficult; true: correct; try: aim; type: kind, form; typical: characteristic
unable to: cannot; uncommon: rare; undergo: experience, go through; upto: up to; variety of: range of; variety: range
vary: differ; visible: seen; want: would like; whilst: while, although; wide: vast; widely: commonly, broadly
work out: exercise; work: function, operate; worried: concerned; wrong: incorrect
"""
"""What may stand for a word in one of its senses, and not the other way round. The writer tells the senses apart."""
