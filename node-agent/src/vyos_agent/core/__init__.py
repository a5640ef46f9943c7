"""The failover protocol as pure functions and state machines: who is alive, who owns each group, what to do next.

There is no I/O, clock, randomness or logging here. Events and the current time go into `node.Node.step`, and effects
come out. The daemon and the simulator (`tests/sim`) run the same code.

Begin with `node`, which explains one turn. The packages answer these questions:

    membership  Which frames are fresh, and which peers are alive?
    election    How healthy is each member, and who comes first?
    ports       If frames are lost, whose port is at fault?
    quorum      Does an owner have enough votes?
    ownership   What does this member do about one group?
    addresses   How long may an address live, and when is it announced?

A rule id such as [LEASE-7] refers to a rule in docs/protocol.md.
"""
