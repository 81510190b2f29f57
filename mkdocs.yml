# Build the manual with `mkdocs build`, or preview it with `mkdocs serve`. Both need the extra `docs`.
site_name: capray
site_description: The CAP theorem as a measured, reproducible experiment
site_dir: build/manual
use_directory_urls: false
strict: true
theme:
  name: material
  font: false # The pages load nothing from other hosts.
  features: [content.code.copy, navigation.sections]
markdown_extensions: [tables, pymdownx.highlight, pymdownx.superfences]
validation:
  omitted_files: warn
  anchors: warn
