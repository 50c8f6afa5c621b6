site_name: Refinery
site_description: Fine-tune a chat model without making it forget, and measure what it gained and lost.
docs_dir: docs/site # the pages come from the hook, under their paths in the repository
site_dir: build/site
exclude_docs: "hooks.*" # and its bytecode
hooks: [docs/site/hooks.py]
use_directory_urls: false

nav:
  - Home: README.md
  - Tutorials:
      - docs/install.md
      - docs/tutorial.md
      - docs/refining.md
  - Guides:
      - docs/recipe.md
      - docs/comparing.md
      - docs/aims.md
      - docs/documents.md
      - docs/refined_file.md
      - docs/worked.md
      - docs/own_trainer.md
      - docs/specs.md
      - docs/inspecting.md
      - docs/evaluating.md
      - docs/attribution.md
      - docs/serving.md
      - docs/hardware.md
      - docs/batch.md
      - docs/python.md
      - docs/extending.md
      - docs/upgrading.md
  - Explanation:
      - docs/methods.md
      - docs/skills.md
      - docs/verdict.md
      - docs/results.md
      - docs/lab.md
      - docs/benchmarks.md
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
      - docs/models.md
      - docs/limits.md
      - docs/glossary.md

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
