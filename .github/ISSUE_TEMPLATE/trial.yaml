name: Trial report
description: You have followed docs/trial.md on your own machines. We want to know, whether it worked or not.
body:
  - type: textarea
    attributes:
      label: What did you run it on?
      description: For virtual machines, also name the hypervisor.
      value: |
        - VyosCluster (version or commit; package or Kubernetes):
        - Machines and architecture:
        - Network cards, and any bond, VLAN or bridge:
        - Distribution and kernel (`uname -r`):
        - Network manager (ifupdown, systemd-networkd, NetworkManager):
        - Switch, and whether it uses spanning tree or IGMP snooping:
        - What else ran there, such as keepalived or a firewall:
    validations: {required: true}
  - type: textarea
    attributes:
      label: What did you see?
      description: Write "as described", "skipped", or what differed and at what time.
      value: |
        - The installation:
        1. A planned move:
        2. A stopped daemon:
        3. The standby's cable:
        4. The owner's cable:
        5. A reboot:
        6. A power cut:
        7. A reboot of the switch:
        8. A night at rest:
        - The removal:
    validations: {required: true}
  - type: textarea
    attributes:
      label: Files
      description: >-
        Attach both `trial-*` files of each machine, and `ping.log`. They contain names, addresses and the firewall's
        rules, but not the secret. Leave out what you cannot publish.
  - type: textarea
    attributes:
      label: What was unclear, in the page or in a message?
