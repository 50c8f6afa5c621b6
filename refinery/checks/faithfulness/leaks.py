"""Texts that speak to a reference, of a passage, or of their task. The learner sees none of these. English only."""

import re

from refinery.text.stems import read_stems

_OPENING = r"\A\W*(?:(?:yes|indeed|absolutely)\W+)?"
_TEXT = r"(?:answer|response|text|wording|version|explanation)"
_REWORDED = r"(?:re-?(?:word|phras|writt|stat|formulat)\w+|paraphrased?|revised|merged|combined)"
_LEAKS = re.compile(
    "|".join(
        (
            rf"{_OPENING}I (?:\w+ly )?(?:agree|concur)\b",
            rf"{_OPENING}(?:you(?: a|['’])re|that(?: i|['’])s) (?:\w+ |)(?:right|correct)[.!,]",
            rf"\A\W*(?:good|great|nice|excellent|well) (?:{_TEXT}|job|said|put)\b",
            rf"\b(?:thanks?|thank you) for (?:\w+ ){{1,3}}(?:{_TEXT}|reference)\b",
            rf"\b{_REWORDED} {_TEXT}\b|\bnew wording\b",
            rf"\bhere(?: i|['’])s (?:\w+ ){{1,2}}(?:{_REWORDED}|rewrite|attempt|way to (?:say|put|phrase|word))",
            rf"\b(?:original|reference|source|above|given|provided|known|supplied|sample) {_TEXT}\b",
            rf"\b{_TEXT} (?:above|you (?:gave|provided|showed|shared|wrote))\b",
            r"\b(?:according to|based on|as in) the reference\b|\bthe reference (?:says|states|mentions)\b",
            r"\bas you (?:\w+ly )?(?:said|say|wrote|stated|pointed out|put it)\b",
            rf"\bI(?: have|['’]ve)? (?:{_REWORDED}|rewrote|(?:kept|preserved|retained) (?:\w+ ){{1,3}}"
            r"(?:facts?|numbers?|details?|meaning|information))",
            r"^\W*(?:question|reference|draft|instruction)\W{0,2}:",
        )
    ),
    re.IGNORECASE | re.MULTILINE,
)
_PART = r"(?:text|passage|section|paragraph|chapter|excerpt|extract|article|document|context|page|table|list|snippet)"
_WORK = rf"(?:{_PART}|handbook|manual|guide|author|information)"
_TOLD = r"(?:mentioned|described|discussed|listed|stated|specified|outlined|shown|given|provided|referred to)"
_POINTERS = re.compile(
    "|".join(
        (
            rf"\b(?:this|these|the (?:above|given|provided|previous|preceding|following)) {_WORK}s?\b",
            rf"\b(?:according to|based on|{_TOLD} (?:in|by)) the {_WORK}\b(?! (?:of|on|for|to) )",
            r"\b(?:in|from|of) the (?:text|passage|excerpt|paragraph|article|document|section)(?= *[,.?!]|$)",
            rf"\bthe {_WORK} (?:does not |doesn't |also )?(?:say|state|mention|describe|discuss|suggest|specif)",
            r"\bthe (?:text|passage|excerpt) (?:give|tell|list|name|recommend|impl[yi]|explain|provide|indicate|refer)",
            rf"\b(?:{_TOLD}|{_PART}) (?:above|below|earlier|here)\b(?! (?:the|an?|\d))",
            r"\b(?:is|are|was|were|not) (?:explicitly )?(?:mentioned|discussed)\b",
        )
    ),
    re.IGNORECASE,
)
_PRONOUN = re.compile(r"\b(?:it|its|they|them|their|he|she|his|her|this|these|those)\b", re.IGNORECASE)
MIN_SUBJECT_WORDS = 3
"""With fewer content words and no name, a question's pronoun is its subject: "How long does it take?"."""
_AGREEMENT = re.compile(r"\W*(?:yes|correct|right|true|indeed|exactly|absolutely)\b", re.IGNORECASE)


def find_leak(text: str, reference: str, prompt: str) -> str | None:
    """Return the first such words. Those that prompt or reference has too are the row's subject, and so is agreement
    where the reference agrees with the user."""
    for leak in _LEAKS.finditer(text):
        phrase = leak[0].strip(" \n*#.!,")
        is_agreement = _AGREEMENT.match(reference) and re.search(r"agree|concur|right|correct", phrase)
        if not is_agreement and phrase.casefold() not in f"{prompt}\n{reference}".casefold():
            return phrase
    return None


def find_pointer(text: str, *, is_question: bool) -> str | None:
    """Return the first words that need a passage to be understood."""
    if pointer := _POINTERS.search(text):
        return pointer[0]
    is_vague = is_question and len(read_stems(text)) < MIN_SUBJECT_WORDS and not re.search(r" [A-Z]\w", text)
    return pronoun[0] if is_vague and (pronoun := _PRONOUN.search(text)) else None
