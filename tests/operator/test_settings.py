"""The operator's environment variables: accepted values, and error messages."""

import io
import json
import logging

import pytest
from kubernetes.aio.client import ApiException
from kubernetes.aio.leaderelection.resourcelock import leaselock

from vyos_api.runtime.env_settings import SettingsError
from vyos_operator import logs, settings

GOOD = {"OPERATOR_NAMESPACE": "vyos-cluster", "AGENT_NAMESPACE": "vyos-cluster-agents"}


def test_defaults() -> None:
    parsed = settings.from_environment({**GOOD, "POD_NAME": "op-1", "LIVENESS_PORT": ""})
    assert parsed == settings.Settings("vyos-cluster", "vyos-cluster-agents", 8080, "", "text", 600, 60, "", "op-1")


def test_all_variables_set() -> None:
    environ = {**GOOD, "LIVENESS_PORT": "9090", "LOG_FORMAT": "json", "RESYNC_SECONDS": "30", "AUDIT_SECONDS": "5"}
    parsed = settings.from_environment(environ | {"LIVENESS_ADDRESS": "10.0.0.9", "SERVICES_ENABLED": "true"})
    assert parsed.services
    assert parsed.liveness_address == "10.0.0.9"
    assert (parsed.liveness_port, parsed.log_format, parsed.resync_s, parsed.audit_s) == (9090, "json", 30, 5)
    assert parsed.instance


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (
            {"OPERATOR_NAMESPACE": ""},
            "OPERATOR_NAMESPACE: is not set; it must name the namespace this operator runs in",
        ),
        ({"AGENT_NAMESPACE": ""}, "AGENT_NAMESPACE: is not set; it must name the namespace of the agents"),
        ({"AGENT_NAMESPACE": "A_b"}, "AGENT_NAMESPACE: 'A_b' is not a valid namespace name"),
        ({"AGENT_NAMESPACE": "a" * 64}, "AGENT_NAMESPACE: "),
        ({"LIVENESS_PORT": "http"}, "LIVENESS_PORT: 'http' is not a whole number from 1 to 65535"),
        ({"LIVENESS_PORT": "65536"}, "LIVENESS_PORT: "),
        ({"LIVENESS_ADDRESS": "pod"}, "LIVENESS_ADDRESS: 'pod' is not an IP address"),
        ({"RESYNC_SECONDS": "0"}, "RESYNC_SECONDS: '0' is not a whole number from 1 to 86400"),
        ({"RESYNC_SECONDS": "1.5"}, "RESYNC_SECONDS: "),
        ({"AUDIT_SECONDS": "-1"}, "AUDIT_SECONDS: '-1' is not a whole number from 1 to 3600"),
        ({"SERVICES_ENABLED": "yes"}, "SERVICES_ENABLED: 'yes' is not one of false, true"),
        ({"LOG_FORMAT": "xml"}, "LOG_FORMAT: 'xml' is not one of text, json"),
    ],
)
def test_error_names_the_variable(change: dict[str, str], message: str) -> None:
    with pytest.raises(SettingsError) as caught:
        settings.from_environment({**GOOD, **change})
    assert str(caught.value).startswith(message)


def test_json_lines(root_logger: logging.Logger) -> None:
    out = io.StringIO()
    logs.configure("json", out)
    try:
        raise ValueError("x")
    except ValueError:
        logging.getLogger("a").warning("edge: %s", 'a "b"', exc_info=True)
    logging.getLogger("a").debug("bodies are printed here")
    line = json.loads(out.getvalue())
    assert (line["level"], line["logger"], line["message"]) == ("WARNING", "a", 'edge: a "b"')
    assert line["exception"].endswith("ValueError: x")
    assert line["time"].endswith("Z")


def test_text_lines(root_logger: logging.Logger) -> None:
    out = io.StringIO()
    logs.configure("text", out)
    logging.getLogger("a").info("edge: done")
    assert out.getvalue().endswith(" INFO a: edge: done\n")


def test_refused_lease_request_is_logged_without_traceback(root_logger: logging.Logger) -> None:
    out = io.StringIO()
    logs.configure("text", out)
    try:
        raise ApiException(status=409, reason="Conflict")
    except ApiException:
        leaselock.logger.exception("Failed to update lock")
    assert out.getvalue().endswith("Failed to update lock: 409 Conflict\n")


def test_retries_of_a_library_are_logged_once_for_each_error(root_logger: logging.Logger) -> None:
    out = io.StringIO()
    logs.configure("json", out)
    errors = (ConnectionRefusedError(), ApiException(status=403), ApiException(status=500))
    for attempt, error in enumerate(errors * 10):
        try:
            raise error
        except (OSError, ApiException):
            logging.getLogger("kopf.watching").error("attempt %d", attempt)
    assert [json.loads(line)["message"] for line in out.getvalue().splitlines()] == [f"attempt {n}" for n in range(3)]


def test_line_of_a_library_is_logged_again_after_a_pause(root_logger: logging.Logger) -> None:
    out = io.StringIO()
    logs.configure("json", out)
    for at_s in (0, 50, 100, 200):
        fields = {"name": "kubernetes.aio", "levelno": logging.ERROR, "msg": "Forbidden", "created": at_s}
        root_logger.handle(logging.makeLogRecord(fields))
    times = [json.loads(line)["time"] for line in out.getvalue().splitlines()]
    assert times == ["1970-01-01T00:00:00.000Z", "1970-01-01T00:03:20.000Z"]


def test_own_lines_and_tracebacks_may_repeat(root_logger: logging.Logger) -> None:
    out = io.StringIO()
    logs.configure("json", out)
    for _ in range(2):
        logging.getLogger("vyos_operator.kube.election").info("this operator is the leader")
        logging.getLogger("kopf.watching").error("failed", exc_info=ValueError())
    assert len(out.getvalue().splitlines()) == 4
