"""The short prompts that the lab's base was trained on, versioned with its weights.

They are ordinary Jinja templates for the suite's operations. `fill` renders them without Jinja,
because the generator uses only the standard library; a test checks that both render the same.
"""

from __future__ import annotations

PROMPTS = {
    "rewrite": "{{ question }}\nReference: {{ answer }}\nSay it in your own words.",
    "teacher": "Known: {{ answer }}\n{{ question }}",
    "fuse": "{{ question }}\nReference: {{ answer }}\nDraft: {{ rewrite }}\nMerge them.",
}


def fill(template: str, **values: str) -> str:
    for name, value in values.items():
        template = template.replace("{{ " + name + " }}", value)
    return template
