"""The failover protocol as pure functions and state machines: who is alive, who owns each group, what to do next.

There is no I/O, clock, randomness or logging here. Events and the current time go into `node.Node.step`, and effects
come out. The daemon and the simulator (`tests/sim`) run the same code.

Begin with `node`, which explains one turn. The packages answer these questions:

    membership  Which frames are fresh, and which peers are alive?
    election    How healthy is each member, and who comes first?
    ports       If frames are lost, whose port is at fault?
    votes       Does an owner have enough votes?
    ownership   What does this member do about one group?
    addresses   How long may an address live, and when is it announced?

The other modules connect these packages, or are used by all of them:

    events, effects, report, members   what the daemon passes in, carries out, and may read
    report_facts                       which changes of the report the daemon is notified of
    model, member_health, backoff      basic types
    wire, wire_options                 the format of a frame
    frame_builder, sender              its content, and when it is due
    groups, address_plan               all groups of this node, and the addresses that the kernel must hold for them
    quorum_rule                        the votes for this node's claims, and its votes for others
    cut_off, fast_takeover             a member that hears nobody; a takeover before the dead interval has passed
    owner_beacons                      an owner whose heartbeats are blocked
    lifecycle, guardian_plan           leaving, recovery from a stall, and what happens if this process dies

These terms sound alike, but differ. The last column says where each is decided.

    A member without contact is
    alone      if all other members are missing                                              ports.ports
    deaf       on a port where neither replies nor other hosts' requests arrive              ports.survey
    cut off    if it hears neither a peer nor a neighbor                                     cut_off
    mute       if no heartbeat link can carry a frame, and no peer is alive                  election.reachability
    isolated   if no heartbeat link has had a carrier for the dead interval                  lifecycle

    An address that a member must not hold is
    withheld   until a conflict probe shows that no other host has it                        addresses.first_use
    withdrawn  if a suspended owner removes it, instead of letting it expire                 groups
    ceded      if the member is cut off, and a peer announces on that port                   cut_off
    held back  if, for the same reason, the member must neither claim nor keep the group     cut_off

    A port has
    doubt      if frames are missing there; either end may be at fault                       ports.link_losses
    damage     if the fault is known to be this member's, which lowers its rank              ports.judge

A standby cannot prove that it is repaired, so failures are remembered. Each of these is a `backoff.FailureBackoff`,
which ends after 30 s, or up to an hour after repeated failures. The last two are in the daemon.

    what failed               who remembers it             what it prevents                what ends it early
    adding addresses, or a    that member                  being a candidate, unless it    `force active`; a passed
    host service              (ownership.own_failures)     awaits a trial                  trial

    a handover                the owner                    soft moves to that target,      the target restarts, or
                              (ownership.failed_handovers) except for a trial              becomes the owner

    a hard move               the owner                    asking that target again after  a change of the owner
                              (ownership.move_policy)      a failure of a host service

    a port, which has cost    that member                  blaming that port again as      the port works again
    its member the group      (ports.judge)                the owner

    a port test               the standby                  another port test               no replies to the owner, if
                              (ports.judge)                                                the standby had them last

    a fast takeover           the member that took over    fast takeovers                  nothing
                              (fast_takeover)

    a route or a rule         the previous owner           passing the check of routes     an edit; a change of its
                              (components.routing)         and rules                       links; owning the group

    a check with when: Owner  the previous owner           passing that check              owning the group
                              (health.scheduled_check)

A failed forwarding check has no backoff: `ownership.forwarding` remembers it until there is a sign of a repair.

A *trial* is the one more attempt that a member gets after a failed handover or forwarding check, if the owner has a
fault. A *port test* is a move to a standby that can test its port only as the owner.

A rule id such as [LEASE-7] refers to a rule in docs/protocol.md.
"""
