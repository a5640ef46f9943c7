"""The simulator: clusters of the production core with virtual time.

The simulated cluster: `world` (time), `machine` (a host and its daemon), `network` (LANs, recorded frames) and
`clients` (ARP caches). `checks` has the facts of a run and the invariants. The runs: `faults`, `scenario` (one seed),
`episode` and `golden` (transcripts). `sim.long_simulation` runs them for hours. `schedules` has the fixed cases.
`layouts` has the sites whose clients `checks.service` watches during a fault that never ends.
"""
