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
a bit: slightly, somewhat; a couple of: a few; a good idea: advisable, wise; a great deal: a lot
a little: a bit, slightly; a lot of: much, significant; a number of: several; a ton of: a lot of, many
a variety of: various, a range of; a while: some time; ability: capacity; abnormality: anomaly
above: greater than, more than; abrupt: sudden; absence: lack; absence of: lack of
absent: not present, not found, lacking; abundant: plentiful; accelerate: speed up
accidentally: inadvertently, unintentionally; accompanied by: associated with
accomplished by: achieved by, achieved through; according to: as per, based on; accumulate: build up
accumulation: buildup; accurate: precise; achieve: reach; achieved by: achieved through, accomplished by
acknowledge: recognize; acquire: gain; act: function, work; act as: serve as, function as; action: effect, function
activate: trigger; actually: really; add: incorporate; address: tackle, deal with; adhere: stick
adjacent: neighboring, nearby; adjacent to: next to; adjust: adapt; administer: give; administered: given
adverse effect: side effect; adverse effects: side effects; advice: guidance; advisable: recommended
advised: recommended; aetiology: cause, etiology; affect: involve; affected by: influenced by, impacted by
after: following; afterwards: afterward, after that; agent: drug; aggravate: worsen; ago: earlier; aim: seek, strive
aka: also known as; akin to: similar to; all around: throughout; all over: throughout, across; all sorts of: various
all the time: constantly; alleviate: relieve; allow: make it possible for, provide, facilitate
alone: by itself, on its own; along with: together with, as well as; alongside: along with; alternate: alternative
amazing: incredible, remarkable; amongst: among; analyze: examine; annual: yearly; annually: each year, every year
anomaly: abnormality; anticipate: expect; anybody: anyone; anymore: any longer; anyone: anybody; apparent: evident
appear: emerge, manifest; apply: use; approach: strategy; argue: contend; arise: emerge; arise from: originate from
arrange: organize; art: artwork; artwork: works, art; as long as: provided that; as opposed to: rather than, unlike
as per: according to; as soon as: once; as well: too; as well as: and, along with; ascertain: determine; ask: inquire
aspect: factor; assessment: evaluation; assist: support; assistance: help; associated with: linked to, related to
assume: presume; at all times: always; at first: initially; at least: a minimum of; at once: simultaneously
at present: currently; at the moment: currently; attach: connect; attain: gain, reach; attract: draw
attribute: characteristic; author: writer; automobile: car; available: accessible; avoid: refrain from; aware: mindful
awesome: great, amazing; baby: infant; bad: poor; band: group; based on: according to, depending on
basically: essentially; basis: foundation; be sure: make sure; be sure to: make sure to; beat: defeat
beautiful: stunning, lovely; because: as, since; began: started; beginning: start, onset; believe in: have faith in
belong to: part of, member of; below: beneath, less than; beneath: below, under; benefit: advantage
benefit from: gain from; best: optimal, finest, ideal, most effective, most suitable, greatest
better: improved, superior; beyond: past; bicycle: bike; big: major, significant, substantial; bigger: larger
bike: bicycle; bind: attach; bleeding: hemorrhage; blend: mixture; block: obstruct, inhibit; boost: increase
bought: acquired; break down: degrade; brief: short; bring down: reduce, lower; broken into: divided into
build: create, develop; built: developed, created; built by: developed by, created by; business: company
but: while, whereas; by means of: using; called: known as, referred to as, termed; called as: known as, called
calm: peaceful; came from: originated from; came out: was released; cannot: unable to; capacity: ability; capture: seize
care: maintenance, attention; careful: cautious; carried out: performed; carry: transport; case: instance
category: type, class, group; cause: produce, induce, trigger; cause of: reason for
caused by: due to, result from, arise from; cease: stop; center: middle; centre: center, middle; certain: specific
certainly: definitely; challenge: difficulty; chance: opportunity, possibility, risk
change: shift, switch, transform, adjust; characterised by: characterized by, marked by
characteristic: typical, hallmark, trait; characterized by: marked by; cheap: affordable
cheaper: less expensive, more affordable; cheapest: least expensive; check: inspect, examine; check out: explore, visit
check with: consult; chiefly: primarily; choice: decision; chop: cut; claim: assert, argue; classed: classified
classic: typical; classical: classic; classically: typically; classified: categorized, grouped; classify: categorize
clear: evident; close: near; clothes: clothing; collect: gather; combination: mix, blend; combine: mix
combined with: along with, together with; come across: encounter; come back: return; come down: fall
come down to: depend on; come from: derived from, originate from; come in: are available in, is available in
come under: fall under; come up with: devise, develop; comes with: includes; common: typical
commonest: most common, most frequent; commonly: widely, typically; commonplace: common; company: organization
comparatively: relatively; compared to: compared with, relative to; compared with: compared to; competition: contest
complete: finish, full, fulfill, accomplish; comply with: adhere to; composed of: made up of
comprise: consist of, include; concentration: level; concurrent: concomitant; condition: disorder; confirm: verify
confirmed by: verified by, confirmed through; conflict: dispute; connect: link; consequence: result
consider: take into account; considered: regarded as, viewed as; considered as: considered, regarded as
consist of: composed of, comprise; constant: steady, continuous; constantly: continuously, continually
constituent: component; contact: reach out to; contain: include; contemporary: modern; contingent: dependent
continually: constantly; continue: extend, keep, proceed; continuous: constant; contribute to: play a role in
control: regulate, manage; controlled by: regulated by; conventional: traditional
conversely: on the other hand, in contrast; conversion: transformation; convert: transform, turn; cook: prepare
copious: generous, large; correct: right, accurate; cost: expense, price; could: can, may, might; countless: numerous
covered by: covered with; create: form, develop, build, craft, establish; created by: made by, developed by
criteria: factors; critical: crucial, key, essential; crucial: critical, key; cut: slice; cut down on: reduce
daily: every day; damage: harm, injury, injure; dangerous: hazardous; deal with: address, manage; deceased: dead
decent: good; decide: determine, choose; decision: choice; decline: decrease; decrease: lower, decline, drop
decreased: lower; dedicated: devoted; defeat: beat; defect: abnormality; defective: impaired, faulty; defend: protect
deficiency: lack; definitely: certainly; delicious: flavorful; deliver: provide; demand: require; demonstrate: exhibit
denote: indicate, represent; depend: rely, vary depending; depend on: vary with, based on; dependent on: depending on
depending on: based on; derive: come, obtain; derived from: originates from, arises from; describe: refer to, outline
described as: characterized as; designed to: intended to; desirable: preferred; destroy: break down
destruction: breakdown; detect: identify; detected by: identified by; detection: identification
determine: establish, identify, decide; determined by: based on; develop: form, arise, create; developed by: created by
device: tool; diagnose: identify; diagnosed by: diagnosed through, identified by; differ: vary; different: varying
different types of: various types of; diminish: reduce, decrease; direct: guide; disadvantage: drawback
discontinue: stop; discover: find, learn; discovered: identified; disease: condition, illness; dish: meal
disorder: condition; distributed: spread; divide: separate, categorize; done: performed, carried out, conducted
done by: performed by, performed using, carried out by; dosage: dose; dose: dosage; downside: drawback, disadvantage
drain: empty; drastically: significantly, dramatically; draw: attract; drawback: disadvantage; drink: beverage
drug: medicine; due to: caused by, as a result of, resulting from, attributed to; duration: length
earlier: previously, prior; earliest: first; early on: early; earn: make, gain; easier: simpler; easiest: simplest
easily: readily; effect: impact; effective: efficacious; efficacy: effectiveness; elderly: older
elevation: increase, rise; elicit: trigger; emerge: arise, appear; emphasis: focus; employed: used; employee: worker
encompass: include, cover; encourage: promote; end: conclude, conclusion; end up: wind up; endeavor: effort
engage in: participate in; enjoy: like, savor, appreciate, indulge in; enjoyable: pleasant; enlarge: expand
enlargement: expansion; entail: involve; enter: pass into, go into; entire: whole, complete, full; environment: setting
equal: equivalent; equal to: equivalent to; equipment: gear, tools; equipped with: fitted with; equivalent: equal
equivalent to: equal to; era: period; especially: notably; essential: necessary, fundamental; essentially: basically
establish: found; estimate: assess; estimation: measurement, assessment; etiology: cause; evaluate: assess
evaluation: assessment; eventually: finally; every day: daily; every year: annually; everybody: everyone
everyday: daily, every day; everyone: everybody; evident: apparent, visible; exactly: precisely; examination: evaluation
examine: inspect, evaluate; excess: excessive; excision: removal; exciting: thrilling; exclude: rule out
excrete: eliminate; excretion: elimination; exercise: physical activity; exhibit: show, display; exist: present
expand: grow; expected: anticipated; explain: describe; explore: discover; express: convey; extend: stretch, run
extensively: widely; extent: degree; extreme: intense; extremely: incredibly; extremities: limbs; fabulous: fantastic
facilitate: promote, aid; factor: consideration; fail to: unable to; fairly: relatively; fall: drop, decrease
famous: known, well-known; famous for: known for; far: much, significantly; fashion: manner; fast: quickly
faster: quicker, more quickly; fastest: quickest; fatal: lethal; favourite: favorite; feature: finding, sign
features: characteristics, manifestations; feel: experience; feel free: do not hesitate; feeling: sense
felt: experienced; female: woman, women; field: area; fight: combat; figure out: determine, work out
filled with: full of; finally: lastly, eventually, ultimately; find: discover, locate, identify
finding: feature, observation; finish: complete; finish up: wrap up, complete; first: originally; firstly: first
fix: repair, resolve; flavor: taste; focus on: emphasize; folks: people; follow: adhere to; followed by: and then
following: after; food: cuisine; for free: at no cost; for that reason: as a result; for the most part: mostly
for the purpose of: for; for this reason: therefore; form: create, produce, constitute, type, make up
formation: development, production, creation; formed by: created by; fought: battled
found: located, present, observed, shown; founded: established; founded by: established by; founder: creator
frequent: common; from time to time: occasionally; fulfill: complete; full of: filled with, rich in
function: role, act, serve, work; further: additional; furthermore: additionally; gain: acquire; game: match
gather: collect; gave: provided; gear: equipment; get: receive, obtain, become, develop, experience; get better: improve
get started: start, begin; get to: reach, able to; give: administer, grant, yield; give rise to: produce, form
given: administered; globe: world; go: travel, head, proceed; go back: return; go on: extend, last
go through: undergo, pass through; go to: visit, head to, attend; go up: rise, increase; go with: choose; goal: target
good: suitable, useful, beneficial, effective; good for: beneficial for; gorgeous: beautiful, stunning; got: received
governed by: regulated by; gradually: progressively; great: exceptional, outstanding; greater: higher, larger
greater than: more than, over, above; greatest: highest, largest; greatly: significantly; grew: expanded, increased
group: set, collection; grow: expand, increase, cultivate; half: one half; hallmark: characteristic feature
hamper: hinder; handle: manage; handy: useful; happen: occur; hard: tough; harder: more difficult, more challenging
hardest: most difficult; has to: needs to; have to: need to; hazardous: dangerous; healthy: nutritious
heavily: significantly; held: hosted, conducted; help: support, facilitate; hemorrhage: bleeding; hereditary: inherited
hide: conceal; high: elevated; high in: rich in; higher: greater, elevated, increased; highest: greatest
highly: largely, heavily; hinder: impede; hire: rent; hit: strike; hold: contain, host, store; home: house; house: home
huge: massive, vast, significant; humans: people; hurt: harm; idea: suggestion; ideal: optimal, perfect, preferred
identify: recognize, detect; if: in cases where; illness: disease; immediate: prompt; immediately: promptly
impact: effect; impacted by: affected by, influenced by; impaired: compromised; impairment: dysfunction
imply: suggest, indicate; important: significant, key, critical; improve: boost; in addition: additionally
in association with: along with, in conjunction with; in case of: in the event of
in combination with: along with, combined with; in comparison to: compared to; in comparison with: compared to
in conjunction with: along with; in excess of: more than; in history: of all time
in most cases: typically, usually, generally; in order to: to; in rare cases: rarely; in reality: in fact
in relation to: relative to; in response to: as a response to; in short: in summary; in some cases: sometimes
in terms of: regarding, when it comes to; in the beginning: initially; in the end: ultimately; in the event: if
in the world: worldwide, globally; in turn: subsequently; inadequate: insufficient; inception: beginning
including: such as; income: earnings; incorrect: wrong, false; increase: rise, boost, enhance, heighten
increased: higher; incredible: remarkable; incredibly: extremely, very; indicate: show, denote, point to, signal
indicated: recommended; indicative: suggestive; indicative of: suggestive of; indicator: marker; individual: personal
induce: cause, trigger; induced by: caused by, triggered by; infant: baby; influence: shape, effect
influenced by: affected by, shaped by; information: details; infrequent: rare, uncommon; ingest: consume
ingestion: consumption, intake; ingredient: component; inhabitant: resident; inhibit: block, suppress
inhibited by: blocked by; inhibition: suppression; initially: originally, at first; initiate: start, begin
injury: damage; innervate: supply; innervated by: supplied by; inside: within; intake: consumption
intended: designed, meant; interesting: fascinating, intriguing; interfere with: disrupt, inhibit; introduce: launch
invent: create; invented: developed; investigation: test, examination; involve: affect, entail
irrespective of: regardless of; issue: concern; item: object; job: position, role; just: simply
keep: store, preserve, continue; keep in mind: remember; key: crucial, essential, main, primary; kill: destroy
kind: type, sort; kind of: type of; know: understand; knowledge: understanding; known: recognized
known as: called, referred to as; known for: famous for, recognized for, renowned for; lack: absence
large: significant, substantial; largely: mainly, primarily; larger: bigger, greater; last: past, most recent
lastly: finally; lately: recently; later: subsequently, afterward; later on: later; launch: introduce, release
leading to: resulting in, causing; leave: exit, depart; led by: headed by; led to: resulted in, caused; lengthy: long
less: lower, reduced; less than: under, below; lesser: less, lower; lethal: fatal; level: concentration; leverage: use
lie: located, situated, positioned; lift: raise; like: enjoy, similar to, including; likely: probable
lined by: lined with; little: minimal, small; little bit: bit, little; lively: vibrant; located: situated, found
located in: found in; located on: situated on; location: site, position, place; look: appear; look after: care for
look at: consider, examine, review, explore; look like: resemble; lot of: much, significant; lots: plenty; lots of: much
love: enjoy; loved: beloved; loved by: beloved by; lovely: beautiful; low: reduced
lower: reduce, decrease, reduced, decreased; lowered: reduced, decreased, lower; lowest: least; made: produced, prepared
made by: produced by, created by; made of: made from, composed of; made up of: composed of; magnificent: stunning
main: major; mainly: largely, primarily; major: main, primary, significant; majority of: most; make: prepare
make sure: be sure; make up: form; male: man, men; manage: handle, treat; managed by: managed with
management: treatment; mandatory: required; manifest: present; manifestation: feature, sign
manifested by: characterized by; manner: way; manufacture: produce; mark: indicate; marked: significant, pronounced
marked by: characterized by; markedly: significantly; massive: huge; material: substance; maximum: highest, greatest
may: can; maybe: perhaps; mean: indicate, refer to; meant: intended, designed; meant to: intended to; measure: assess
measured by: assessed by, measured using; measurement: assessment; mechanism: process; mediated by: driven by
medication: drug; medicine: medication; mention: note; met: encountered; method: procedure, option; middle: center
might: could; minimum: lowest; minor: slight; mins: minutes; mistakenly: incorrectly, wrongly; mitigate: reduce
mix: combine, blend, mixture; modality: method, technique; modern: contemporary; money: funds; monitor: track
more than: in excess of, over; moreover: additionally, furthermore; most: the majority of
most famous: best known, best-known; most known: best known; most of: the majority of; most of the time: usually
mostly: largely, primarily; move: travel, shift; movie: film; much: far, significantly, considerably; multiple: several
multiplied by: times; multitude: variety, wide range; myriad: variety, many; named: called
needed: essential, necessary, required; neonate: newborn; nevertheless: however; newborn: neonate; next: subsequent
next to: adjacent to; nice: pleasant, great; no matter: regardless of; nonetheless: however; normal: typical
normally: typically, usually; note: keep in mind; noted: observed, seen; noted for: known for, famous for
notice: observe; notion: idea, concept; now: today; object: item; objective: goal; observed: seen, noted
obstruction: blockage; obtain: gain, achieve; obvious: clear, evident; obviously: clearly; occupy: take up
occur: take place, arise, develop; occurrence: incidence; of all time: in history; offer: feature; oftentimes: often
ok: okay, fine; old: of age; on a daily basis: daily; on a regular basis: regularly; on account of: because of, due to
on display: displayed, exhibited; on the other hand: in contrast; on top of that: additionally; once: after
ongoing: continuous; onset: start, beginning; operate: function, work; opinion: view; opponent: opposing team
opportunity: chance; optimal: ideal, best; optimum: optimal; option: alternative; options: choices; original: initial
originally: initially, first; originate: arise; ought to: should; outcome: result; over: more than
over and over: repeatedly; overall: in general, generally; overseas: abroad; own: personal; pace: speed
packed with: filled with, rich in; parameter: factor, measure; paramount: crucial; part: segment, aspect
pass: travel, run; passes through: traverses; path: route; pathology: condition; pathway: route; patient: individual
peculiar: unusual; people: those; perfect: ideal; performed: done, conducted; period: time; persist: continue, remain
persistent: ongoing; personal: individual; perspective: viewpoint; pertain: relate; phase: stage
photo: picture, photograph; pick: select; pick up: learn; picture: photo; picturesque: scenic; piece: portion
pierce: penetrate; place: location, spot, put, destination, area; plagued by: haunted by; plan: intend
play against: compete against; played by: portrayed by; plentiful: abundant; plenty: a lot; plenty of: ample
plethora: wide range, wealth; popular: well-known; portion: section; position: location; possess: have, has
possibility: likelihood, chance; possible: potential; post operative: postoperative; potent: powerful, strong; pour: add
powerful: strong, potent; practically: virtually; precipitate: trigger; precisely: exactly
predominant: main, primary, dominant; prefer: favor; preferable: preferred; preferably: ideally; preferred: favored
prepare: make; present: found, manifest; present with: manifest as, exhibit; presentation: manifestation
presently: currently; presents with: characterized by; pretty: quite, fairly; prevent: stop, avoid
prevented by: avoided by; previous: prior, earlier; price: cost; pricey: expensive; primarily: mainly; prior: previous
prior to: before; probably: likely; problem: challenge; procedure: technique; process: procedure, method
procure: obtain; produce: form, cause; produced by: made by, generated by; production: synthesis, formation
prognosis: outlook; progress: advance; prohibit: forbid; prolonged: extended; prominent: pronounced, noticeable
promote: encourage, facilitate; prone: susceptible; prone to: susceptible to; propensity: tendency
property: characteristic; prophylaxis: prevention; propose: suggest; protect: shield; provide: supply, deliver
provided by: offered by; publish: release; purpose: function; put: place, add, insert; put together: assemble
quick: brief; quicker: faster; quickest: fastest; quiet: peaceful; raise: lift; raised: higher, high
range: variety, vary; rapidly: quickly; rare: uncommon; rarely: seldom, in rare cases; rather than: instead of
reach: attain, arrive at, achieve; readily: easily; ready: prepared; real: actual, genuine; realize: recognize
really: truly; reason: cause; recent: latest; recently: lately; recognize: identify; recommend: suggest
recurrent: recurring, repeated; reduce: lower, lessen, minimize; reduction: decline
referred as: referred to as, known as; referred to as: known as, called; reflect: indicate; regarded as: considered
regardless of: irrespective of; regular: routine; regularly: routinely; regulate: control; regulated by: controlled by
relationship: connection; relatively: comparatively; relax: unwind; release: secrete, launch; reliable: dependable
relieve: alleviate; rely: depend; remainder: rest; remember: keep in mind; removal: elimination; remove: take out
removed by: eliminated by; render: make; replace: substitute; report: describe; represent: symbolize, stand for
required: necessary, needed; required by: needed by; requirement: need; research: studies; resemble: similar to
residual: remaining; resolve: subside; respond: react; response: reaction; responsible for: in charge of
rest: remainder; restore: reestablish; result: outcome; result from: caused by, arise from, due to, stem from
return: come back, go back; rich: wealthy, abundant; rich in: high in; right: correct, appropriate, proper
rise: increase, grow; risk: likelihood, chance; role: function; route: path, pathway; routine: regular, standard
routinely: regularly; rule out: exclude; run: operate, pass, manage; run into: encounter; same: identical
same as: identical to; saw: witnessed, observed; say: state; scared: afraid; scenario: situation; scenery: landscape
secondary to: due to, caused by; secondly: second; secrete: release; secreted by: released by; secretion: release
section: part; see: view, observe, witness; seen: observed, found, noted; seen as: regarded as, considered, viewed as
segment: portion, part; seldom: rarely; select: choose; send: transmit; sent: transmitted; sequence: order
serious: severe; serve: function; serve as: act as; set of: collection of, group of; severe: serious; short: brief
show: indicate, exhibit, showcase, series; show up: appear; sick: ill; side effect: adverse effect
side effects: adverse effects; sign: indicator; significantly: greatly; simplest: easiest; simply put: in simple terms
since: because, as; site: location; situated: located; situation: scenario, circumstance
skill: ability, skill level, expertise; slightly: somewhat; slowly: gradually; small: minor, little; smart: wise
smell: aroma, odor; so: which means, meaning; so as to: in order to; so far: to date; so many: numerous, many
so much: a great deal of; so that: ensuring that; solve: resolve; somebody: someone; someone: a person
sometimes: in some cases; somewhat: slightly; song: track; soon: shortly; sort of: kind of, type of; speak: talk
special: unique; specially: especially, particularly; speed up: accelerate; spend: devote
splendid: excellent, beautiful; spot: place, location; stage: phase; standard: typical; stands for: short for
start: initiate, launch; state: condition, say; stem from: due to, result from, arise from; step: stage
stimulate: promote, trigger; stimulated by: triggered by; stimulation: activation; stop: prevent, discontinue, end
store: keep; story: tale, narrative; strange: unusual; strategy: approach; strengthen: reinforce, enhance
strong: powerful, robust; study: research; stuff: things; subject: topic; subsequently: later; subside: resolve
such as: including; such that: so that; sudden: abrupt; suffer from: experience; suggest: recommend
suggestive: indicative; suggestive of: indicative of; suited: suitable; super: very, extremely; supplied by: provided by
supply: provide, innervate; support: assist; supported by: backed by; suppress: inhibit; surely: certainly
surgery: surgical procedure; surround: enclose, encircle; surrounded by: encircled by, bordered by
susceptible: prone, vulnerable; switch: change; synthesis: production; synthesize: produce; synthesized by: produced by
take: require; take advantage of: make use of; take care of: care for, look after; take into account: consider
take on: undertake, accept; take place: occur; take up: occupy; talk: speak; talk about: discuss; taste: flavor
tastes: preferences; tell: inform, indicate, reveal; tend to: typically, generally; tendency: propensity
termed: called, known as; terminate: end; termination: end; terrific: great; thanks to: due to; therapy: treatment
thereafter: afterward, after that; thereby: thus; thing: item, factor, activity, aspect; think: consider
think about: consider; think of: consider; thirdly: third; thought: believed; thought of as: considered, regarded as
thought to: believed to; threat: danger, risk; throughout: across, during; thus: thereby; till: up to; timeline: time
tiny: very small; tip: suggestion; today: currently; together with: along with; told: informed; tons of: plenty of, many
took: required; took place: occurred; tool: instrument; top: leading; topic: subject; toss: throw; total: overall
totally: completely; tough: difficult, challenging; towards: toward; track: monitor; traditional: conventional
trait: characteristic; transfer: move, transmit; transient: temporary; transmit: spread, carry; trauma: injury
travel: move; treat: manage; treated by: treated with, managed with; treatment: therapy; tremendous: immense
tricky: difficult; trigger: induce, initiate; trip: visit; true: correct; truly: genuinely; try: aim, strive, consider
try out: try; turn: rotate; turn into: become; tv: television; tv star: television personality; twice: two times
type: kind, form; type of: form of; typical: characteristic; unable to: cannot; unaffected by: not affected by
uncommon: rare; uncover: discover; under: less than; undergo: experience, go through; undoubtedly: definitely, certainly
unknown: not known; unlike: in contrast to; unusual: uncommon, atypical; unwanted: undesirable; upon: on; upto: up to
upwards: upward; use: apply, application; used by: utilized by; useful: effective, valuable; usual: typical
utilise: use; variable: factor; variant: form; variation: difference, variability
variety: range, type, array, selection; variety of: range of; vary: differ; vast: huge; version: form
versus: compared to; very: incredibly, quite; via: through; view: see; viewed as: considered, regarded as
virtually: almost, nearly; visible: seen; visit: explore; visitor: guest; visualize: observe; viz: namely; vs: versus
want: would like; watch: view; way to: method to; ways: options; well known: widely known; went on: continued
went to: attended, traveled to; when it comes to: in terms of, regarding; whereas: while; whereby: in which
whilst: while, although; whole: entire; wide: vast; widely: commonly, broadly; widespread: extensive; winner: champion
with the help of: using; work: function, operate; work out: exercise; worried: concerned; worsen: exacerbate
worth: valued at; would like: want; wound: injury; writer: author; written by: authored by; wrong: incorrect, false
yearly: annual, annually; years old: years of age; yield: give; yummy: delicious; zone: area, region
"""
"""What may stand for a word in one of its senses, and not the other way round. The writer tells the senses apart."""
NOT_OFFERED = frozenset(
    ["even though", *"although diverse despite p pg ed deg yr yrs wk wks hr hrs gm approx eg 1st 2nd 3rd".split()]
)
"""Synonyms that a writer may replace but not choose: they fit few places, or are shorthand."""
