# The documentation site: `make docs` builds it into build/site. Whatever mkdocs can check is an error under --strict.
site_name: VyosCluster
site_description: A Kubernetes operator for VyOS-style clustering
docs_dir: docs
site_dir: build/site
use_directory_urls: false  # so that the pages can be read from disk, without a web server

theme:
  name: material
  font: false  # the reader's own fonts: a page loads nothing from elsewhere
  features: [navigation.tabs, navigation.sections, navigation.footer, navigation.top, content.code.copy]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_css: [site.css]
extra:
  generator: false
plugins: [search]

markdown_extensions:
  - toc: {permalink: true}
  - md_in_html
  - pymdownx.highlight
  - pymdownx.superfences

validation:
  nav: {omitted_files: warn, not_found: warn, absolute_links: warn}
  links: {not_found: warn, absolute_links: warn, unrecognized_links: warn, anchors: warn}

nav:
  - Home: index.md
  - Tutorials:
      - A failover on one machine: start.md
      - One floating IP: floating-ip.md
      - A NAT gateway under Kubernetes: tutorial-gateway.md
      - Two machines, one gateway: two-machines.md
      - Two machines without Kubernetes: two-machines-systemd.md
  - How-to guides:
      - Install:
          - On your cluster: install.md
          - On your distribution: platforms.md
          - Boot without Kubernetes: static-pods.md
      - Configure:
          - A NAT gateway: gateway.md
          - DHCP server, DNS and IPv6: lan-services.md
          - An uplink by DHCP: uplinks.md
          - Know that a gateway works: failover-ready.md
          - An uplink with PPPoE: pppoe.md
          - Intervals, fence and quorum: tuning.md
          - Fast takeover: fast-takeover.md
          - Health checks: health-checks.md
          - Host services: host-services.md
          - Hooks: hooks.md
          - A pod on the owner: owner-label.md
          - A virtual MAC address: virtual-mac.md
          - A Kubernetes Service: kubernetes-services.md
          - A stable egress address for pods: egress.md
          - Several groups and clusters: groups.md
      - Operate:
          - Upgrade and maintain: operations.md
          - Troubleshooting: troubleshooting.md
          - Disaster recovery: recovery.md
          - GitOps: gitops.md
      - Migrate:
          - From keepalived: from-keepalived.md
          - From kube-vip: from-kube-vip.md
          - From VyOS VRRP: from-vyos-vrrp.md
          - From VyOS clustering: from-vyos.md
  - Reference:
      - Fields: fields.md
      - Examples: examples.md
      - Limits: limits.md
      - Command line: cli.md
      - The lab: lab.md
      - Conditions: conditions.md
      - Rejected input: refusals.md
      - Metrics and alerts: metrics.md
      - Control socket: control-socket.md
      - Protocol: protocol.md
      - Stability: stability.md
      - Glossary: glossary.md
  - Explanation:
      - How failover works: concepts.md
      - How connections survive: connection-sync.md
      - Benchmarks: benchmarks.md
      - Security: security.md
      - Architecture: architecture.md
      - Decisions: decisions/README.md
not_in_nav: |
  decisions/0*
