site_name: Refinery
site_description: Fine-tune a chat model without making it forget, and measure what it gained and lost.
docs_dir: docs/site # the pages come from the hook, under their paths in the repository
site_dir: build/site
exclude_docs: "hooks.*" # and its bytecode
hooks: [docs/site/hooks.py]
use_directory_urls: false

nav:
  - Home: README.md
  - Start:
      - docs/install.md
      - docs/tutorial.md
      - docs/glossary.md
      - CHANGELOG.md
  - Refine:
      - docs/refining.md
      - docs/faithfulness.md
      - docs/review.md
      - docs/refined_file.md
      - docs/worked.md
      - docs/documents.md
      - docs/batch.md
  - Specs:
      - docs/specs.md
      - docs/inspecting.md
  - Train:
      - docs/rows.md
      - docs/recipe.md
      - docs/steering.md
      - docs/aims.md
      - docs/repair.md
      - docs/own_trainer.md
  - Methods:
      - docs/comparing.md
      - docs/methods.md
  - Evaluate:
      - docs/evaluating.md
      - docs/skills.md
      - docs/verdict.md
      - docs/attribution.md
  - Run:
      - docs/hardware.md
      - docs/clusters.md
      - docs/models.md
      - docs/serving.md
      - docs/limits.md
  - Figures:
      - docs/results.md
      - docs/lab.md
      - docs/benchmarks.md
  - Code:
      - docs/python.md
      - docs/extending.md
      - docs/architecture.md
      - CONTRIBUTING.md
  - Reference:
      - Overview: docs/reference/README.md
      - docs/reference/commands.md
      - docs/reference/spec.md
      - docs/reference/operations.md
      - docs/reference/checks.md
      - docs/reference/methods.md
      - docs/reference/benchmarks.md
      - docs/reference/report.md
      - docs/reference/diagnostics.md
      - docs/reference/python.md
      - docs/reference/hooks.md

validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: readthedocs
  highlightjs: false # it would be fetched from elsewhere
extra_css: [site.css]

markdown_extensions:
  - pymdownx.escapeall
  - pymdownx.superfences
  - toc: {permalink: true}
