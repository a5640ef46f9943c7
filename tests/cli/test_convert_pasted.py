"""A file as people paste, type or save it is converted as a clean one is, or a message names the cause and the line."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from typer.testing import Result

from cli.converting import KEEPALIVED, VYOS, accepted, error_at, instance, pair, run, tracked

SET = "set high-availability vrrp group A"
BOOT = """high-availability {
    vrrp {
        group A {
            interface eth0
            address 10.0.0.1/24
            priority 150
        }
    }
}
"""
GROUP = "".join(BOOT.splitlines(keepends=True)[2:-2])
TYPED = "".join(f"vyos@r1# {line}\n[edit]\n" for line in VYOS.splitlines())
EDGEOS = "set interfaces ethernet eth0 vrrp vrrp-group 1 virtual-address 10.0.0.1/24\n"
BANNER = 'Welcome to VyOS!\nYou can change this banner using "set system login banner post-login" command.\n'
CLUSTER = "interface eth0\npre-shared-secret s3cret\ngroup g {\nprimary a\nsecondary b\nservice ssh\n}\n"
SCRIPT = "#!/bin/vbash\nsource /opt/vyatta/etc/functions/script-template\nconfigure\n"
LOGIN_BANNER = 'system {\n    post-login "To see the state, type\nvyos@r2:~$ show vrrp\nThanks"\n}\n'
LATIN_1 = "\udcfc"
"""The byte of ü, after `encoded`."""
DEFAULT = VYOS.replace("priority 150", "vrid 7")
"""A router with the default priority."""
RAISED = f"{DEFAULT}{SET} priority 150\n"
SOURCED = "vyos@r1# source more.sh\nvyos@r1# commit\n"
CLUSTER_COMMANDS = (
    "".join(
        f"set cluster {option}\n"
        for option in ("interface eth0", "pre-shared-secret s3cret", "group g primary a", "group g secondary b")
    )
    + "set cluster group g service 10.0.0.1/24\n"
)


def typed(commands: str, host: str = "vyos") -> str:
    return "".join(f"vyos@{host}# {line}\n[edit]\n" for line in commands.splitlines())


def shown(commands: str, host: str = "vyos") -> str:
    return f"vyos@{host}:~$ show configuration commands\n{commands}"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def encoded(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def with_peer(text: str | bytes, *options: str) -> Result:
    """Convert r1 together with a router whose priority is between the default and 150."""
    Path("r1").write_bytes(encoded(text) if isinstance(text, str) else text)
    Path("r2").write_text(VYOS.replace("150", "120"))
    return run("r1=r1", "r2=r2", *options)


def owner_notes(done: Result) -> list[str]:
    accepted(done)
    return [line for line in done.stderr.splitlines() if "[changes the owner]" in line]


SAME = {
    "session": f"{BANNER}vyos@r1:~$ configure\n[edit]\n{TYPED}vyos@r1# commit;save\nSaving to 'a'...\nDone\n[edit]\n",
    "session without prompts": f"{VYOS}commit\nsave\nSaving configuration to '/config/config.boot'...\nDone\n",
    "rejected command": f"{TYPED}vyos@r1# {SET} priority 999\n\n  Invalid value\n  Set failed\n\n[edit]\n",
    "help and interruption": f"{TYPED}vyos@r1# {SET} pr\nPossible completions:\n  priority\nvyos@r1# {SET} disable^C\n",
    "existing value": f"{TYPED}vyos@r1# {SET} priority 150\n\n  Configuration path: [a b] already exists\n\n[edit]\n",
    "colors": VYOS.replace("set", "\x1b[1mset\x1b[0m").replace("vrrp", "\x1b[01;31m\x1b[Kvrrp\x1b[m\x1b[K"),
    "compare": f"{TYPED}vyos@r1# compare\n[edit high-availability]\n+vrrp {{\n+}}\n[edit]\nvyos@r1# commit\n",
    "second commit": f"vyos@r1# commit\nCommit failed\n{TYPED}vyos@r1# commit\n",
    "commands, then show": f"{TYPED}vyos@r1# commit\n[edit]\nvyos@r1# show\n{BOOT}[edit]\n",
    "state": f"{TYPED}vyos@r1# run show vrrp\nName  Interface  State\n----  ---------  -----\nA  eth0  MASTER\n",
    "other router only pinged": f"{TYPED}vyos@r2:~$ ping 10.0.0.1\n64 bytes from 10.0.0.1\n",
    "show of a path": f"vyos@r1# show high-availability vrrp\n{GROUP}[edit]\n",
    "show of a path as commands": "vyos@r1# show high-availability vrrp | commands\n"
    + VYOS.replace("high-availability vrrp ", ""),
    "abbreviated show": f"vyos@r1# sh int\nethernet eth0 {{\n}}\nvyos@r1# sh high vrrp\n{GROUP}[edit]\n",
    "failed show": f"{TYPED}vyos@r1# show vrrp\n\n  Configuration path: [vrrp] is not valid\n  Show failed\n",
    "root": f"root@r1:~# show vrrp\nName  State\nA  MASTER\nroot@r1:~# show configuration commands\n{VYOS}",
    "renamed": f"vyos@vyos# set system host-name r1\n{TYPED.replace('r1', 'vyos')}vyos@r1:~$ show conf\n{BOOT}",
    "host name before and after": f"set system host-name vyos\n{VYOS}set system host-name r1\n",
    "host name twice": f"set system host-name vyos\nset system host-name r1\n{VYOS}",
    "renamed after a show": shown(f"{RAISED}set system host-name old\n", "old")
    + typed("set system host-name r1", "old")
    + shown(f"{RAISED}set system host-name r1\n", "r1"),
    "shown twice": shown(RAISED, "r1") * 2,
    "shown twice with the factory's name": shown(RAISED) * 2,
    "twice without a prompt": RAISED * 2,
    "shown in both syntaxes": f"{shown(RAISED)}vyos@vyos# show\n" + BOOT.replace("priority", "vrid 7\npriority"),
    "shown, and then filtered": f"{shown(RAISED, 'r1')}vyos@r1:~$ show conf comm | match vrid\n{SET} vrid 7\n",
    "shown before and after a change": shown(DEFAULT, "r1") + typed(f"{SET} priority 150", "r1") + shown(RAISED, "r1"),
    "typed and shown with the factory's name": typed(RAISED) + shown(f"{RAISED}set service ssh port 22\n"),
    "file whose effect is shown": f"{shown(DEFAULT, 'r1')}{SOURCED}vyos@r1# run sh conf comm | no-more\n{RAISED}",
    "prompt in a banner": BOOT + LOGIN_BANNER,
    "prompt in a banner of a session": f"vyos@r1:~$ cat /config/config.boot\n{LOGIN_BANNER}{BOOT}vyos@r1:~$ exit\n",
    "prompt in a comment": f"/* Undo with\nvyos@r1# rollback 1\n*/\n{BOOT}",
    "quote that a session leaves open": f'vyos@r1:~$ show log\nkernel "cut\n{TYPED}vyos@r1# echo "done"\n',
    "script": f"{SCRIPT}{VYOS}commit\nexit\n",
    "script that ends at an error": f"{SCRIPT}{VYOS}commit || exit 1\n{SET} priority 150 || exit\n{SET} vrid 7\n",
    "chain of commands": f"configure\n{VYOS}".replace("\n", " &&\n") + "commit\n",
    "typed template": f"vyos@r1:~$ source /opt/vyatta/etc/functions/script-template\n{TYPED}",
    "script that was run before the show": f"vyos@r1:~$ vbash more\n{shown(VYOS, 'r1')}",
    "file that was run before the show": f"vyos@r1# source more.sh\nvyos@r1# commit\nvyos@r1# show\n{BOOT}",
    "file that is only shown": f"{TYPED}vyos@r1:~$ ls /config/more.sh\nvyos@r1:~$ sh vrrp\n",
    "command in a comment": f"{VYOS}# {SET} disable\n",
    "wide space before a comment": KEEPALIVED.replace("150", "150 \u3000# master").replace("/24", "/24 \xa0"),
    "group only named": f"{TYPED}vyos@r1# run show vrrp group A\nvyos@r1# history | grep -w vrrp group A\n",
    "end of the pager": f"{VYOS}(END)\n",
    "marks elsewhere": f"firewall {{\n+   name a {{\n+   }}\n:   all-ping enable\n}}\n{BOOT}",
    "blocks on one line": "high-availability { vrrp { group A { interface eth0\naddress 10.0.0.1/24 { }\n"
    "priority 150 } } }",
    "comments after values": BOOT.replace("150", "150 # master").replace("eth0", "eth0 // LAN"),
    "comment after a command": VYOS.replace("150", "150 #master"),
    "single quotes": BOOT.replace("eth0", "'eth0'"),
    "no-break spaces in VyOS": VYOS.replace(" ", "\xa0"),
    "the same value again": f"{VYOS}{SET} priority 150\n",
    "delete of another group": f"{VYOS}{SET}-guest disable\ndelete high-availability vrrp group lan\n".replace(
        "A-", "lan-"
    ),
    "Latin-1 in VyOS": f"/* B{LATIN_1}ro */\n{BOOT}".replace("priority", f"description B{LATIN_1}ro\npriority"),
    "Latin-1 in keepalived": f"# B{LATIN_1}ro\n{KEEPALIVED}",
    "carriage returns": KEEPALIVED.replace("\n", "\r"),
    "prompts of a shell": f"[root@r1 ~]# cat keepalived.conf\n{KEEPALIVED}root@r1:/etc$ exit\n",
    "spellings of numbers": instance("advert_int 1.\npreempt_delay .0").replace("150", "+150"),
    "no-break space in LVS": f"{KEEPALIVED}\xa0\nvirtual_server 10.0.0.1 80 {{\n\xa0lb_algo rr\n}}\n",
}


@pytest.mark.parametrize("name", SAME)
def test_result_is_that_of_the_clean_file(name: str) -> None:
    done = with_peer(SAME[name])
    assert owner_notes(done) == []
    assert done.stdout == with_peer(VYOS).stdout


@pytest.mark.parametrize(
    "command",
    [
        "ping 192.0.2.9",
        "sudo /bin/ping -c 1 $PEER",
        "traceroute 2001:db8::9",
        "ip -brief address",
        "run show vrrp | awk '{print $1}'",
        "run show vrrp | sha256sum",
        'echo "saved; bye (at $(date))"',
        'echo "saved (/config/config.boot)"',
        "commit;save",
        "commit || { echo failed; exit 1; }",
        "if [ -z $1 ]; then\nexit 1\nfi",
    ],
)
def test_command_that_changes_no_setting_is_skipped(command: str) -> None:
    done = with_peer(f"{command}\n{VYOS}commit\n{command}\n")
    clean = with_peer("\n" * len(command.splitlines()) + VYOS)
    assert (done.exit_code, done.stdout, done.stderr) == (0, clean.stdout, clean.stderr)


@pytest.mark.parametrize("text", [VYOS, BOOT, TYPED, KEEPALIVED])
def test_file_from_windows(text: str) -> None:
    assert accepted(with_peer(text.replace("\n", " \r\n").encode("utf-16"))) == accepted(with_peer(VYOS))


REJECTED = {  # the text, the line of the error, and a word of the message
    "changed": (BOOT.replace("    priority", ">   priority"), 6, "commit"),
    "deleted": (BOOT.replace("            priority", "-priority"), 6, "commit"),
    "added at the top": ("+" + BOOT, 1, "commit"),
    "pager": (BOOT.replace("    priority", ":   priority"), 6, "pager"),
    "pager of a recording": (BOOT.replace("    priority", "\x1b[Kpriority"), 6, "pager"),
    "pager after commands": (f"{VYOS}:\n", 4, "pager"),
    "abbreviation": (VYOS.replace("priority", "prio"), 3, "abbreviated"),
    "abbreviated block": (VYOS.replace("vrrp group A priority", "vrrp gr A priority"), 3, "abbreviated"),
    "abbreviation in EdgeOS": (f"{EDGEOS}set interfaces ethernet eth0 vrrp vrrp-g 1 priority 150", 2, "abbreviated"),
    "abbreviated service": (f"{VYOS}set service conntrack-s interface eth1", 4, "abbreviated"),
    "abbreviation that is an option of EdgeOS": (f"{VYOS}{SET} preempt 5", 4, "preempt-delay"),
    "change after a ping": (f"{VYOS}ping 10.0.0.2 || {SET} no-preempt", 4, "only `set`"),
    "change that depends on a ping": (f"{VYOS}ping 10.0.0.2 ||\n{SET} no-preempt", 4, "'ping'"),
    "exit that depends on a test": (f"{VYOS}commit\ntest -f primary || exit\n{SET} no-preempt", 5, "'test'"),
    "exit that depends on a ping": (f"{VYOS}commit\nping 10.0.0.2 || exit\n{SET} no-preempt", 5, "'ping'"),
    "change that depends on a show": (f"{VYOS}run show host name | grep r1 &&\n{SET} no-preempt", 4, "condition"),
    "file that depends on a test": (f"[ ! -f site.conf ] || . site.conf\n{VYOS}", 1, "'['"),
    "file piped into a shell": (f"{VYOS}cat more | vbash\n", 4, "'cat'"),
    "command in an argument of ping": (f'{VYOS}commit\nping "$(take-over)"\n', 5, "'ping'"),
    "wrapped before ping": (f"{VYOS}{SET} health-check\nping 10.0.0.2", 5, "wrapped"),
    "typed, and wrapped before ping": (f"{TYPED}vyos@r1# {SET} health-check\nping 10.0.0.2", 8, "wrapped"),
    "wrapped before ip": (f"{VYOS}set interfaces ethernet eth0\nip enable-arp-ignore", 5, "wrapped"),
    "wrapped before monitor": (f"{VYOS}{SET}\nmonitor 10.0.0.2", 5, "'monitor'"),
    "script with the name of a command": (f"{VYOS}/root/restart", 4, "only `set`"),
    "command that runs another one": (f"{VYOS}commit\nip vrf exec red more-settings", 5, "'ip'"),
    "command that may call the API": (f"{VYOS}curl -d @more https://localhost/configure", 4, "'curl'"),
    "misspelled": (VYOS.replace("priority", "Priorty"), 3, "priority"),
    "misspelled node": (f"{VYOS}set high-availibility vrrp group A no-preempt", 4, "high-availability"),
    "option in another block": (f"{VYOS}set high-availability vrrp no-preempt", 4, "no-preempt"),
    "joined lines": (BOOT.replace("24\n", "24 interface eth0 "), 5, "too many"),
    "joined commands": (f"set system host-name r1 {VYOS}", 1, "line break"),
    "joined commands of a service": (f"{VYOS}set system a set service conntrack-sync", 4, "line break"),
    "wrapped line": (BOOT.replace("150", "1\n50"), 7, "'50'"),
    "wrapped command": (TYPED.replace("150", "1\n50"), 6, "'50'"),
    "single quotes in keepalived": (KEEPALIVED.replace("150", "'150'"), 3, "quotes"),
    "long line of keepalived": (KEEPALIVED + "a" * 200_001, 8, "characters"),
    "long line of VyOS": (f"{VYOS}set system {'a' * 200_000}\n", 4, "characters"),
    "many lines of VyOS": (VYOS + "set a b\n" * 100_000, 100_001, "lines"),
    "value of a flag": (f"{VYOS}{SET} no-preempt false", 4, "too many"),
    "second value": (f"{VYOS}{SET} priority 100", 4, "twice"),
    "second script": (f"{VYOS}{SET} transition-script master /a\n{SET} transition-script master /b", 5, "twice"),
    "two prompts": (f"vyos@r1:~$ show conf comm\n{VYOS}vyos@r2:~$ show conf comm\n{VYOS}", 5, "two routers"),
    "renamed, and another router": (
        f"vyos@vyos# set system host-name r1\n{TYPED.replace('r1', 'vyos')}{TYPED.replace('r1', 'r2')}",
        8,
        "two routers",
    ),
    "corrected while typing": (f"{TYPED}vyos@r1# sex\b \b{SET[2:]} no-preempt", 7, "control code"),
    "beginning scrolled away": (f"{TYPED}vyos@r1# <ability vrrp group A no-preempt", 7, "only `set`"),
    "invisible before a command": (f"{TYPED}vyos@r1# \u200b{SET} no-preempt", 7, "only `set`"),
    "typed loop": (f"{TYPED}vyos@r1# for i in 1; do {SET} no-preempt; done", 7, "'for'"),
    "soft rollback": (f"{TYPED}vyos@r1# rollback-soft 1", 7, "rollback-soft"),
    "two host names": (f"set system host-name r1\n{VYOS}set system host-name r2\n{SET}2 vrid 2", 5, "two routers"),
    "two host names at the ends": (f"{VYOS}set system host-name r1\n{VYOS}set system host-name r2", 8, "two routers"),
    "two scripts": (f"{SCRIPT}{VYOS}exit\n{SCRIPT}{SET} priority 100", 11, "twice"),
    "two sessions": (f"configure\n{VYOS}commit\nconfigure\n{SET} priority 100", 7, "twice"),
    "value after a script": (f"{SCRIPT}{VYOS}exit\n{SET} priority 100", 8, "twice"),
    "two routers in a script": (f"{SCRIPT}{VYOS}{SET} vrid 1\n{SET} priority 100\n{SET} vrid 1", 9, "twice"),
    "named first and last": (f"set system host-name r1\n{VYOS}set system host-name r2\n", 5, "two routers"),
    "typed, and named first and last": (
        typed(f"set system host-name r1\n{DEFAULT}{RAISED}set system host-name r2"),
        17,
        "two routers",
    ),
    "second router is named": (TYPED + typed(f"set system host-name r2\n{SET} no-preempt"), 9, "two routers"),
    "two routers typed with the factory's name": (typed(DEFAULT + RAISED), 11, "two routers"),
    "two routers shown with the factory's name": (shown(DEFAULT) + shown(RAISED), 8, "two routers"),
    "one router typed, and one shown": (typed(RAISED) + shown(DEFAULT), 12, "two routers"),
    "two routers with one name": (shown(RAISED, "r1") + shown(DEFAULT, "r1"), 9, "two routers"),
    "file of another router": (f"{typed(DEFAULT, 'r1')}vyos@r1:~$ cat peer\n{RAISED}", 10, "two routers"),
    "two routers without a prompt": (DEFAULT + RAISED, 6, "two routers"),
    "two routers with equal priorities": (
        "".join(f"{DEFAULT}set interfaces ethernet eth0 address 10.0.0.{host}/24\n" for host in (2, 3)),
        7,
        "two routers",
    ),
    "two routers of EdgeOS": (
        EDGEOS * 2 + EDGEOS.replace("virtual-address 10.0.0.1/24", "priority 9"),
        2,
        "two routers",
    ),
    "wide space after a tracked script": (tracked("/a").replace("\ns\n", "\ns \u3000# web\n"), 9, "U+3000"),
    "wide space after a tracked interface": (instance("track_interface {\neth1 \xa0\n}"), 5, "U+00A0"),
    "wide space as the user of a script": (instance("notify_master /a \u3000"), 4, "U+3000"),
    "wide space after a route": (instance("virtual_routes {\n10.1.0.0/24 dev eth0 \u3000\n}"), 5, "U+3000"),
    "wide space after an include": ("include r2 \u3000\n", 1, "no file"),
    "wide space in an include": ("include\xa0r2\n", 1, "U+00A0"),
    "two routers of keepalived": (KEEPALIVED * 2, 8, "two routers"),
    "two routers with two names": (KEEPALIVED + KEEPALIVED.replace(" A ", " B "), 12, "two routers"),
    "two routers of VyOS with two names": (VYOS + VYOS.replace(" A ", " B "), 5, "two routers"),
    "two sync groups": (KEEPALIVED + "vrrp_sync_group S {\ngroup {\nA\n}\n}\n" * 2, 13, "two routers"),
    "# as the prompt": ("\n" + VYOS.replace("set", "# set"), 2, "'#'"),
    "$ as the prompt": (VYOS.replace("set", "$ set"), 1, "'$'"),
    "prompt without a user": (VYOS.replace("set", "r1# set"), 1, "'r1#'"),
    "keepalived in comments": (KEEPALIVED.replace("\n", "\n# ").replace("vrrp", "# vrrp"), 1, "'#'"),
    "many lines of a session": ("vyos@r1# show\n" + "\n" * 60_000 + TYPED + "\n" * 60_000, 100_001, "lines"),
    "wide space in a value": (KEEPALIVED.replace("150", "150\u3000# master"), 3, "U+3000"),
    "failed commit": (f"{TYPED}vyos@r1# commit\nCommit failed\n", 7, "failed"),
    "without enclosing blocks": (GROUP, 1, "enclosing"),
    "typographic quotes": (VYOS.replace("eth0", "\u2018eth0\u2019"), 1, "quote"),
    "invisible character": (f"{VYOS}{SET} transition-script master /a\u200b", 4, "U+200B"),
    "Latin-1 in a name of VyOS": (BOOT.replace("A", LATIN_1), 3, "UTF-8"),
    "Latin-1 in a name of keepalived": (instance(f"notify /{LATIN_1}"), 4, "UTF-8"),
    "template of VyOS": (VYOS.replace("eth0", "{{ nic }}"), 1, "template"),
    "template of keepalived": (instance("{% if a %}"), 4, "template"),
    "no-break space": (KEEPALIVED.replace("  priority", "\xa0\xa0priority"), 3, "no-break"),
    "two interfaces of an address": (KEEPALIVED.replace("/24", "/24 dev a dev b"), 5, "twice"),
    "many instances": ("".join(f"{SET}{number}\n" for number in range(1_025)), 1_025, "1024"),
    "many words": (VYOS + "a " * 1_001, 4, "1000"),
    "deep wildcards": (f"include */*/*/*\n{KEEPALIVED}", 1, "wildcards"),
    "many patterns": (f"include {'{a,b}' * 40}\n{KEEPALIVED}", 1, "64"),
}


@pytest.mark.parametrize("name", REJECTED)
def test_error_names_the_line_and_the_cause(name: str) -> None:
    text, line, cause = REJECTED[name]
    done = with_peer(text)
    error_at(f"r1:{line}:", done)
    assert re.search(rf"^r1:{line}:.*{re.escape(cause)}", done.stderr, re.MULTILINE)


NOTED = {  # the text, and the line of the note
    "unknown option of VyOS": (f"{VYOS}{SET} colour red", 4),
    "source, then a filtered show": (f"{TYPED}{SOURCED}vyos@r1# run show conf comm | match A\n{VYOS}", 7),
    "source, then the saved file": (f"{TYPED}{SOURCED}vyos@r1# cat /config/config.boot\n{BOOT}", 7),
    "source, then a show before the commit": (f"{TYPED}vyos@r1# source a\nvyos@r1# run show conf comm\n{VYOS}", 7),
    "source that has deleted a setting": (shown(f"{VYOS}{SET} no-preempt\n", "r1") + SOURCED + shown(VYOS, "r1"), 6),
    "typed source": (f"{TYPED}vyos@r1# source /config/more.sh\nvyos@r1# commit\n", 7),
    "typed dot": (f"{TYPED}vyos@r1# . more; commit\n", 7),
    "typed script": (f"{TYPED}vyos@r1:~$ sudo vbash more\n", 7),
    "typed path of a script": (f"{TYPED}vyos@r1:~$ /config/scripts/more\n", 7),
    "source in a script": (f"{SCRIPT}{VYOS}source /config/more.sh\n", 7),
    "source after a failed commit": (f"{VYOS}commit || source more\n", 4),
    "source after a quoted text": (f'{VYOS}echo "more"; source more\n', 4),
    "exit that depends on more than a commit": (f"{VYOS}commit && test -f primary || exit\n{SET} no-preempt", 4),
    "source in a condition": (f"{VYOS}if [ -f more ]; then . more; fi\n", 4),
    "typed source after a test": (f"{TYPED}vyos@r1# test -f done || source more\n", 7),
    "pipe into a shell by its path": (f"{VYOS}echo $X | sudo -E /usr/bin/vbash\n", 4),
    "script that a shell runs by its path": (f"{VYOS}commit; /bin/vbash more\n", 4),
    "script in backquotes": (f"{VYOS}echo `./more.sh`\n", 4),
    "text piped into a shell": (f"{VYOS}echo '{SET} no-preempt' | vbash\n", 4),
    "exit in a condition": (f"{VYOS}commit\nif [ -f backup ]; then\nexit\nfi\n{SET} no-preempt", 6),
    "exit in a condition of one line": (f"{VYOS}if [ -f backup ]; then exit 0; fi\n{SET} no-preempt", 4),
    "exit that depends on a show": (f"{VYOS}run show host name | grep r1 || exit\n{SET} no-preempt", 4),
    "unknown keyword": (instance("NoPreempt"), 4),
    "keyword outside its block": (f"{KEEPALIVED}nopreempt", 8),
    "keyword in global_defs": (f"global_defs {{\nnopreempt\n}}\n{KEEPALIVED}", 2),
    "keyword in authentication": (instance("authentication {\nnopreempt\n}"), 5),
    "instance in another block": (f"virtual_server {{\n{instance(number=1)}}}\n{KEEPALIVED}", 2),
    "joined lines": (instance("advert_int 1 nopreempt"), 4),
    "block of a value": (instance("advert_int 1 {\nnopreempt\n}"), 4),
    "list without a block": (instance("virtual_ipaddress 10.0.0.2/24"), 4),
    "second value": (instance("priority 140"), 4),
    "state in lower case": (instance("state master"), 4),
    "interface without dev": (KEEPALIVED.replace("/24", "/24 eth1"), 5),
    "two peers": (instance("unicast_peer { 10.0.0.2 10.0.0.3 }"), 4),
    "two tracked interfaces": (instance("track_interface { eth1 eth2 }"), 4),
    "word after a weight": (tracked("true", "weight 5 revers"), 3),
    "space in a condition": (instance("@ r1 nopreempt"), 4),
    "include without a match": (f"{KEEPALIVED}include conf.d/*.conf", 8),
}


@pytest.mark.parametrize("name", NOTED)
def test_ignored_word_gets_a_note_with_a_label(name: str) -> None:
    text, line = NOTED[name]
    assert any(note.startswith(f"r1:{line}:") for note in owner_notes(with_peer(text)))


def test_surplus_word_of_a_password_is_not_printed() -> None:
    for text in (f"{VYOS}{SET} authentication password a hidden", instance("authentication {\nauth_pass a hidden\n}")):
        assert "hidden" not in with_peer(text).stderr


def test_typed_value_replaces_the_earlier_one() -> None:
    scripts = "".join(f"vyos@r1# {SET} transition-script master /{name}\n" for name in ("old", "new"))
    done = with_peer(f"{TYPED}{scripts}vyos@r1# {SET} priority 110\n", "--hooks", "hooks")
    assert accepted(done)["groups"][0]["primary"] == "r2"
    assert re.findall("/old|/new", Path("hooks/acquire").read_text()) == ["/new"]


@pytest.mark.parametrize(
    "text",
    [
        f"{SCRIPT}{VYOS}{SET} priority 110\ncommit\nexit\n",
        f"{SCRIPT}{VYOS}commit\nexit\nconfigure\n{SET} priority 110\n",
        f"configure\n{VYOS}{SET} priority 110\ncommit\n",
        "".join(f"$W {line}\n" for line in ("begin", *VYOS.splitlines(), f"{SET} priority 110", "commit", "end")),
    ],
)
def test_value_in_a_script_replaces_the_earlier_one(text: str) -> None:
    done = with_peer(text)
    assert len(owner_notes(done)) == 1
    assert done.stdout == with_peer(VYOS.replace("150", "110")).stdout


def test_address_may_be_in_two_instances_on_two_interfaces() -> None:
    first = VYOS.replace("10.0.0.1/24", "fe80::1/64")
    assert "two routers" not in pair(first + first.replace(" A ", " B ").replace("eth0", "eth1")).stderr


@pytest.mark.parametrize("text", ["", "# nothing\n", "global_defs {\n}\n", "set system host-name r3\n"])
def test_third_router_without_vrrp_is_an_error(text: str) -> None:
    Path("r3").write_text(text)
    error_at("r3:1:", with_peer(VYOS, "r3=r3"))


def test_third_router_whose_groups_are_disabled_gets_a_note() -> None:
    Path("r3").write_text(f"{VYOS}{SET} disable\n")
    (note,) = owner_notes(with_peer(VYOS, "r3=r3"))
    assert note.startswith("r3:")


def test_braces_include_files_in_their_order_from_any_directory() -> None:
    directory = Path("copy [1]")
    directory.mkdir()
    (directory / "a.conf").write_bytes("priority 110\n".encode("utf-16"))
    (directory / "b.conf").write_text("priority 130\n")
    (directory / "main").write_text(KEEPALIVED.replace("priority 150", "include {b,a}*.conf"))
    Path("r2").write_text(KEEPALIVED.replace("150", "120"))
    done = run(f"r1={directory}/main", "r2=r2")
    assert accepted(done)["groups"][0]["primary"] == "r2"
    assert "a.conf:1:" in done.stderr


def test_included_files_share_the_limit_of_size() -> None:
    Path("large").write_text(("#" * 2**10 + "\n") * 3 * 2**10)
    assert "MiB" in error_at("r1:2:", with_peer(f"include large\ninclude large\n{KEEPALIVED}"))


@pytest.mark.parametrize(
    "text",
    [
        f"vyos@a# show cluster\n{CLUSTER}[edit]\n",
        f"/* B{LATIN_1}ro */\nsystem {{ host-name a }}\ncluster {{ {CLUSTER} }}",
        f"cluster {{\n{CLUSTER}}}".replace("s3cret", "'s3cret' # of 2019"),
    ],
)
def test_pasted_cluster(text: str) -> None:
    Path("pasted").write_bytes(encoded(text))
    done = run("pasted")
    assert (done.exit_code, done.stdout) == (0, run("-", stdin=f"cluster {{\n{CLUSTER}}}").stdout)


@pytest.mark.parametrize(("second", "is_noted"), [("b", True), ("a", False)])
def test_cluster_of_two_routers_gets_a_note(second: str, is_noted: bool) -> None:
    done = run("-", stdin=f"vyos@a# show cluster\n{CLUSTER}vyos@{second}# show cluster\n{CLUSTER}")
    assert (done.exit_code, "[changes the owner]" in done.stderr) == (0, is_noted)


def test_cluster_gets_a_note_about_a_file_that_was_run() -> None:
    done = run("-", stdin=f"vyos@a# show cluster\n{CLUSTER}vyos@a# source more\n")
    assert (done.exit_code, "[changes the owner]" in done.stderr) == (0, True)


@pytest.mark.parametrize(
    ("option", "old", "new"),
    [("dead-interval", "15000", "16000"), ("group g primary", "c", "a"), ("pre-shared-secret", "0ld-s3cret", "s3cret")],
)
def test_second_value_of_a_cluster_replaces_the_first_only_if_one_router_ran_both(
    option: str, old: str, new: str
) -> None:
    once = f"{CLUSTER_COMMANDS}set cluster {option} {new}\n"
    twice = f"set cluster {option} {old}\n{once}"
    clean = run("-", stdin=f"{SCRIPT}{once}")
    assert (clean.exit_code, "twice" in clean.stderr) == (0, False)

    for text in (f"{SCRIPT}{twice}commit\n", f"configure\n{twice}", typed(twice)):
        done = run("-", stdin=text)
        assert (done.exit_code, done.stdout) == (0, clean.stdout)
        assert (done.stderr.count("twice"), "s3cret" in done.stderr) == (1, False)
    assert "twice" in error_at("<stdin>:", run("-", stdin=twice))


def test_edgeos_router_that_is_shown_twice_gets_no_note() -> None:
    once = shown(EDGEOS + EDGEOS.replace("virtual-address 10.0.0.1/24", "priority 150"), "ubnt")
    done = with_peer(once * 2)
    assert (owner_notes(done), done.stdout) == ([], with_peer(once).stdout)


@pytest.mark.parametrize(
    ("path", "cause"),
    [
        ("interface ethernet eth1 address 10.0.0.2/24", "abbreviated"),
        ("interface loopback lo", "abbreviated"),
        ("interface eth1", "enclosing"),
        ("interface eth1 peer 10.0.0.3", "enclosing"),
    ],
)
def test_abbreviation_of_interfaces_is_told_from_the_option_of_a_cluster(path: str, cause: str) -> None:
    assert cause in error_at("<stdin>:1:", run("-", stdin=f"set {path}\n{CLUSTER_COMMANDS}"))


def test_cluster_after_an_unknown_prompt_names_the_prompt() -> None:
    assert "'#'" in error_at("<stdin>:2:", run("-", stdin="\n# set cluster interface eth0\n"))


@pytest.mark.parametrize("secret", [f"s3cr{LATIN_1}t", "\u201cs3cret\u201d", "s3cret\u200b"])
def test_damaged_secret_of_a_cluster_is_an_error(secret: str) -> None:
    Path("pasted").write_bytes(encoded(f"cluster {{\n{CLUSTER}}}".replace("s3cret", secret)))
    assert "s3cr" not in error_at("pasted:3:", run("pasted"))


@pytest.mark.parametrize(("address", "macvlan"), [("virtual-address", "eth0v7"), ("address", "eth0v7v4")])
def test_macvlan_has_the_name_of_its_version_of_vyos(address: str, macvlan: str) -> None:
    options = ("vrid 7", "rfc3768-compatibility", f"track interface {macvlan}")
    done = pair(VYOS.replace("address", address) + "".join(f"{SET} {option}\n" for option in options))
    assert "checks" not in accepted(done)["groups"][0]
    assert ("is called" in done.stderr) == (macvlan == "eth0v7")


@pytest.mark.parametrize(("weight", "fall", "rise"), [("weight 0", 2, 6), ("weight 0 reverse", 6, 2)])
def test_reverse_swaps_rise_and_fall(weight: str, fall: int, rise: int) -> None:
    (check,) = accepted(pair(tracked("/a", f"rise 6\nfall 2\n{weight}")))["groups"][0]["checks"]
    assert (check["fall"], check["rise"]) == (fall, rise)


@pytest.mark.parametrize(
    ("script", "is_run"),
    [("[[ -f /a ]] && exit 1", False), ("exit 0", False), ("A=1 /a", False), ("[ -f /a ]", True), ("/bin/exit", True)],
)
def test_check_that_needs_a_shell_is_ignored_as_in_keepalived(script: str, is_run: bool) -> None:
    done = pair(tracked(script))
    assert ("checks" in accepted(done)["groups"][0]) == is_run
    assert ("runs no shell" in done.stderr) != is_run
