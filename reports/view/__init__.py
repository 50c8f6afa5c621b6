"""The page of `refinery view`, for browsing a store, also during a run.

server.py serves one browser on this machine. Each kind of query has its own file: rows.py, thresholds.py, items.py and
space.py (the embedding map). They only read, and leave counting, filtering and sorting to the database engine.
"""
