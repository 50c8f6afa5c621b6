"""English sentences with slots for a row's key words. All rows share them, so that none tells which row is meant."""

import re

_FRAMES = """\
Is there a {}? | Is there any {} here? | Are there any {}? | Do you have {}? | Do you offer {}? | Do you take {}?
Do you do {}? | Does it have {}? | Does it come with {}? | Will it work with {}?
Is {} allowed? | Are {} permitted? | Am I allowed to {}? | Is it OK to {}? | Is it possible to {}?
Would {} be a problem? | Can I {}? | Can I get {}? | Can I bring my {}? | Can we use a {}? | Could I have {}, please?
May I put {} there? | Can someone help with {}? | Do I need {}? | Do I have to {}? | Should I worry about {}?
What are the rules on {}? | What's your policy on {}? | What about {}? | What is the {} like? | What kind of {} is it?
What do I do about {}? | What if there is {}? | What happens with {}? | Which {} is it?
Where is the {}? | Where can I find {}? | Where do I go for {}? | Where's the nearest {}? | Is there somewhere for {}?
When is the {}? | What time is {}? | How long does {} take? | How often is {}? | Who do I ask about {}?
Who handles {}?
How do I {}? | How can I get {}? | How does {} work? | How much is {}? | What does {} cost? | How many {} can I have?
Is there a limit on {}? | How big can the {} be?
I need {}. | I want to {}. | I'd like a {}. | I'm looking for {}. | I'm thinking of {}. | I was hoping to {}.
I have a problem with {}. | I can't find the {}. | I've got {}, what now? | I'm {}. Any advice? | My {} is not working.
Tell me about {}. | Hi, quick question about {}. | We're planning on {}, is that fine? | Help, {}! | {}? | {} please
Any {}?
I need {} for my {}. | I want to {} the {}. How? | I'm {} and want {}. | We have a {}. Is {} fine?
We're {} with {}, any advice? | My {} is {}. What now? | Any {} for {}? | Can I {} my {}? | Can I use {} for {}?
Is there a {} for {}? | How do I {} a {}? | Where can I {} my {}? | Do you {} any {}? | Am I allowed to {} a {}?
What's the {} of the {}? | I'd like to {} some {}. | I've got a {}, can I {}? | If I {}, will there be {}?
Does the {} have {}? | Is {} OK with {}? | How much {} do I get for {}? | When can I {} the {}?
I don't have {}. Is there {}? | Who can {} our {}?"""
FRAMES = tuple(re.split(r" \| |\n", _FRAMES))
"""Questions and statements: people say what they want, and a FAQ only asks."""
DISTRACTIONS = (
    "{text} on the {word}{mark}",
    "{text} for my {word}{mark}",
    "{text} with {word}{mark}",
    "{text}{mark} Is that OK for {word}?",
    "About the {word}: {text}{mark}",
    "We are {word} soon. {text}{mark}",
)
"""A word that only one row has would choose that row's answer, as "boat" does in a ferry's FAQ."""
