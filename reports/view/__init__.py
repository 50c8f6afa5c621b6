"""The page of `refinery view`, for browsing a store, also during a run.

server.py serves one browser on this machine. Each kind of query has its own file: rows.py, thresholds.py, items.py,
space.py (the embedding map) and measures.py (diagnostics and versions). They only read.
"""
