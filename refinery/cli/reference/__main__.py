"""`python -m refinery.cli.reference FOLDER` writes the reference's pages."""

import sys
from pathlib import Path

from refinery.cli.reference import format_pages

if __name__ == "__main__":
    for name, text in format_pages().items():
        Path(sys.argv[1], name).write_text(text, "utf-8")
