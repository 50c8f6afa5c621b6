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
a bit: slightly, somewhat; a good idea: advisable, wise; a great deal: a lot; a little: a bit, slightly
a lot of: much, significant; a ton of: a lot of, many; a while: some time; ability: capacity; abnormality: anomaly
abrupt: sudden; absence: lack; absent: not present, not found, lacking; abundant: plentiful; accelerate: speed up
accidentally: inadvertently, unintentionally; accompanied by: associated with; according to: as per, based on
accumulate: build up; accumulation: buildup; acknowledge: recognize; act: function, work; activate: trigger
add: incorporate; adhere: stick; adjacent to: next to; adjust: adapt; administer: give; advanced: sophisticated
advisable: recommended; aetiology: cause, etiology; affect: involve; affected by: influenced by; after: following
afterwards: afterward, after that; aggravate: worsen; aka: also known as; akin to: similar to; all around: throughout
all over: throughout, across; all sorts of: various; all the time: constantly; alleviate: relieve
allow: make it possible for; alone: by itself, on its own; along with: together with, as well as; alternate: alternative
amazing: incredible; amongst: among; annual: yearly; annually: each year, every year; anticipate: expect
anybody: anyone; anymore: any longer; apparent: evident; apply: use; argue: contend; arise: emerge; arrange: organize
as long as: provided that; as opposed to: rather than, unlike; as per: according to; as soon as: once
ascertain: determine; assist: support; assistance: help; assume: presume; at all times: always; at first: initially
at least: a minimum of; at once: simultaneously; at present: currently; at the moment: currently; attach: connect
attract: draw; attribute: characteristic; automobile: car; awesome: great, amazing; baby: infant; bad: poor
basically: essentially; be sure: make sure; beautiful: stunning, lovely; because: as, since; beginning: start, onset
below: beneath; beneath: below, under; benefit from: gain from; best: optimal, finest; bicycle: bike
big: major, significant; bigger: larger; bike: bicycle; bind: attach; block: obstruct, inhibit; boost: increase
break down: degrade; brief: short; bring down: reduce, lower; build: create, develop; but: while, whereas
by means of: using; calm: peaceful; came out: was released; capacity: ability; carry: transport
category: type, class, group; cause: produce, induce, trigger; cause of: reason for
caused by: due to, result from, arise from; cease: stop; center: middle; centre: center, middle; certainly: definitely
change: shift, switch; characteristic: typical, hallmark, trait; cheap: affordable
cheaper: less expensive, more affordable; cheapest: least expensive; check out: explore, visit; chiefly: primarily
choice: decision; claim: assert, argue; classed: classified; classical: classic; classically: typically
classify: categorize; clear: evident; close: near; clothes: clothing; collect: gather; combination: mix, blend
combine: mix; come across: encounter; come back: return; come down: fall; come down to: depend on
come in: are available in, is available in; come under: fall under; come up with: devise, develop; comes with: includes
common: typical; commonest: most common, most frequent; commonly: widely; commonplace: common; comparatively: relatively
compared to: compared with, relative to; competition: contest; complete: finish, full; concentration: level
confirm: verify; connect: link; consequence: result; constantly: continuously, continually; constituent: component
contemporary: modern; contingent: dependent; continually: constantly; continue: extend, keep
contribute to: play a role in; control: regulate, manage; controlled by: regulated by; convert: transform, turn
copious: generous, large; correct: right, accurate; cost: expense; countless: numerous; create: form, develop, build
created by: made by, developed by; critical: crucial, key, essential; crucial: critical, key; cut: slice
cut down on: reduce; daily: every day; damage: harm, injury; dangerous: hazardous; deceased: dead; decent: good
decide: determine, choose; decline: decrease; decrease: lower, decline, drop; decreased: lower; dedicated: devoted
defect: abnormality; deficiency: lack; definitely: certainly; deliver: provide; denote: indicate, represent
depend: rely, vary depending; derive: come, obtain; derived from: originates from, arises from; describe: refer to
designed to: intended to; desirable: preferred; destroy: break down; detect: identify; detection: identification
determine: establish, identify; develop: form, arise, create; developed by: created by; differ: vary
diminish: reduce, decrease; disadvantage: drawback; discontinue: stop; discover: find, learn
disease: condition, illness; disorder: condition; distributed: spread; downside: drawback, disadvantage
drastically: significantly, dramatically; draw: attract; drawback: disadvantage; drug: medicine
due to: caused by, as a result of; duration: length; earlier: previously, prior; earliest: first; earn: make, gain
easier: simpler; easiest: simplest; easily: readily; effect: impact; efficacy: effectiveness; elderly: older
elicit: trigger; emerge: arise, appear; emphasis: focus; employee: worker; encompass: include, cover; encourage: promote
end: conclude; end up: wind up; endeavor: effort; enjoy: like; enjoyable: pleasant; enlarge: expand; entail: involve
enter: pass into, go into; entire: whole, complete; environment: setting; equal: equivalent; equal to: equivalent to
equipment: gear; essential: necessary; essentially: basically; etiology: cause; every day: daily; every year: annually
everybody: everyone; everyday: daily, every day; evident: apparent; examination: evaluation; examine: inspect, evaluate
excess: excessive; exclude: rule out; exist: present; expand: grow; explain: describe; extend: stretch, run
extensively: widely; extreme: intense; fabulous: fantastic; facilitate: promote, aid; fail to: unable to
fall: drop, decrease; famous: known, well-known; faster: quicker, more quickly; fastest: quickest; fatal: lethal
favourite: favorite; feature: finding, sign; feel: experience; feeling: sense; field: area
figure out: determine, work out; finally: lastly; find: discover, locate; finding: feature; finish: complete
firstly: first; fix: repair; folks: people; follow: adhere to; for free: at no cost; for the most part: mostly
form: create, produce; formation: development, production; formed by: created by; founded: established
founded by: established by; from time to time: occasionally; full of: filled with, rich in
function: role, act, serve, work; gain: acquire; get better: improve; get started: start, begin; give: administer
give rise to: produce, form; given: administered; globe: world; go back: return; go through: undergo, pass through
go to: visit, head to, attend; go up: rise, increase; go with: choose; good for: beneficial for
gorgeous: beautiful, stunning; got: received; gradually: progressively; greater: higher, larger
greatest: highest, largest; greatly: significantly; group: set, collection; grow: expand, increase; half: one half
hallmark: characteristic feature; hamper: hinder; handy: useful; harder: more difficult, more challenging
hardest: most difficult; hazardous: dangerous; help: support, facilitate; high: elevated; high in: rich in
higher: greater; highest: greatest; hinder: impede; hire: rent; hold: contain; house: home; huge: massive, vast
hurt: harm; idea: suggestion; ideal: optimal, perfect; identify: recognize, detect; if: in cases where; illness: disease
impacted by: affected by, influenced by; imply: suggest, indicate; important: significant, key; improve: boost
in comparison to: compared to; in comparison with: compared to; in conjunction with: along with; in excess of: more than
in reality: in fact; in short: in summary; in terms of: regarding, when it comes to; in the beginning: initially
in the end: ultimately; in the event: if; in the world: worldwide, globally; in turn: subsequently
inadequate: insufficient; inception: beginning; incorrect: wrong, false; increase: rise, boost, enhance
increased: higher; incredible: remarkable; incredibly: extremely, very; indicate: show, denote, point to
indicated: recommended; indicative of: suggestive of; induce: cause, trigger; influence: shape
influenced by: affected by, shaped by; information: details; infrequent: rare, uncommon; ingest: consume
ingestion: consumption, intake; inhabitant: resident; inhibit: block, suppress; inhibited by: blocked by
initiate: start, begin; injury: damage; innervate: supply; innervated by: supplied by; inside: within
intake: consumption; interesting: fascinating, intriguing; invent: create; investigation: test
irrespective of: regardless of; issue: concern; item: object; keep: store; keep in mind: remember
key: crucial, essential; kill: destroy; kind: type, sort; known for: famous for, recognized for, renowned for
larger: bigger, greater; last: past; lastly: finally; lately: recently; later: subsequently, afterward
launch: introduce, release; leave: exit, depart; lengthy: long; lesser: less, lower; lethal: fatal; level: concentration
leverage: use; lie: located, situated; lift: raise; like: enjoy, similar to; likely: probable; lined by: lined with
little bit: bit, little; location: site, position, place; look: appear; look after: care for
look at: consider, examine, review; look like: resemble; lot of: much, significant; lots: plenty; loved: beloved
loved by: beloved by; lovely: beautiful; lower: reduce, decrease; lowest: least; magnificent: stunning; mainly: largely
major: main, primary, significant; majority of: most; manage: handle, treat; management: treatment; mandatory: required
manifest: present; manifestation: feature, sign; manner: way; manufacture: produce; mark: indicate
marked: significant, pronounced; markedly: significantly; massive: huge; material: substance; maximum: highest, greatest
maybe: perhaps; mean: indicate, imply, refer to; meant to: intended to; measure: assess; mechanism: process
mediated by: driven by; mention: note; middle: center; minimum: lowest; mins: minutes; mistakenly: incorrectly, wrongly
mitigate: reduce; mix: combine, blend; modality: method, technique; more than: in excess of; most: the majority of
most of: the majority of; most of the time: usually; mostly: largely; move: travel, shift
much: far, significantly, considerably; multiple: several; multitude: variety, wide range; myriad: variety, many
needed: essential; neonate: newborn; nevertheless: however; next to: beside, adjacent to; nice: pleasant
no matter: regardless of; nonetheless: however; normally: typically, usually; noted: observed, seen
noted for: known for, famous for; notice: observe; notion: idea, concept; object: item; obstruction: blockage
obvious: clear, evident; obviously: clearly; occupy: take up; oftentimes: often; ok: okay, fine; old: of age
on a daily basis: daily; on a regular basis: regularly; on account of: because of, due to; on top of that: additionally
once: after; onset: start, beginning; operate: function, work; opinion: view; opportunity: chance; optimum: optimal
option: alternative; originally: initially; ought to: should; outcome: result; over and over: repeatedly
overall: in general; paramount: crucial; pass: travel, run; pathway: route; peculiar: unusual; perfect: ideal
period: time; persist: continue, remain; personal: individual; pertain: relate; phase: stage; photo: picture, photograph
pick up: learn; picture: photo; picturesque: scenic; place: location, spot, put; plentiful: abundant; plenty of: ample
plethora: wide range, wealth; portion: section; position: location; possible: potential; post operative: postoperative
potent: powerful, strong; practically: virtually; precipitate: trigger; precisely: exactly; prefer: favor
preferably: ideally; preferred: favored; prepare: make; present: found, manifest; presentation: manifestation
presently: currently; presents with: characterized by; pretty: quite, fairly; prevent: stop, avoid
previous: prior, earlier; price: cost; pricey: expensive; prior: previous; procedure: technique; process: procedure
procure: obtain; produce: form, cause; produced by: made by, generated by; prognosis: outlook; prolonged: extended
prominent: pronounced, noticeable; promote: encourage, facilitate; prone to: susceptible to; propensity: tendency
property: characteristic; prophylaxis: prevention; propose: suggest; provide: supply, deliver; provided by: offered by
publish: release; put: place; put together: assemble; quicker: faster; quickest: fastest; raise: lift
raised: higher, high; range: variety; rare: uncommon; rarely: seldom; rather than: instead of; reach: attain, arrive at
readily: easily; really: truly; reason: cause; recognize: identify; recommend: suggest; recurrent: recurring, repeated
reduce: lower; reflect: indicate; regardless of: irrespective of; regular: routine; regularly: routinely
regulate: control; regulated by: controlled by; relatively: comparatively; relax: unwind; release: secrete, launch
relieve: alleviate; rely: depend; remainder: rest; remember: keep in mind; render: make; report: describe
represent: symbolize, stand for; research: studies; resemble: similar to; respond: react; responsible for: in charge of
rest: remainder; restore: reestablish; result: outcome; result from: caused by, arise from; return: come back, go back
rich in: high in; right: correct; rise: increase, grow; risk: likelihood, chance; role: function; route: path, pathway
routinely: regularly; rule out: exclude; run: operate, pass; same: identical; scared: afraid; scenario: situation
secondary to: due to, caused by; secondly: second; secrete: release; secreted by: released by; secretion: release
section: part; see: view, observe; seldom: rarely; serious: severe; serve: function; set of: collection of, group of
severe: serious; short: brief; show up: appear; sick: ill; side effect: adverse effect; side effects: adverse effects
sign: indicator, indication; simplest: easiest; simply put: in simple terms; site: location
situation: scenario, circumstance; skill: ability; smart: wise; so: which means, meaning; so as to: in order to
so far: to date; so that: ensuring that; solve: resolve; somebody: someone; someone: a person; soon: shortly
sort of: kind of, type of; speak: talk; specially: especially, particularly; speed up: accelerate
splendid: excellent, beautiful; spot: place, location; stage: phase; stands for: short for; start: initiate
state: condition, say; stimulate: promote, trigger; stimulation: activation; stop: prevent, discontinue
strong: powerful; study: research; stuff: things; subject: topic; subsequently: later; such that: so that
sudden: abrupt; suffer from: experience; suggest: recommend; suggestive of: indicative of; suited: suitable
super: very, extremely; supplied by: provided by; supply: provide, innervate; suppress: inhibit; surely: certainly
surround: enclose, encircle; surrounded by: encircled by, bordered by; susceptible: prone, vulnerable
synthesis: production; synthesize: produce; take: require; take advantage of: make use of
take care of: care for, look after; take into account: consider; talk: speak; talk about: discuss; taste: flavor
tastes: preferences; tell: inform; tend to: typically, generally; terminate: end; terrific: great; thanks to: due to
therapy: treatment; thereafter: afterward, after that; thereby: thus; thing: item, factor, activity
think about: consider; think of: consider; thirdly: third; thought of as: considered, regarded as
thought to: believed to; throughout: across; tiny: very small; tons of: plenty of, many; topic: subject; total: overall
tough: difficult, challenging; towards: toward; traditional: conventional; transfer: move, transmit
transient: temporary; transmit: spread, carry; travel: move; treat: manage; treated by: treated with, managed with
treatment: therapy; tremendous: immense; tricky: difficult; trigger: induce, initiate; true: correct; try: aim
try out: try; turn into: become; type: kind, form; typical: characteristic; unable to: cannot; uncommon: rare
uncover: discover; undergo: experience, go through; undoubtedly: definitely, certainly; unlike: in contrast to
unwanted: undesirable; upto: up to; upwards: upward; used by: utilized by; usual: typical; variable: factor
variant: form; variety: range, type; variety of: range of; vary: differ; vast: huge; version: form; versus: compared to
view: see; viewed as: considered, regarded as; virtually: almost, nearly; visible: seen; viz: namely; vs: versus
want: would like; watch: view; when it comes to: in terms of, regarding; whereby: in which; whilst: while, although
wide: vast; widely: commonly, broadly; widespread: extensive; with the help of: using; work: function, operate
work out: exercise; worried: concerned; worsen: exacerbate; would like: want; wound: injury; wrong: incorrect
yearly: annual, annually; years old: years of age; yummy: delicious
"""
"""What may stand for a word in one of its senses, and not the other way round. The writer tells the senses apart."""
NOT_OFFERED = frozenset(
    ["even though", *"although diverse despite p pg ed deg yr yrs wk wks hr hrs gm approx eg 1st 2nd 3rd".split()]
)
"""Synonyms that a writer may replace but not choose: they fit few places, or are shorthand."""
