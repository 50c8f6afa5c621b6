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
done, performed, conducted, carried out, type of, kind of, in case of, presence of, which means, making it, get, become
"""
"""They turn notes into sentences. Each also stands for its inflections."""
QUALIFIERS = """
not, never, always, all, many, most, some, few, more, less, least, only, may, must, usually, often, sometimes, rarely,
before, after, until, if, unless, except, best, main, increase, decrease, likely, other, same
"""
"""No word but a synonym stands for one of these, and none may be added."""
UNITS = """
minute, hour, day, week, month, year, mm, cm, meter, km, inch, mile, mg, gram, kg, ounce, pound, ml, liter, celsius,
fahrenheit
"""
"""The same holds for these, which an encoder finds much alike."""
SYNONYMS = """
for example, for instance, e.g., eg, such as, like
etc, and so on, among others, and others
but, however, yet, although, though, even though, despite
because, due to, owing to
so, therefore, thus, hence, consequently, as a result
not, no, without, lack
can, able to, capable of, ability to
may, might, possibly, potentially, perhaps
must, need, require, have to, has to, necessary, necessitate, requirement
each, every, per
many, numerous, a lot of, lots of, plenty of, multiple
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
