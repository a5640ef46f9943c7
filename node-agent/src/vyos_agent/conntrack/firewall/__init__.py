"""Summarize the administrator's nftables ruleset, so that the members of a gateway can compare their firewalls.

`rulesets` calls `digests` after each change. The daemon gets the result as a `vyos_agent.firewall_summary.Firewall`.
"""
