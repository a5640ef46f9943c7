# The documentation site: `make docs` builds it into build/site. Whatever mkdocs can check is an error under --strict.
site_name: VyosCluster
site_description: VyOS clustering for routers that are Kubernetes nodes
docs_dir: docs
site_dir: build/site
use_directory_urls: false  # so that the pages can be read from disk, without a web server

theme:
  name: material
  font: false  # the reader's own fonts: a page loads nothing from elsewhere
  features: [navigation.indexes, navigation.sections, navigation.top, content.code.copy]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra:
  generator: false
plugins: [search]

markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences

validation:
  nav: {omitted_files: warn, not_found: warn, absolute_links: warn}
  links: {not_found: warn, absolute_links: warn, unrecognized_links: warn, anchors: warn}

nav:
  - index.md
  - Use:
      - Getting started: start.md
      - A NAT gateway: gateway.md
      - A virtual MAC address: virtual-mac.md
      - Your distribution: platforms.md
      - Concepts: concepts.md
      - Fields: fields.md
      - Operations: operations.md
      - Routers that boot without Kubernetes: static-pods.md
      - Disaster recovery: recovery.md
      - Services on a shared address: kubernetes-services.md
      - GitOps: gitops.md
      - Limits: limits.md
  - Migrate from:
      - VyOS clustering: from-vyos.md
      - VyOS VRRP: from-vyos-vrrp.md
      - keepalived: from-keepalived.md
      - kube-vip: from-kube-vip.md
  - Tools:
      - Command line: cli.md
      - The lab: lab.md
      - Health checks: health-checks.md
      - Hooks: hooks.md
  - Reference:
      - Conditions: conditions.md
      - Refusals: refusals.md
      - Metrics and alerts: metrics.md
      - Control socket: control-socket.md
  - Benchmarks:
      - Summary: benchmarks.md
      - make bench: benchmarks/bench.md
      - make bench WHAT=defaults: benchmarks/bench-defaults.md
      - make soak: benchmarks/soak.md
  - How it works:
      - Architecture: architecture.md
      - Protocol: protocol.md
      - Security: security.md
      - Decisions: decisions/README.md
      - Pictures: pictures.md
not_in_nav: |
  decisions/0*
