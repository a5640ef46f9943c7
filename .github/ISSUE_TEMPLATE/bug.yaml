name: Bug
description: Something does not work as the documentation says. For a vulnerability, see SECURITY.md.
body:
  - type: textarea
    attributes:
      label: What happened, and what did you expect?
      description: Include the time, and what the clients noticed.
    validations: {required: true}
  - type: textarea
    attributes:
      label: Support bundle
      description: >-
        Run `kubectl vyos-cluster support-bundle` soon afterwards, and attach the archive. Without Kubernetes, run
        `vyos-cluster support-bundle --socket SOCKET` on each router, and add the daemon's log. The archive contains
        names and addresses, but no secret.
    validations: {required: true}
