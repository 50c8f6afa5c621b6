"""A scripted writer. It asks about each sentence by leaving out its last word, and answers with the sentence."""

import json
import re

from refinery.checks.faithfulness import split_statements
from refinery.text.markdown import strip_list_marks


def ask_about(sentence):
    sentence = strip_list_marks(sentence)
    return {"question": f"What ends the statement {sentence.rpartition(' ')[0].rstrip('.')}?", "answer": sentence}


def write_reply(prompt, change=lambda pairs, is_second_pass: pairs):
    """`change` may spoil the pairs of a passage."""
    if prompt.startswith("Ask this as another"):
        return prompt.rpartition("\n")[2].replace("What ends the statement", "Please complete for me:")
    if not (asked := re.match(r"Read this text:\n\n.*?\n\n(.*)\n\nWrite \d+ questions", prompt, re.DOTALL)):
        return "YES"
    _, is_second_pass, text = asked[1].rpartition("Ask only about this part of it:\n\n")
    sentences = [each for each in split_statements(text) if "one fact" in prompt and not each.endswith(":")]
    return json.dumps({"pairs": change(list(map(ask_about, sentences)), bool(is_second_pass))})
