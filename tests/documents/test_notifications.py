"""Run the scripts of docs/monitoring.md with the environment of a hook."""

import email
import subprocess
from pathlib import Path

import pytest

from documents.notifications import PAGE, webhook, webhook_script
from documents.running import marked
from testbed.programs import packages
from vyos_agent.daemon.host.hooks import PATH, HookCall

SENTENCE = 'web/vip: the check "a\\b $(false)" fails.'
ENVIRONMENT = HookCall("verdict-changed", "web", "vip", {"NODE": "node1", "VERDICT": SENTENCE}).environment()


@pytest.mark.parametrize("exit_code", [0, 75])
def test_mail_has_the_verdict_and_the_hook_fails_with_sendmail(tmp_path: Path, exit_code: int) -> None:
    sendmail = tmp_path / "sendmail"
    sendmail.write_text(f"#!/bin/sh\ncat\nexit {exit_code}\n")
    sendmail.chmod(0o755)
    command = ["sh", "-c", marked(PAGE, "mail")[0].script]
    hook = subprocess.run(command, env=ENVIRONMENT | {"PATH": f"{tmp_path}:{PATH}"}, capture_output=True, check=False)
    assert email.message_from_bytes(hook.stdout)["Subject"] == SENTENCE
    assert hook.returncode == exit_code


@pytest.mark.install
@pytest.mark.parametrize("status", [200, 503])
def test_webhook_gets_the_verdict_and_the_hook_fails_with_it(status: int) -> None:
    packages.require(["curl", "jq"])
    with webhook("127.0.0.1", status) as (url, messages):
        hook = subprocess.run(["sh", "-c", webhook_script(url)], env=ENVIRONMENT, check=False)
    (message,) = messages
    assert SENTENCE in message
    assert (hook.returncode == 0) == (status == 200)
