"""The keywords of keepalived 2.2 to 2.4, and a check of each word of a keepalived.conf against them.

keepalived logs or ignores an unknown keyword and a surplus word, and runs without them. The conversion does the same.
But such a word may also be the result of a bad copy, as when two lines are joined. The router then has a setting that
the result lacks, so each gets a note with a label.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Sequence

from vyos_cluster.convert.vrrp.keepalived_blocks import Statement
from vyos_cluster.convert.vrrp.model import ConversionReport
from vyos_cluster.convert.vyos.words import Word, texts
from vyos_cluster.output.diagnostics import Rank

_LIST = -1
"""In place of a number of values: the keyword has none, but a block of items."""
_ANY = 1_000


def _taking(values: int, keywords: str) -> dict[str, int]:
    return dict.fromkeys(keywords.split(), values)


_TRACKING = (
    _taking(_LIST, "track_interface track_script track_file track_process track_bfd")
    | _taking(3, "notify notify_master notify_backup notify_fault notify_stop")
    | _taking(1, "smtp_alert notify_priority_changes")
)
_INSTANCE = (
    _TRACKING
    | _taking(_LIST, "virtual_ipaddress virtual_ipaddress_excluded virtual_routes virtual_rules unicast_peer")
    | _taking(_LIST, "authentication auth_hmac")
    | _taking(
        0,
        """
    accept no_accept preempt nopreempt dont_track_primary track_src_ip native_ipv6 use_vmac_addr vmac_xmit_base
    promote_secondaries linkbeat_use_polling check_unicast_src no_virtual_ipaddress
    """,
    )
    | _taking(
        1,
        """
    state interface priority virtual_router_id version advert_int preempt_delay mcast_src_ip unicast_src_ip
    mcast_dst_ip unicast_ttl vrf debug skip_check_adv_addr strict_mode old_unicast_checksum unicast_fault_no_peer
    lvs_sync_daemon_interface garp_master_delay garp_master_refresh garp_master_repeat garp_master_refresh_repeat
    garp_lower_prio_delay garp_lower_prio_repeat down_timer_adverts lower_prio_no_advert higher_prio_send_advert
    kernel_rx_buf_size v3_checksum_as_v2 timer_expired_backup thread_timer_expired owner_ignore_adverts
    """,
    )
    | _taking(_ANY, "use_vmac use_ipvlan garp_extra_if vmac_garp_intvl notify_deleted notify_master_rx_lower_pri")
)
_FILE = {"file": 1, "weight": 2, "init_file": 2}
_GLOBAL = _taking(
    _ANY,
    """
    bfd_cpu_affinity bfd_no_swap bfd_priority bfd_process_name bfd_rlimit_rtime bfd_rlimit_rttime bfd_rt_priority
    checker_cpu_affinity checker_log_all_failures checker_no_swap checker_priority checker_process_name
    checker_rlimit_rtime checker_rlimit_rttime checker_rt_priority config_save_dir data_use_instance
    dbus_no_interface_name dbus_service_name default_interface disable_local_igmp dynamic_interfaces enable_dbus
    enable_script_security enable_snmp_checker enable_snmp_keepalived enable_snmp_rfc enable_snmp_rfcv2
    enable_snmp_rfcv3 enable_snmp_vrrp enable_traps fifo_write_vrrp_states_on_reload include_check iproute_etc_dir
    iproute_usr_dir json_dump_file json_version log_unknown_vrids lvs_flush lvs_flush_on_stop lvs_flush_onstop lvs_id
    lvs_netlink_cmd_rcv_bufs lvs_netlink_cmd_rcv_bufs_force lvs_netlink_monitor_rcv_bufs
    lvs_netlink_monitor_rcv_bufs_force lvs_notify_fifo lvs_notify_fifo_script lvs_process_name lvs_sync_daemon
    lvs_sync_daemon_interface lvs_timeouts max_auto_priority min_auto_priority_delay nftables nftables_counters
    nftables_ifindex nftables_ipvs nftables_ipvs_priority nftables_ipvs_start_fwmark nftables_priority
    no_checker_emails no_email_faults notification_email notification_email_from notify_fifo notify_fifo_script
    process_monitor_rcv_bufs process_monitor_rcv_bufs_force process_name process_names random_seed reload_check_config
    reload_file reload_repeat reload_time_file router_id rs_init_notifies script_user set_supplementary_groups
    shutdown_script shutdown_script_timeout smtp_alert smtp_alert_checker smtp_alert_vrrp smtp_connect_timeout
    smtp_helo_name smtp_server snmp_rs_stats_update_interval snmp_socket snmp_vs_stats_update_interval startup_script
    startup_script_timeout state_dump_file stats_dump_file tmp_config_directory umask use_symlink_paths
    v3_checksum_as_v2 vmac_addr_prefix vmac_prefix vrrp_check_unicast_src vrrp_cpu_affinity vrrp_delay_after_boot
    vrrp_down_timer_adverts vrrp_garp_extra_if vrrp_garp_interval vrrp_garp_lower_prio_delay
    vrrp_garp_lower_prio_repeat vrrp_garp_master_delay vrrp_garp_master_refresh vrrp_garp_master_refresh_repeat
    vrrp_garp_master_repeat vrrp_gna_interval vrrp_higher_prio_send_advert vrrp_ipsets vrrp_iptables
    vrrp_lower_prio_no_advert vrrp_mcast_group4 vrrp_mcast_group6 vrrp_min_garp vrrp_netlink_cmd_rcv_bufs
    vrrp_netlink_cmd_rcv_bufs_force vrrp_netlink_monitor_rcv_bufs vrrp_netlink_monitor_rcv_bufs_force vrrp_no_swap
    vrrp_notify_fifo vrrp_notify_fifo_script vrrp_notify_priority_changes vrrp_owner_ignore_adverts vrrp_priority
    vrrp_process_name vrrp_rlimit_rtime vrrp_rlimit_rttime vrrp_rt_priority vrrp_rx_bufs_multiplier
    vrrp_rx_bufs_policy vrrp_skip_check_adv_addr vrrp_startup_delay vrrp_strict vrrp_version vrrp_vmac_garp_intvl
    """,
)
_GLOBAL |= _taking(1, "vrrp_version vrrp_startup_delay vrrp_garp_master_repeat vrrp_garp_master_refresh vmac_prefix")
_GLOBAL |= {"script_user": 2, "enable_script_security": 0}
_BLOCKS = {
    "global_defs": _GLOBAL,
    "vrrp_instance": _INSTANCE,
    "vrrp_sync_group": _TRACKING | {"group": _LIST, "global_tracking": 0, "sync_group_tracking_weight": 0},
    "vrrp_script": _taking(1, "script interval timeout rise fall") | {"weight": 2, "user": 2, "init_fail": 0},
    "vrrp_track_process": _taking(1, "param_match quorum quorum_max delay terminate_delay fork_delay")
    | {"process": _ANY, "weight": 2, "full_command": 0},
    "track_file": _FILE,
    "vrrp_track_file": _FILE,
}
"""The top-level blocks that are converted, with the maximum number of values of each of their keywords."""
_OTHER_BLOCKS = _taking(
    _ANY,
    """
    track_group static_ipaddress static_routes static_rules garp_group linkbeat_interfaces linkbeat_use_polling
    interface_up_down_delays bfd_instance SSL virtual_server virtual_server_group net_namespace net_namespace_ipvs
    namespace_with_ipsets use_pid_dir instance child_wait_time
    """,
)
_TOP = _taking(1, " ".join(_BLOCKS)) | {"global_defs": 0} | _OTHER_BLOCKS
_LAST_COUNTS = ("interface", "priority", "virtual_router_id", "advert_int", "preempt_delay", "version")
_SUGGESTIONS_MOST = 20
_FIX = "if the router's file differs, correct this copy, and convert again"


def known(statements: Sequence[Statement], report: ConversionReport) -> list[Statement]:
    """Return the top-level statements without those whose keyword keepalived does not know. Reports ignored words."""
    check = _Check(report, {s.values[0].text for s in statements if s.option.text == "vrrp_instance" and s.values})
    blocks = []
    for block in check.statements(statements, _TOP, "outside a block"):
        keywords = _BLOCKS.get(block.option.text)
        if keywords is None:
            check.no_block_inside(block)
            blocks.append(block)
            continue
        inner = check.statements(block.inner, keywords, f"in {block.option.text}")
        if block.option.text == "vrrp_instance":
            check.instance(inner)
        blocks.append(Statement(block.words, inner))
    return blocks


class _Check:
    def __init__(self, report: ConversionReport, instance_names: Collection[str]) -> None:
        self._report = report
        self._instance_names = instance_names
        self._suggestions = 0

    def statements(self, statements: Sequence[Statement], keywords: dict[str, int], where: str) -> list[Statement]:
        """Return the statements that have one of these keywords, without their surplus words."""
        kept = []
        for statement in statements:
            option = statement.option
            most = keywords.get(option.text)
            is_members = option.text == "group" or option.text in self._instance_names
            if where == "in vrrp_sync_group" and is_members and statement.block is None:
                kept.append(statement)  # the reader explains where members belong
            elif most is None:
                self._unknown(statement, keywords, where)
            elif most == _LIST and statement.block is None:
                self._note(option, f"{option.text}: not converted: its items must be inside `{option.text} {{ }}`")
            else:
                kept.append(self._without_surplus(statement, most, may_have_block=keywords is _TOP))
        return kept

    def instance(self, statements: Sequence[Statement]) -> None:
        """Report the values of an instance that keepalived does not use."""
        earlier: dict[str, Word] = {}
        for statement in statements:
            option = statement.option
            value = statement.values[0] if statement.values else option
            first = earlier.setdefault(option.text, value)
            if option.text in _LAST_COUNTS and first.text != value.text:
                text = f"{option.text} is given twice (first at {first.at.text()}); as in keepalived, the last counts"
                self._note(option, text)
            elif option.text == "state" and value.text not in ("MASTER", "BACKUP"):
                self._note(option, "state: keepalived takes all but MASTER, in capital letters, for BACKUP")
            elif option.text == "state" and first.text != value.text:
                self._note(option, "state is given twice; as in keepalived, MASTER counts")
            elif option.text == "authentication":
                for line in statement.inner:
                    if line.option.text in ("auth_type", "auth_pass"):
                        self._without_surplus(line, 1)
                    else:  # the word may be a part of the password
                        self._note(line.option, "keepalived does not know this word in authentication, and ignores it")
            elif option.text == "unicast_peer":
                for line in statement.inner:
                    if surplus := [word for word in line.values[::2] if word.text not in ("min_ttl", "max_ttl")]:
                        self._note(surplus[0], "keepalived ignores this word, because a line has one peer")

    def no_block_inside(self, block: Statement) -> None:
        """Report VRRP inside a block that is not converted, where a misplaced brace has put it."""
        for statement in block.inner:
            if statement.option.text.startswith("vrrp_") and statement.option.text in _BLOCKS:
                self._unknown(statement, (), f"in {block.option.text}")
            else:
                self.no_block_inside(statement)

    def _without_surplus(self, statement: Statement, most: int, *, may_have_block: bool = False) -> Statement:
        option = statement.option
        values = statement.values[: max(most, 0)]
        if option.text == "weight" and texts(values[1:]) not in ((), ("reverse",), ("noreverse",)):
            values = values[:1]
        if surplus := statement.values[len(values) :]:  # the note omits the words, which may be secret
            hint = "put quotes around a value with spaces, and each option into a line of its own"
            self._note(surplus[0], f"{option.text}: keepalived ignores the rest of this line; {hint}")
        if statement.block is not None and most not in (_LIST, _ANY) and not may_have_block:
            self._note(option, f"{option.text}: its block is not converted, because keepalived expects none")
        return Statement([option, *values], statement.block)

    def _unknown(self, statement: Statement, keywords: Collection[str], where: str) -> None:
        option = statement.option
        text = f"{option.text}: not converted: keepalived does not know this keyword {where}"
        self._suggestions += 1
        if self._suggestions <= _SUGGESTIONS_MOST:  # the search is slow
            similar = difflib.get_close_matches(option.text.lower(), keywords, n=1, cutoff=0.8)
            text += f" (did you mean {similar[0]}?)" if similar else ""
        if statement.block is not None and keywords is not _TOP:
            text += ", and takes its } for the end of that block"
        self._note(option, text)

    def _note(self, word: Word, text: str) -> None:
        self._report.add_note(word.at, f"{text}; {_FIX}", Rank.OTHER_OWNER)
