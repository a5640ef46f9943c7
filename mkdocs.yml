# The documentation site: `make docs` builds it into build/site. Whatever mkdocs can check is an error under --strict.
site_name: VyosCluster
site_description: A failover daemon and Kubernetes operator for Linux routers and servers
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
plugins:
  - meta  # applies decisions/.meta.yml
  - search:
      separator: '[\s\-,()\[\]{}"/=]+|[.:](?!\d)'  # also punctuation, so that "quorum" finds spec.quorum

markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences

validation:
  nav: {omitted_files: warn, not_found: warn, absolute_links: warn}
  links: {not_found: warn, absolute_links: warn, unrecognized_links: warn, anchors: warn}

nav:
  - Home: index.md
  - Start:
      - start.md
      - concepts.md
      - install.md
      - floating-ip.md
      - trial.md
  - Guides:
      - gateway.md
      - gateway-kubernetes.md
      - gateway-options.md
      - uplinks.md
      - virtual-mac.md
      - health-checks.md
      - tuning.md
      - host-services.md
      - kubernetes-services.md
      - recipes.md
      - platforms.md
      - Migrate:
          - from-keepalived.md
          - from-kube-vip.md
          - from-vyos.md
  - Operate:
      - operations.md
      - helm.md
      - troubleshooting.md
      - monitoring.md
      - security.md
  - Reference:
      - fields.md
      - cli.md
      - conditions.md
      - limits.md
      - measurements.md
      - stability.md
  - Contributors:  # their front matter keeps these pages out of the search
      - architecture.md
      - protocol.md
      - control-socket.md
      - testing.md
      - releasing.md
      - decisions/README.md
not_in_nav: |
  decisions/0*
