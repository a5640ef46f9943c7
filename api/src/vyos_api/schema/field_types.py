"""Base model and field types of the API, which apply the rules of `cel_rules` to pydantic models.

Each type both validates values in Python and adds its rules to the JSON schema, from which `crd` generates the CRD.
Only this module depends on how pydantic builds its schemas; those in `vyos_api.models` use the types.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Annotated, Any, ClassVar, TypeVar

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    GetCoreSchemaHandler,
    GetJsonSchemaHandler,
    Strict,
    ValidationError,
    model_validator,
)
from pydantic.alias_generators import to_camel
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema, InitErrorDetails, PydanticCustomError, core_schema

from vyos_api import limits, names
from vyos_api.agent.node_config import INTERFACE
from vyos_api.models import services
from vyos_api.schema import cel_rules, durations
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.durations import Duration

T = TypeVar("T")
CEL_KEY = "x-kubernetes-validations"
RULE_ERROR = "rule"
"""Type of the pydantic errors that come from a Rule. Their messages need no translation."""

_NODE = f"^{names.DNS_SUBDOMAIN}$"
PLAIN_NAME = r"^[a-zA-Z0-9]([-a-zA-Z0-9_]*[a-zA-Z0-9])?$"
"""The name of a group or of a check."""
_DATA_KEY = r"^[-._a-zA-Z0-9]+$"
_SITE_SCOPE = r"^[fF][fF][0-9a-fA-F][2-5]:"
"""Matches IPv6 multicast scopes 2 (link) to 5 (site), see RFC 4291 section 2.7. Linux sends nothing to scope 1."""


def invalid(*problems: tuple[tuple[int | str, ...], str]) -> ValidationError:
    """Return a ValidationError from pairs of path and message. Paths are relative to the value that is validated."""
    return ValidationError.from_exception_data(
        "rule",
        [
            InitErrorDetails(type=PydanticCustomError(RULE_ERROR, "{message}", {"message": text}), loc=loc, input=None)
            for loc, text in problems
        ],
    )


def _check(rules: tuple[Rule, ...], value: Any, *, report_all: bool = False) -> None:
    """Raise an error for the first violated rule, or for all violated rules if `report_all` is true.

    The rules for a string depend on each other, so only the first violated one matters. The rules for an object are
    independent.
    """
    broken = [(rule.loc, rule.text(value)) for rule in rules if rule.holds is not None and not rule.holds(value)]
    if not broken:
        return
    if report_all:
        raise invalid(*broken)
    raise invalid(broken[0])


class Satisfies:
    """Annotation: the value must satisfy these rules."""

    def __init__(self, *rules: Rule) -> None:
        self.rules = rules

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        def check(value: Any) -> Any:
            _check(self.rules, value)
            return value

        return core_schema.no_info_after_validator_function(check, handler(source))

    def __get_pydantic_json_schema__(self, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        return _with_rules(handler(schema), self.rules)


class ListMap:
    """Annotation: a list of objects with a unique key. Server-side apply merges it item by item."""

    def __init__(self, key: str) -> None:
        self.key = key

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        def check(items: Any) -> Any:
            keys = [getattr(item, self.key) for item in items]
            for i, name in enumerate(keys):
                if name in keys[:i]:
                    raise invalid(((i, self.key), f"{name!r} is used twice; every {self.key} must be unique"))
            return items

        return core_schema.no_info_after_validator_function(check, handler(source))

    def __get_pydantic_json_schema__(self, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        return handler(schema) | {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [self.key]}


class DurationField:
    """Annotation of a Duration, with its bounds and its name in messages. With `many`, it has no CEL rules."""

    def __init__(self, field: str, *, least: str = "", under: str = "", most: str = "", many: bool = False) -> None:
        self.rules = durations.rules(field, least=least, under=under, most=most, many=many)
        self.schema: dict[str, Any] = durations.PATTERN if many else {}

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        def read(value: object) -> Duration:
            try:
                duration = durations.parse(value)
            except durations.DurationError:
                syntax_rule, *_ = self.rules
                raise invalid(((), syntax_rule.message)) from None
            _check(self.rules, duration)
            return duration

        return core_schema.no_info_plain_validator_function(
            read, serialization=core_schema.plain_serializer_function_ser_schema(lambda d: d.given)
        )

    def __get_pydantic_json_schema__(self, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        kinds = {"anyOf": [{"type": "integer"}, {"type": "string"}], "maxLength": limits.DURATION_TEXT}
        return _with_rules({"x-kubernetes-int-or-string": True} | kinds | self.schema, self.rules)


def _with_rules(schema: JsonSchemaValue, rules: tuple[Rule, ...]) -> JsonSchemaValue:
    validations = [rule.kubernetes() for rule in rules if rule.cel]
    if not validations:
        return schema
    return schema | {CEL_KEY: [*schema.get(CEL_KEY, []), *validations]}


class ApiModel(BaseModel):
    """Base of the API's objects: immutable, with camelCase names in JSON, strict types, and no unknown fields."""

    model_config = ConfigDict(
        alias_generator=to_camel,
        serialize_by_alias=True,
        extra="forbid",
        strict=True,
        frozen=True,
        hide_input_in_errors=True,  # the input may be the pre-shared secret
        use_attribute_docstrings=True,
    )
    rules: ClassVar[tuple[Rule, ...]] = ()
    """Rules that concern several fields of the object."""

    @model_validator(mode="before")
    @classmethod
    def _null_is_absent(cls, raw: Any) -> Any:
        """Treat null as an absent field, as the API server does."""
        if not isinstance(raw, dict):
            return raw
        known = {f.alias for f in cls.model_fields.values()}
        return {key: value for key, value in raw.items() if value is not None or key not in known}

    @model_validator(mode="after")
    def _rules_hold(self) -> ApiModel:
        _check(self.rules, self, report_all=True)
        return self

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        resolved = handler.resolve_ref_schema(handler(schema))
        resolved.update(_with_rules(resolved, cls.rules))
        return resolved


class LenientModel(ApiModel):
    """An object that programs write (status, metadata). It ignores unknown fields, because the writer may be newer."""

    model_config = ConfigDict(extra="ignore")


def matches(syntax: str, message: str) -> Rule:
    """Return a rule that the whole text matches `syntax`, a regular expression for both RE2 and Python.

    This replaces the schema's `pattern`, whose error message shows only the expression.
    """
    escaped = syntax.replace("\\", "\\\\")
    return Rule(
        cel=f"self.matches('{escaped}')",
        message=message,
        holds=lambda text: re.fullmatch(syntax.removesuffix("$"), text) is not None,
    )


def _multicast(text: str) -> bool:
    address = cel_rules.parse_ip(text)
    if address is None:
        return False
    if address.version == 4:
        return str(address).startswith("239.")
    return re.match(_SITE_SCOPE, text) is not None


Many = Annotated[tuple[T, ...], Strict(False)]
"""A list. It is a tuple in Python, because models are immutable."""

Ordered = Field(json_schema_extra={"x-kubernetes-list-type": "atomic"})
"""Annotation of a list whose order matters. Server-side apply replaces it as a whole."""

InterfaceName = Annotated[
    str,
    Field(min_length=1, max_length=limits.INTERFACE_NAME),
    Satisfies(
        Rule(
            cel=f"self.matches('{INTERFACE}') && !(self in ['.', '..'])",
            message=f"an interface name must have {services.INTERFACE_HELP}",
            holds=services.interface_name,
        )
    ),
]

NodeName = Annotated[
    str,
    Field(min_length=1, max_length=limits.NODE_NAME),
    Satisfies(
        matches(
            _NODE, "a node name must consist of lower-case letters, digits, '-' and '.', as kubectl get nodes prints it"
        )
    ),
]

GroupName = Annotated[
    str,
    Field(min_length=1, max_length=limits.GROUP_NAME),
    Satisfies(
        matches(
            PLAIN_NAME, "a group name must consist of letters, digits, '-' and '_', with a letter or digit at both ends"
        )
    ),
]

SecretName = Annotated[
    str,
    Field(min_length=1, max_length=limits.NODE_NAME),
    Satisfies(matches(_NODE, "a Secret name must consist of lower-case letters, digits, '-' and '.'")),
]

SecretKey = Annotated[
    str,
    Field(min_length=1, max_length=limits.NODE_NAME),
    Satisfies(matches(_DATA_KEY, "a Secret key must consist of letters, digits, '-', '_' and '.'")),
]

MulticastGroup = Annotated[
    str,
    Field(max_length=limits.ADDRESS_TEXT),
    Satisfies(
        Rule(
            cel="isIP(self) && (ip(self).family() == 4 ? cidr('239.0.0.0/8').containsIP(ip(self)) : "
            f"self.matches('{_SITE_SCOPE}'))",
            message="mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local "
            "to site scope (ff02:: to ff05::)",
            holds=_multicast,
        )
    ),
]

MonitorAddress = Annotated[
    str,
    Field(max_length=limits.ADDRESS_TEXT),
    Satisfies(
        Rule(
            cel="isIP(self) && (ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast())",
            message="a monitor must be the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, "
            "multicast or 255.255.255.255)",
            holds=services.is_unicast,
        )
    ),
]

ServiceText = Annotated[
    str,
    Field(min_length=1, max_length=limits.SERVICE_TEXT),
    Field(json_schema_extra={"anyOf": [{"pattern": services.EXPECTED}, {"pattern": services.PATTERN}]}),
    Satisfies(*services.RULES),
]


def ip_address(field: str) -> Satisfies:
    """Return the annotation of a field with one IP address."""
    return Satisfies(Rule(cel="isIP(self)", message=f"{field} must be an IPv4 or IPv6 address", holds=cel_rules.is_ip))


def _is_whole_network(text: str) -> bool:
    address = cel_rules.parse_network(text)
    return address is None or address.ip == address.network.network_address


Network = Annotated[
    str,
    Field(max_length=limits.NETWORK_TEXT),
    Satisfies(
        Rule(
            cel="isCIDR(self) || isIP(self)",
            message="a network must be ADDRESS/PREFIX or one address; use 0.0.0.0/0 or ::/0 for all addresses",
            holds=lambda text: cel_rules.parse_network(text) is not None or cel_rules.is_ip(text),
        ),
        Rule(
            cel="",  # a comparison of two addresses in CEL exceeds the cost limit of a CRD
            message="the host bits of a network must be zero",
            describe=lambda text: (
                f"the host bits of a network must be zero: write {ipaddress.ip_interface(text).network}"
            ),
            holds=_is_whole_network,
        ),
    ),
]
