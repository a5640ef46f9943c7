# Python's packages are not listed: `make lock UPGRADE=1` updates all lock files to the same versions.
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    commit-message: {prefix: ci}
    groups:
      actions: {patterns: ["*"]}
  # The tag already follows Python's patch releases, so this proposes minor versions. Such a pull request fails until
  # RELEASE in testbed/containers/environment.py has that version, too.
  - package-ecosystem: docker
    directories: [/operator, /node-agent]
    schedule: {interval: monthly}
    commit-message: {prefix: images}
    groups:
      base-image: {patterns: ["*"]}
