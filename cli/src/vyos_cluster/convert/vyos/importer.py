"""Conversion of VyOS's `cluster` options to a VyosCluster and its Secret. `exporter` does the reverse."""

from __future__ import annotations

import dataclasses
import re
from typing import Any

from vyos_api import limits
from vyos_api.models.v1alpha1 import parse
from vyos_api.names import API_VERSION, KIND
from vyos_api.schema.validation_errors import InvalidObject
from vyos_cluster.convert.vyos import host_access, spelling
from vyos_cluster.convert.vyos.conntrack_sync import ConntrackSync, copy_all
from vyos_cluster.convert.vyos.session import Session
from vyos_cluster.convert.vyos.tokenizer import ParsedConfig
from vyos_cluster.convert.vyos.words import ConfigPath, Word
from vyos_cluster.output.diagnostics import InvalidInput, Note, Place, Rank

INTERVALS = {
    "keepalive-interval": "keepaliveInterval",
    "dead-interval": "deadInterval",
    "monitor-dead-interval": "monitorDeadInterval",
}
GROUP_LISTS = {"secondary": "secondaries", "monitor": "monitors", "service": "services"}
SECRET = "pre-shared-secret"  # noqa: S105 - the option's name
HIDDEN = re.compile(r"\*{16}|x{6}")
"""What `show configuration` and `strip-private` of VyOS print instead of a secret."""
TOP = (*INTERVALS, "mcast-group", "interface", SECRET, "group")
GROUP = ("auto-failback", "primary", *GROUP_LISTS)
OPTIONS = {*TOP, *GROUP} - {"service"}
"""The words that VyOS has only below a top-level node."""
VRRP_USAGE = "for VRRP, name the routers: vyos-cluster convert r1=FILE r2=FILE"
ORIGIN = re.compile(r"VyosCluster (\S+), secret (\S+)/(\S+) (\S+)")
"""The comment in which `exporter` writes the names that VyOS has no option for."""


@dataclasses.dataclass(frozen=True, slots=True)
class Names:
    """Names that Kubernetes needs and a VyOS configuration does not have."""

    cluster: str = "edge"
    namespace: str = "vyos-cluster"
    secret: str | None = None
    key: str = "secret"

    @property
    def secret_name(self) -> str:
        """The Secret's name. The default is derived from the cluster's name."""
        return self.secret or f"{self.cluster}-psk"

    @property
    def reference(self) -> dict[str, Any]:
        """The field of a spec that refers to the Secret."""
        return {"preSharedSecret": {"secretKeyRef": {"name": self.secret_name, "key": self.key}}}

    def manifest(self, spec: dict[str, Any]) -> dict[str, Any]:
        """Return the VyosCluster with this spec."""
        return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": self.cluster}, "spec": spec}


def names_in(source: ParsedConfig) -> Names | None:
    """Return the names in the comment of an exported configuration, if there is one."""
    matches = [match for comment in source.comments if (match := ORIGIN.fullmatch(comment.text))]
    return Names(*matches[0].groups()) if matches else None


def comments_in(source: ParsedConfig) -> list[Place]:
    """Return the positions of the comments in `cluster`, except the one in which `exporter` has stored names."""
    return [c.at for c in source.comments if c.ours and not ORIGIN.fullmatch(c.text)]


def manifests(
    source: ParsedConfig, names: Names, sync: ConntrackSync | None
) -> tuple[list[dict[str, Any]], list[Note]]:
    """Return the Secret and the VyosCluster, and notes. Raises InvalidInput with the position of each error."""
    if not source.paths:
        raise InvalidInput((Place(), f"there is no `cluster` in this configuration; {VRRP_USAGE}"))
    reader = _Reader(source.session)
    for path in source.paths:
        reader.take(path[1:])
    if sync:
        reader.connection_sync(sync)

    reader.notes += source.session.notes
    for host in source.session.hosts[1:2]:
        text = f"this file has a second router, {host.text!r}, and the settings of both are merged; convert only one"
        reader.notes.append(Note(host.at, text, rank=Rank.OTHER_OWNER))

    where = reader.where
    first_word, *_ = source.paths[0]
    start = first_word.at
    if reader.secret is None:
        reader.add_error(first_word, f"{SECRET} is required")
    cluster = names.manifest(reader.spec | names.reference)
    try:
        reader.notes += host_access.notes(parse(cluster).spec, start)
    except InvalidObject as error:
        reader.errors += [(place_of(problem.field, where, start), str(problem)) for problem in error.problems]
    if reader.errors or reader.secret is None:
        raise InvalidInput(*reader.errors)

    metadata = {"name": names.secret_name, "namespace": names.namespace}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {names.key: reader.secret}}
    return [secret, cluster], reader.notes


def place_of(field: str, where: dict[str, Place], start: Place) -> Place:
    """Return the position of a field, or else of its nearest known parent."""
    while field and field not in where:  # such as spec.groups[0].name, then spec.groups[0], then spec.groups
        parent_end = max(field.rfind("."), field.rfind("["), 0)
        field = field[:parent_end]
    return where.get(field, start)


class _Reader:
    """Builds a spec from the options of `cluster`. It collects the errors, so that one run reports all of them."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self.spec: dict[str, Any] = {"interfaces": [], "groups": []}
        self.secret: str | None = None
        self.where: dict[str, Place] = {}
        """The position in the file from which each field comes, by a path such as spec.groups[0].primary."""
        self.errors: list[tuple[Place, str]] = []
        self.notes: list[Note] = []

    def add_error(self, word: Word, text: str) -> None:
        self.errors.append((word.at, text))

    def take(self, words: ConfigPath) -> None:
        """Read the words after `cluster` of one setting, such as `group lan primary r1`."""
        if not words:
            return
        if damaged := [(word.at, problem) for word in words if (problem := spelling.damage(word))]:
            self.errors += damaged[:1]
            self.secret = "" if words[0].text == SECRET else self.secret
            return
        option = words[0]
        if option.text not in TOP:
            self.add_error(option, f"cluster has no option {option.text!r}; it has {', '.join(TOP)}")
            return
        if len(words) < 2:
            self.add_error(option, f"{option.text} needs a value")
            return

        _, value, *rest = words
        if option.text == "group":
            self._group(value, tuple(rest))
        elif option.text == "interface" and rest and rest[0].text == "peer":
            self._option(option.text, value)
            self.spec["unicast"] = True
            text = "heartbeats are sent to the addresses of the Nodes instead; write unicastAddresses to use others"
            self.notes.append(Note(rest[0].at, f"peer: {text}"))
        elif self._check_one_value(words):
            self._option(option.text, value)

    def connection_sync(self, sync: ConntrackSync) -> None:
        groups = self.spec["groups"]
        interfaces = self.spec["interfaces"]
        names = [group["name"] for group in groups]
        has_address = any("/" in service for group in groups for service in group.get("services", []))
        if sync.group in names and has_address:
            scope = copy_all(groups, names.index(sync.group), sync.field(interfaces))
            self.notes.append(Note(sync.at, f"{sync.note(interfaces)}; {scope}"))
        else:
            text = "not converted, so no connection survives a move: failover-mechanism names no group with an address"
            self.notes.append(Note(sync.at, f"conntrack-sync: {text}"))

    def _option(self, option: str, value: Word) -> None:
        if option == SECRET:
            if self.secret not in (None, value.text):
                self._second_value(SECRET, value)
            if not value.text:
                self.add_error(value, f"{SECRET} must not be empty")
            elif HIDDEN.fullmatch(value.text):
                self.add_error(
                    value, f"{SECRET} is hidden here; write the secret itself, or convert /config/config.boot"
                )
            elif not value.text.isprintable():
                self.add_error(value, f"{SECRET} must be printable text")
            self.secret = value.text
        elif option == "interface":
            self._append(self.spec, "interfaces", value, "spec.interfaces")
        elif option == "mcast-group":
            self._set(self.spec, "mcastGroup", value.text, value, "spec.mcastGroup")
        elif re.fullmatch("[0-9]{1,9}", value.text):
            self._set(self.spec, INTERVALS[option], int(value.text), value, f"spec.{INTERVALS[option]}")
        else:
            self.add_error(value, f"{option} must be a whole number of milliseconds, not {value.text!r}")

    def _group(self, name: Word, words: ConfigPath) -> None:
        groups = self.spec["groups"]
        i = next((i for i, g in enumerate(groups) if g["name"] == name.text), len(groups))
        at = f"spec.groups[{i}]"
        if i > limits.GROUPS:
            raise InvalidInput((name.at, f"a cluster has at most {limits.GROUPS} groups"))
        if i == len(groups):
            groups.append({"name": name.text})
            self.where |= {at: name.at, f"{at}.name": name.at}

        if not words:
            return
        option = words[0].text
        if option not in GROUP:
            self.add_error(words[0], f"group has no option {option!r}; it has {', '.join(GROUP)}")
        elif len(words) < 2:
            self.add_error(words[0], f"{option} needs a value")
        elif self._check_one_value(words):
            self._group_option(groups[i], at, option, words[1])

    def _group_option(self, group: dict[str, Any], at: str, option: str, value: Word) -> None:
        if option in ("primary", "secondary") and value.text != value.text.lower():
            text = f"{value.text} is called {value.text.lower()} here, because the name of a Node is in lower case"
            self.notes.append(Note(value.at, text))
            value = dataclasses.replace(value, text=value.text.lower())
        if option == "primary":
            self._set(group, "primary", value.text, value, f"{at}.primary")
        elif option == "auto-failback":
            if value.text not in ("true", "false"):
                self.add_error(value, f"auto-failback must be true or false, not {value.text!r}")
            else:
                self._set(group, "autoFailback", value.text == "true", value, f"{at}.autoFailback")
        elif option == "service" and "::" in value.text and "/" not in value.text:
            self.add_error(
                value, f"{value.text!r}: a script with arguments cannot be converted; create a systemd unit for it"
            )
        else:
            field = GROUP_LISTS[option]
            self._append(group, field, value, f"{at}.{field}")

    def _check_one_value(self, words: ConfigPath) -> bool:
        """Return whether an option has exactly one value. Further words are reported as an error."""
        if len(words) > 2:
            self.add_error(
                words[2], f"{words[0].text} takes one value, and has no options; quote it if it contains spaces"
            )
        return len(words) == 2

    def _set(self, to: dict[str, Any], field: str, value: object, word: Word, at: str) -> None:
        if field in to and to[field] != value:
            self._second_value(f"{at}:", word)
        to[field] = value
        self.where[at] = word.at

    def _second_value(self, subject: str, value: Word) -> None:
        """Report a value that differs from the option's earlier one. The message has neither: they may be secret."""
        if self._session.replaces(value):
            text = f"{subject} is given twice, and this value replaces the first"
            self.notes.append(Note(value.at, text, rank=Rank.OTHER_OWNER))
        else:
            self.add_error(value, f"{subject} is given twice, with two values")

    def _append(self, to: dict[str, Any], field: str, word: Word, at: str) -> None:
        values = to.setdefault(field, [])
        if len(values) > limits.SERVICES:  # no list may be longer
            raise InvalidInput((word.at, f"{at}: has more than {limits.SERVICES} items"))
        self.where.setdefault(at, word.at)
        self.where[f"{at}[{len(values)}]"] = word.at
        if word.text not in values:  # VyOS stores a set, so a duplicate has no effect
            values.append(word.text)
