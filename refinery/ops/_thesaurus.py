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
a bit: slightly, somewhat; a lot of: much, significant; ability: capacity; abnormality: anomaly; absence: lack
absent: not present, not found, lacking; accidentally: inadvertently, unintentionally; accompanied by: associated with
according to: as per, based on; acknowledge: recognize; act: function, work; activate: trigger; add: incorporate
adjust: adapt; advanced: sophisticated; affect: involve; after: following; all over: throughout, across
all the time: constantly; allow: make it possible for; alone: by itself, on its own
along with: together with, as well as; amazing: incredible; amongst: among; annual: yearly
annually: each year, every year; anybody: anyone; apply: use; argue: contend; arise: emerge; arrange: organize
as long as: provided that; as per: according to; assist: support; assume: presume; at first: initially
at least: a minimum of; at present: currently; attach: connect; attract: draw; baby: infant
bad: poor; based on: according to; basically: essentially; beautiful: stunning, lovely; because: as, since
beginning: start, onset; below: beneath; beneath: below, under; benefit from: gain from
best: optimal, finest; big: major, significant; bigger: larger; bind: attach; block: obstruct, inhibit; boost: increase
break down: degrade; brief: short; build: create, develop; but: while, whereas; calm: peaceful; capacity: ability
carry: transport; category: type, class, group; cause: produce, induce, trigger; cause of: reason for; center: middle
centre: center, middle; change: shift, switch; characteristic: typical, hallmark, trait; cheap: affordable
cheaper: less expensive, more affordable; choice: decision; claim: assert, argue; classical: classic
classify: categorize; clear: evident; close: near; clothes: clothing; collect: gather; combination: mix, blend
combine: mix; come down: fall; come in: are available in, is available in; come under: fall under
come up with: devise, develop; comes with: includes; common: typical; commonest: most common, most frequent
commonly: widely; compared to: compared with, relative to; competition: contest; complete: finish, full
concentration: level; confirm: verify; connect: link; constantly: continuously, continually; contingent: dependent
continue: extend, keep; contribute to: play a role in; control: regulate, manage; convert: transform, turn
correct: right, accurate; cost: expense; create: form, develop, build; critical: crucial, key, essential
crucial: critical, key; cut: slice; daily: every day; damage: harm, injury; dangerous: hazardous
decide: determine, choose; decline: decrease; decrease: lower, decline, drop; decreased: lower; defect: abnormality
deficiency: lack; definitely: certainly; deliver: provide; depend: rely, vary depending
derived from: originates from, arises from; describe: refer to; designed to: intended to; destroy: break down
detect: identify; detection: identification; determine: establish, identify; develop: form, arise, create; differ: vary
disadvantage: drawback; discover: find, learn; disease: condition, illness; disorder: condition; distributed: spread
draw: attract; drug: medicine; due to: caused by, as a result of; duration: length
earlier: previously, prior; earliest: first; earn: make, gain; easier: simpler; easily: readily; effect: impact
emerge: arise, appear; employee: worker; encourage: promote; end: conclude; end up: wind up; enjoy: like
enjoyable: pleasant; enter: pass into, go into; entire: whole, complete; environment: setting; equal: equivalent
equal to: equivalent to; equipment: gear; essential: necessary; essentially: basically; everybody: everyone
examination: evaluation; examine: inspect, evaluate; excess: excessive; exist: present; expand: grow; explain: describe
extend: stretch, run; extreme: intense; facilitate: promote, aid; fail to: unable to; fall: drop, decrease
famous: known, well-known; faster: quicker, more quickly; fastest: quickest; feature: finding, sign; feel: experience
feeling: sense; field: area; figure out: determine, work out; finally: lastly; find: discover, locate; finding: feature
finish: complete; fix: repair; folks: people; follow: adhere to; form: create, produce
formation: development, production; formed by: made up of, composed of, created by; founded: established
full of: filled with, rich in; function: role, act, serve, work; gain: acquire; give: administer
give rise to: produce, form; given: administered; go back: return; go through: undergo, pass through
go to: visit, head to, attend; go up: rise, increase; go with: choose; good for: beneficial for; got: received
great: significant; greater: higher, larger; greatest: highest, largest; group: set, collection; grow: expand, increase
half: one half; help: support, facilitate; high: elevated; high in: rich in; higher: greater; highest: greatest
hire: rent; hold: contain; home: house; house: home; huge: massive, vast; hurt: harm; idea: suggestion
ideal: optimal, perfect; identify: recognize, detect; if: in cases where; illness: disease; imply: suggest, indicate
important: significant, key; improve: boost; in turn: subsequently
inadequate: insufficient; incorrect: wrong, false; increase: rise, boost, enhance; increased: higher
incredible: remarkable; indicate: show, denote, point to; indicated: recommended; induce: cause, trigger
influence: shape; information: details; inhabitant: resident; inhibit: block, suppress; initiate: start, begin
injury: damage; innervate: supply; inside: within; interesting: fascinating, intriguing; invent: create
investigation: test; irrespective of: regardless of; issue: concern; item: object; keep: store; keep in mind: remember
key: crucial, essential; kill: destroy; kind: type, sort; know: understand
known for: famous for, recognized for, renowned for; larger: bigger, greater; last: past
later: subsequently, afterward; launch: introduce, release; leave: exit, depart; level: concentration
lie: located, situated; lift: raise; like: enjoy, similar to; likely: probable; location: site, position, place
look: appear; look at: consider, examine, review; look like: resemble; lot of: much, significant; lots: plenty
loved: beloved; lower: reduce, decrease; lowest: least; mainly: largely; major: main, primary, significant
majority of: most; manage: handle, treat; management: treatment; manifest: present; manifestation: feature, sign
manner: way; manufacture: produce; mark: indicate; material: substance; maximum: highest, greatest; maybe: perhaps
mean: indicate, imply, refer to; measure: assess; mechanism: process; mediated by: driven by; mention: note
middle: center; minimum: lowest; mistakenly: incorrectly, wrongly; mix: combine, blend; modality: method, technique
more than: in excess of; most: the majority of; most of: the majority of; mostly: largely; move: travel, shift
much: far, significantly, considerably; multiple: several; needed: essential; next to: beside, adjacent to
nice: pleasant; normally: typically, usually; noted: observed, seen; notice: observe; object: item
obstruction: blockage; obvious: clear, evident; occupy: take up; old: of age; once: after; onset: start, beginning
operate: function, work; opinion: view; opportunity: chance; option: alternative; originally: initially; outcome: result
overall: in general; pass: travel, run; pathway: route; perfect: ideal; period: time
personal: individual; phase: stage; photo: picture, photograph; pick up: learn; picture: photo
place: location, spot, put; plenty of: ample; portion: section; position: location; possible: potential
potent: powerful, strong; precipitate: trigger; prefer: favor; preferred: favored; prepare: make
present: found, manifest; presentation: manifestation; presents with: characterized by; pretty: quite, fairly
prevent: stop, avoid; previous: prior, earlier; price: cost; prior: previous; procedure: technique; process: procedure
produce: form, cause; prognosis: outlook; prolonged: extended; prominent: pronounced, noticeable
promote: encourage, facilitate; prone to: susceptible to; property: characteristic; prophylaxis: prevention
provide: supply, deliver; publish: release; put: place; raise: lift; raised: higher, high; range: variety
rare: uncommon; rarely: seldom; rather than: instead of; reach: attain, arrive at; really: truly; reason: cause
recognize: identify; recommend: suggest; recurrent: recurring, repeated; reduce: lower; reflect: indicate
regardless of: irrespective of; regular: routine; regulate: control; relatively: comparatively; relax: unwind
release: secrete, launch; relieve: alleviate; rely: depend; remainder: rest; remember: keep in mind; report: describe
represent: symbolize, stand for; research: studies; resemble: similar to; respond: react; responsible for: in charge of
rest: remainder; restore: reestablish; result: outcome; result from: caused by, arise from; return: come back, go back
rich in: high in; right: correct; rise: increase, grow; risk: likelihood, chance; role: function; route: path, pathway
rule out: exclude; run: operate, pass; same: identical; scared: afraid; secrete: release; secretion: release
section: part; see: view, observe; serious: severe; serve: function; set of: collection of, group of; severe: serious
short: brief; sick: ill; side effect: adverse effect; side effects: adverse effects; sign: indicator, indication
simply put: in simple terms; site: location; situation: scenario, circumstance; skill: ability; so: which means, meaning
so that: ensuring that; solve: resolve; somebody: someone; someone: a person; soon: shortly; sort of: kind of, type of
speak: talk; specially: especially, particularly; speed up: accelerate; spot: place, location
stage: phase; stands for: short for; start: initiate; state: condition, say; stimulate: promote, trigger
stimulation: activation; stop: prevent, discontinue; strong: powerful; study: research; stuff: things; subject: topic
sudden: abrupt; suffer from: experience; suggest: recommend; suggestive of: indicative of; suited: suitable
supply: provide, innervate; suppress: inhibit; surround: enclose, encircle; synthesis: production; synthesize: produce
take: require; take care of: care for, look after; talk: speak; talk about: discuss; taste: flavor; tell: inform
tend to: typically, generally; therapy: treatment; thereafter: afterward, after that; thereby: thus
thing: item, factor, activity; think about: consider; think of: consider; thought to: believed to; throughout: across
tiny: very small; topic: subject; total: overall; tough: difficult, challenging; towards: toward
traditional: conventional; transfer: move, transmit; transmit: spread, carry; travel: move
treat: manage; treatment: therapy; tricky: difficult; trigger: induce, initiate; true: correct; try: aim
turn into: become; type: kind, form; typical: characteristic; unable to: cannot; uncommon: rare
undergo: experience, go through; unlike: in contrast to; upto: up to; usual: typical; variable: factor; variant: form
variety: range, type; variety of: range of; vary: differ; version: form; view: see; visible: seen; want: would like
watch: view; whilst: while, although; wide: vast; widely: commonly, broadly; work: function, operate
work out: exercise; worried: concerned; wound: injury; wrong: incorrect; years old: years of age
"""
"""What may stand for a word in one of its senses, and not the other way round. The writer tells the senses apart."""
NOT_OFFERED = frozenset(
    "although diverse despite p pg ed edit deg yr yrs wk wks hr hrs gm approx eg 1st 2nd 3rd".split()
)
"""Synonyms that a writer may replace but not choose: they fit few places, or are shorthand."""
