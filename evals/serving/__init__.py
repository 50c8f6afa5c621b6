"""Check a served model against the local weights that it was made from (`refinery eval --served`).

    probes.py       the same few chats, answered greedily by both
    diagnosis.py    three checks on those answers, and the likely cause of a difference
    benchmarks.py   the paired difference on generative benchmarks

The server is sent chat messages, as its users send them, so that its own template, tokenizer and stop tokens apply.
If it adds the Modelfile's system prompt, the local weights get it too. Log-likelihood benchmarks are left out: a chat
gives no prompt likelihoods, and llama-server silently ignores `echo` and `prompt_logprobs`.
"""
