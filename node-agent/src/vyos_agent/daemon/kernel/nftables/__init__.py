"""The daemon's own nftables tables, and the administrator's ruleset."""
