"""Replies that speak to the reference or about the task of rewording it. The learner sees neither. English only."""

import re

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
