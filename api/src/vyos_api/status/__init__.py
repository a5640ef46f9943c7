"""The judgement of a group, which the operator, the command line and the daemon's verdict hook share.

    what is wrong                `problems`, each in the words of a `finding`
    whose entry counts           `reports`, with the rule of `member_liveness`
    who owns the group           `ownership`
    whether the owner serves     `serving`
    could a standby take over    `takeover`, with the rules of `standby_rules`

The last two read a `GroupSummary`, which `from_resource` makes from the status in Kubernetes, and `from_daemon` from
a daemon's reply. `group_verdict` says the answers in one sentence.
"""
