"""A rewrite in its reference's own terms. A paraphrase of terse or garbled notes has to guess what they mean."""

from refinery.errors import RowError
from refinery.ops._context import Context
from refinery.ops._row import WriterParams, conversation, write_all
from refinery.records import Example

PROMPT = """\
Edit the notes into a clean reply to the question. Mend spelling and grammar, and turn fragments and lists into full \
sentences. Keep the notes' terms, their order and their language, and every fact, name, number and item. If the notes \
choose an option, begin with its letter. Add nothing. Reply with the edited text only.

Question: What are otters?
Notes: Otters are mammals that live in rivers. They have thick fur , and they sometimes eat crabs
Edited: Otters are mammals living in rivers. Their fur is thick, and crabs are sometimes part of what they eat.

Question: Which of these are fruit, and which nuts: plum, pecan?
Notes: Plum: Fruit
Pecan: Nut
Edited: A plum is a fruit. A pecan is a nut.

Question: Scurvy is caused by a lack of:
A. Iodine
B. Ascorbic acid
Notes: B. Ascorbic acid. Ans- b. Ascorbic acidNeeded for collagen synthsis*Early signs:Bleeding gumsFatigue \
(Ref: Marlow 4/e p12)
Edited: The answer is B, ascorbic acid. It is needed for collagen synthesis. Early signs are bleeding gums and fatigue \
(Ref: Marlow 4/e, p12).

Question: {{ question }}
Notes: {{ answer }}
Edited:"""


async def write_copy_edit(example: Example, params: WriterParams, ctx: Context) -> str | RowError:
    """Return the greedy text, or its failure."""
    messages = conversation(example, PROMPT, params.system, example.fields())
    (edited,) = await write_all(example, params.model_copy(update={"temperature": 0.0}), ctx, messages, [0])
    return edited
