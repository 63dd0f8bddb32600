# The manual as a site: `make docs`. The pages are written for GitHub, and hooks.py adapts them.
site_name: kcluster
docs_dir: ..
site_dir: ../../build/site
exclude_docs: |
  /site/*
  !/site/*.js
  !/site/*.css
extra_css: [site/style.css]
extra_javascript: [site/questions.js]
use_directory_urls: false
hooks: [hooks.py]

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false  # the fonts of the system, so that nothing is loaded from the web
  icon:
    logo: material/server-network
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - toc.follow

plugins:
  - search:
      # A dot separates words, as in Cluster.kill, except in names such as min.insync.replicas.
      separator: '[\s\-,:;!?=/()\[\]{}"`''*|]+|\.(?![a-z]+\.[a-z])(?<![a-z]\.[a-z]+\.(?=[a-z]))'

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true

nav:
  - Overview: index.md
  - Start:
      - start/install.md
      - start/first-cluster.md
      - start/first-test.md
      - start/ideas.md
  - Guides:
      - Test an application:
          - guides/test-app.md
          - guides/pytest.md
          - guides/other-languages.md
          - guides/ci.md
          - guides/project.md
          - guides/like-kafka.md
      - Break a cluster:
          - guides/fault-injection.md
          - guides/chaos-testing.md
          - guides/clock.md
          - guides/snapshots.md
      - Use a cluster:
          - guides/tui.md
          - guides/metrics.md
          - guides/records.md
          - guides/consumer-groups.md
          - guides/transactions.md
          - guides/share-groups.md
          - guides/streams.md
          - guides/platforms.md
          - guides/schemas.md
          - guides/security.md
          - guides/brokers.md
          - guides/connecting.md
          - guides/docker.md
          - guides/tutorials.md
          - guides/python-client.md
          - guides/troubleshooting.md
      - Work with other clusters:
          - guides/any-kafka.md
          - guides/copying.md
          - guides/masking.md
  - Reference:
      - reference/commands.md
      - reference/options.md
      - reference/exit-codes.md
      - reference/record-formats.md
      - reference/scripts.md
      - reference/python-api.md
      - reference/settings.md
      - reference/events.md
      - reference/metrics.md
      - reference/directories.md
      - reference/kafka-apis.md
      - reference/clients.md
      - reference/guarantees.md
      - reference/test-app.md
      - reference/scenarios.md
      - reference/schema-registry.md
      - reference/copy.md
      - reference/readers.md
      - reference/attached.md
      - reference/alternatives.md
      - reference/not-tested.md
      - reference/upgrading.md
  - Internals:
      - internals/architecture.md
      - internals/invariants.md
      - internals/simulator.md
      - internals/benchmarks.md
      - internals/contributing.md
      - internals/lessons.md
