"""Mutants that break what the documents promise about the daemon and the guardian."""

from __future__ import annotations

from hack.mutants.kinds import BrokenPromise

_AGENT = "node-agent/src/vyos_agent/"
_DAEMON = _AGENT + "daemon/"
_WORKER = _DAEMON + "kernel/addresses/address_worker.py"
_FENCE_RULES = _DAEMON + "kernel/nftables/fence_rules.py"

_GUARDIAN = (
    BrokenPromise(
        "release-announced-first",
        "concepts.md: the guardian removes the addresses before it notifies the other members",
        _AGENT + "guardian/process.py",
        "stop_calls = plan\n",
        "stop_calls = plan; self._system.send(leave_frames)\n",
        "daemon/process/test_release_plan.py::test_guardian_notifies_the_peers_only_after_the_removal",
    ),
    BrokenPromise(
        "release-announced-if-failed",
        "concepts.md: the guardian notifies nobody if the addresses may still be there",
        _AGENT + "guardian/process.py",
        "if self._system.remove(removals):",
        "if self._system.remove(removals) or leave_frames:",
        "daemon/process/test_release_plan.py::test_guardian_notifies_the_peers_only_after_the_removal",
    ),
    BrokenPromise(
        "release-without-timer",
        "tuning.md: the guardian removes the addresses of a stalled daemon before the standby takes over",
        _AGENT + "guardian/alarms.py",
        "TFD_TIMER_ABSTIME = 1",
        "TFD_TIMER_ABSTIME = 0",
        "daemon/scenarios/failover/test_guardian.py::test_guardian_releases_the_addresses_of_a_frozen_daemon",
    ),
    BrokenPromise(
        "release-misses-new-address",
        "concepts.md: the guardian removes the addresses whenever the daemon crashes, even while it adds them",
        _WORKER,
        "scope.release.cover({put.entry for put in puts.values()}, more=True)",
        "pass",
        "daemon/kernel/test_addresses.py::test_guardian_can_remove_an_address_before_the_kernel_has_it",
    ),
    BrokenPromise(
        "release-undone-by-worker",
        "concepts.md: a daemon does not add an address again that its guardian has removed",
        _DAEMON + "cluster.py",
        " and not self._release.done",
        "",
        "daemon/test_daemon.py::test_address_worker_has_no_authority_after_the_guardians_release",
    ),
    BrokenPromise(
        "release-without-standby",
        "concepts.md: the guardian leaves the addresses in place if no standby could take over",
        _DAEMON + "cluster.py",
        "for address in leave.kept\n",
        "for address in leave.kept if not address\n",
        "sim/schedules/test_guardian.py::test_addresses_stay_if_no_other_member_can_take_over",
    ),
    BrokenPromise(
        "release-without-guardian",
        "concepts.md: a daemon whose guardian is killed hands its groups over before it exits",
        _DAEMON + "program.py",
        'shutdown.request(End.STOPPED, "the guardian has ended", logging.WARNING)',
        "os._exit(1)",
        "daemon/scenarios/failover/test_guardian.py::test_daemon_hands_over_if_its_guardian_dies",
    ),
)

_HOLDERS = (
    BrokenPromise(
        "holder-lifetime-too-long",
        "tuning.md: the kernel removes an address at the end of its lifetime",
        _DAEMON + "kernel/rtnetlink.py",
        '"ifa_valid": valid_s}',
        '"ifa_valid": valid_s + 1}',
        "daemon/kernel/test_kernel.py::test_addresses_are_marked_and_have_a_lifetime",
    ),
    BrokenPromise(
        "holder-lifetime-not-renewed",
        "tuning.md: the daemon renews the lifetime of each address",
        _WORKER,
        "if grant.due or new or",
        "if new or",
        "daemon/kernel/test_addresses.py::test_add_renew_and_remove",
    ),
    BrokenPromise(
        "holder-without-lease",
        "concepts.md: an owner keeps its addresses only while it has a lease",
        _WORKER,
        "if not puts or not scope.gate(at_ms):",
        "if not puts:",
        "daemon/kernel/test_addresses.py::test_authority_is_checked_before_every_add_and_renewal",
    ),
    BrokenPromise(
        "holder-after-slow-kernel",
        "tuning.md: a daemon that hangs in the kernel does not keep an address beyond its lease",
        _WORKER,
        "if not late or scope.gate(after_ms):",
        "if late or scope.gate(after_ms):",
        "daemon/kernel/test_addresses.py::test_authority_is_checked_again_after_a_slow_call",
    ),
    BrokenPromise(
        "holder-gap-in-an-edit",
        "protocol.md [SKEW-11]: an IPv4 address is not missing while its broadcast address changes",
        _WORKER,
        "kernel.put(stand_ins)",
        "pass",
        "daemon/kernel/test_address_forms.py::test_new_form_replaces_the_former_one",
    ),
    BrokenPromise(
        "holder-suspension-unseen",
        "concepts.md: the daemon detects that its machine was paused",
        _DAEMON + "process/clock.py",
        "(clock.clock_gettime_ns(time.CLOCK_BOOTTIME) -",
        "(clock.clock_gettime_ns(time.CLOCK_MONOTONIC) -",
        "daemon/process/test_suspend.py::test_suspension_is_reported_once_with_its_length",
    ),
    BrokenPromise(
        "holder-suspension-ignored",
        "concepts.md: an owner that was paused checks that no other member has taken over",
        _DAEMON + "runner.py",
        "self._suspends.slept_ms()",
        "0",
        "sim/schedules/test_daemon.py::test_suspended_machine_knows_that_it_is_late",
    ),
    BrokenPromise(
        "holder-second-daemon",
        "concepts.md: a router runs one daemon for a cluster",
        _DAEMON + "process/cluster_lock.py",
        '{PREFIX}{cluster}"',
        '{PREFIX}{cluster}{sock.fileno()}"',
        "daemon/test_daemon.py::test_only_one_daemon_per_cluster",
    ),
)

_FENCE = (
    BrokenPromise(
        "nft-fence-closes-late",
        "tuning.md: the fence closes before the standby takes over",
        _FENCE_RULES,
        "{{ ip daddr timeout {life_ms}ms }}",
        "{{ ip daddr timeout {2 * life_ms - 50}ms }}",
        "daemon/test_fence.py::test_fence_closes_on_time",
    ),
    BrokenPromise(
        "nft-fence-closes-late-ipv6",
        "tuning.md: the fence closes before the standby takes over, for IPv6 too",
        _FENCE_RULES,
        "{{ @nh,192,128 timeout {life_ms}ms }}",
        "{{ @nh,192,128 timeout {2 * life_ms - 50}ms }}",
        "daemon/test_fence.py::test_fence_closes_on_time",
    ),
    BrokenPromise(
        "nft-fence-answers-neighbors",
        "tuning.md: a fenced router stops replying, also to neighbor solicitations",
        _FENCE_RULES,
        "@nh,384,128 != @live6 drop",
        "@nh,384,128 != @live6 accept",
        "daemon/test_fence.py::test_kernel_does_not_answer_after_the_lease_ends",
    ),
    BrokenPromise(
        "nft-fence-opened-by-restart",
        "concepts.md: the fence blocks the addresses that a dead daemon has left, until a daemon owns them",
        _DAEMON + "components/fence.py",
        "effect.lifetimes_ms.items() if lifetime_ms)",
        "effect.lifetimes_ms.items())",
        "daemon/test_fence.py::test_fence_stays_closed_for_the_address_of_an_earlier_run",
    ),
)

_LOCAL_USERS = (
    BrokenPromise(
        "local-control-socket-mode",
        "security.md: the control socket has mode 0660",
        _DAEMON + "control/server.py",
        "GROUP = 0o660",
        "GROUP = 0o666",
        "daemon/test_control.py::test_socket_owner_and_permissions",
    ),
    BrokenPromise(
        "local-control-connections",
        "security.md: the number of connections to the control socket is limited",
        _DAEMON + "control/server.py",
        "self._clients.add(task)",
        "self._clients = {task}",
        "daemon/test_control.py::test_number_of_connections_is_limited",
    ),
    BrokenPromise(
        "local-exporter-controls",
        "security.md: the metrics socket accepts no other request",
        _DAEMON + "control/metrics_socket.py",
        "ControlServer(path, read_only,",
        "ControlServer(path, handlers,",
        "daemon/test_exporter.py::test_metrics_socket_rejects_every_other_request",
    ),
    BrokenPromise(
        "local-metrics-long-request",
        "security.md: the length of requests is limited, also on the metrics socket",
        _DAEMON + "control/metrics_socket.py",
        " request_bytes_max=REQUEST_BYTES_MAX,",
        "",
        "daemon/test_exporter.py::test_metrics_socket_rejects_a_long_request",
    ),
    BrokenPromise(
        "local-metrics-flood",
        "security.md: requests on the metrics socket cannot block the daemon",
        _DAEMON + "control/server.py",
        "await asyncio.sleep(self._pause_s)",
        "pass",
        "daemon/test_exporter.py::test_metrics_socket_slows_a_stream_of_requests",
    ),
    BrokenPromise(
        "local-state-file-mode",
        "security.md: the files of the state directory have mode 0600",
        _DAEMON + "state_store.py",
        "os.fchmod(fd, 0o600)",
        "os.fchmod(fd, 0o644)",
        "daemon/process/test_state.py::test_only_root_can_read_it",
    ),
    BrokenPromise(
        "local-key-in-debug-log",
        "security.md: the log contains no keys, at any level",
        _DAEMON + "control/server.py",
        "reply = await answer(self._handlers, line, begin_poll)",
        'logger.debug("control: %s", line); reply = await answer(self._handlers, line, begin_poll)',
        "daemon/scenarios/failover/test_lan.py::test_keys_are_in_no_log_or_report",
    ),
    BrokenPromise(
        "local-key-in-error-log",
        "security.md: the log contains no keys, even after errors",
        _DAEMON + "control/server.py",
        'failed", op)',
        'failed", request)',
        "daemon/test_control.py::test_internal_error_does_not_log_the_request",
    ),
)

_NETWORK = (
    BrokenPromise(
        "attack-with-other-cluster",
        "security.md: each cluster has its own key, derived from the secret and the cluster's name",
        "api/src/vyos_api/keys/heartbeat_key.py",
        "hmac.digest(cluster.encode(),",
        'hmac.digest(b"",',
        "api/test_contract.py::test_heartbeat_key_is_derived_with_hkdf",
    ),
    BrokenPromise(
        "attack-with-foreign-frames",
        "security.md: a socket filter drops the datagrams of other clusters in the kernel",
        _DAEMON + "transport/datagrams.py",
        "range(0, len(cluster_id), 4)",
        "range(0)",
        "daemon/transport/test_multicast.py::test_frame_reaches_only_its_own_cluster",
    ),
    BrokenPromise(
        "attack-with-a-flood",
        "security.md: a flood of datagrams fills no queue of the daemon",
        _DAEMON + "transport/unicast.py",
        "if len(self.queue) < QUEUE_MAX:",
        "if QUEUE_MAX:",
        "daemon/transport/test_unicast.py::test_flood_of_frames_is_limited",
    ),
    BrokenPromise(
        "attack-sync-without-key",
        "security.md: connection sync uses mutual TLS",
        _AGENT + "conntrack/tls.py",
        "ssl.CERT_REQUIRED",
        "ssl.CERT_OPTIONAL",
        "daemon/scenarios/gateway/test_gateway_sync_faults.py::test_only_the_key_opens_the_stream",
    ),
    BrokenPromise(
        "attack-sync-with-old-tls",
        "security.md: connection sync uses TLS 1.3",
        _AGENT + "conntrack/tls.py",
        "TLSv1_3",
        "TLSv1_2",
        "conntrack/test_access.py::test_only_tls_1_3_is_accepted",
    ),
    BrokenPromise(
        "attack-sync-with-old-key",
        "security.md: an attacker keeps no access after the secret has been changed, not even an open stream",
        _AGENT + "conntrack/stream.py",
        "if self._certificate not in trusted:",
        "if not trusted:",
        "conntrack/test_access.py::test_stream_ends_when_its_key_is_removed",
    ),
    BrokenPromise(
        "attack-sync-memory",
        "security.md: the sync process has a memory limit of its own",
        _AGENT + "conntrack/__main__.py",
        "resource.setrlimit(resource.RLIMIT_DATA, (HEAP_MAX, HEAP_MAX))",
        "pass",
        "conntrack/test_access.py::test_sync_process_has_a_memory_limit",
    ),
)

DAEMON_PROMISES: tuple[BrokenPromise, ...] = (*_GUARDIAN, *_HOLDERS, *_FENCE, *_LOCAL_USERS, *_NETWORK)
