"""The papers' tables, with published results and ours."""
