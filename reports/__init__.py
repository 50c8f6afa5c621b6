"""Turns the store into reports. A report passes through these, in order:

gather/           reads the store once into the classes of data.py, a section's only input
sections/         one file per section: `render(data)` returns blocks (blocks.py); numbers.py formats their numbers
charts/           figures for these blocks
formats/          renders blocks as HTML, Markdown, LaTeX, CSV, JSON or terminal text
report.py         ties these together; several_specs.py does so for several specs
"""
