"""A rewrite under constrained decoding. However it is asked, a small writer often drops or adds something in an
answer of several sentences, and entailment overlooks many such slips.

slots.py       the constraint for a reference, which refinery/models/local/search.py decodes under
thesaurus.py   synonyms and linking words (thesaurus.toml)
lexicon.py     a word's other forms and spellings, from an encoder's vocabulary
hunks.py       the edits of a rewrite, which `revert_edits` takes back
"""

import asyncio
from weakref import WeakKeyDictionary

from refinery.checks.faithfulness import read_texts
from refinery.models.local.constraint import Constraint
from refinery.ops._constrained.lexicon import Lexicon
from refinery.ops._constrained.slots import build_constraint
from refinery.ops._context import Context
from refinery.records import Example

PROMPT = """\
Edit the notes into the reply that you would give. Go through them phrase by phrase, in their order, and skip \
nothing. Copy no sentence: reword each in clear, natural English. Keep every detail, hedge, term, \
name, number and citation. Mend typos, and make full sentences of fragments. Add nothing.

Question: Why is the bridge closed in winter?
Notes: The bridge usually gets shut in winter because thick ice forms on the cables. Drivers have to use the ferry, \
but it only takes about 20 cars. Lots of people also pick the train. It is called the Comet and has big windows.
Reworded: The bridge is typically closed during the winter due to thick ice forming on its cables. Drivers \
must take the ferry; however, it only carries around 20 vehicles. Additionally, many people opt for \
the train, which is known as the Comet and features large windows.

Question: Scurvy is caused by a lack of:
A. Iodine
B. Ascorbic acid
Notes: B. Ascorbic acid. Ans- b(Ref: Marlow 4/e p12)Ascorbic acid:Needed for collagen synthsis.Early signs of scurvy - \
Bleeding gumsFatigue & poor healing. Rare in adults. Hence early test is done
Reworded: The correct answer is B. Ascorbic acid (Ref: Marlow 4/e, p12). Ascorbic acid is required for collagen \
synthesis. The early signs of scurvy include bleeding gums, fatigue, and poor healing. It is uncommon in adults. \
Therefore, an early test is performed.

Question: Which metal is a liquid?
A. Mercury
B. Iron
Notes: A. Mercury. Mercury:Heavy metal.Melting point - Below zero.Uses:Thermometers - In old wardsAmalgam - Helps to \
fill teeth.Features of poisoning* Tremor* Sore gums* Rash (mostly in kids)Treatment:Chelation given.Usually effective
Reworded: The correct answer is A. Mercury. Mercury is a heavy metal, and its melting point is below zero. Its uses \
include thermometers, which are found in old wards, and amalgam, which aids in filling teeth. The signs of poisoning \
include tremor, sore gums, and a rash (primarily in children). For treatment, chelation is administered, and it is \
generally effective.

Question: {{ question }}
Notes: {{ answer }}
Reworded:"""

_lexicons: WeakKeyDictionary[Context, asyncio.Task[Lexicon]] = WeakKeyDictionary()
"""A step's first row starts it. With a `prepare`, the step could not be resumed row by row."""


async def constrain_answer(example: Example, encoder: str, ctx: Context) -> Constraint:
    if ctx not in _lexicons:
        _lexicons[ctx] = asyncio.create_task(Lexicon.embed(encoder, ctx))
    return build_constraint(read_texts(example, example.answer), await _lexicons[ctx])
