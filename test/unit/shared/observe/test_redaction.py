"""Secret values are removed from text in the forms that programs quote them in, and from every log field."""

from __future__ import annotations

import base64
import io
import json
import logging
import subprocess
import sys
from urllib.parse import quote_from_bytes

import pytest
import structlog
from google.protobuf import text_encoding

from cloudless.config import LogConfig
from cloudless.observe import log as logging_setup
from cloudless.observe.redaction import REDACTED, TEXT_LENGTH_MAX, SecretValues, known, redact

# Upper-case letters and digits mark what must not survive: the text around them has none.
VALUES = {
    "plain": b"QZJX7KWV9",
    "short": b"QZJ7",
    "zero byte": b"QZJ\0X7K\0WV9",
    "lines": b"QZJ\nX7K\r\nWV9\n",
    "invalid utf-8": b"QZJ\xffX7K\xc3WV9",
    "quotes": b"QZ\"JX'7K\\WV 9",
    "escape-like": b"QZJ\\nX7K%41WV9",
    "not ascii": "QZ\u0436JX\U0001f5117K\u00e9WV9".encode(),
}
FORMS = {
    "as it is": lambda value: value.decode(errors="surrogateescape"),
    "as a probe shows it": lambda value: value.decode(errors="replace").strip().replace("\n", " "),
    "repr of bytes": repr,
    "repr of text": lambda value: repr(value.decode(errors="surrogateescape")),
    "ascii": lambda value: ascii(value.decode(errors="replace")),
    "json": lambda value: json.dumps(value.decode(errors="surrogateescape")),
    "json twice": lambda value: json.dumps(json.dumps(value.decode(errors="replace"))),
    "repr in json": lambda value: json.dumps(repr(value)),
    "protobuf": lambda value: text_encoding.CEscape(value, as_utf8=False),
    "url": quote_from_bytes,
    "base64": lambda value: base64.b64encode(value).decode(),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("value", VALUES)
def test_a_quoted_value_is_removed(value, form):
    secrets = [SecretValues([VALUES[value]], replica="r1")]
    cleaned = redact(f"cannot use <{FORMS[form](VALUES[value])}>: invalid", secrets)
    assert cleaned.startswith("cannot use <")
    assert cleaned.endswith(">: invalid")
    assert REDACTED in cleaned
    assert not set(cleaned) & set("QZJX7KWV9"), cleaned


def test_a_truncated_or_split_value_is_removed():
    secrets = [SecretValues([b"0123456789abcdefghij\0tail\nlast"], replica="r1")]
    assert redact("got 0123456... and ...efghij", secrets) == f"got {REDACTED}... and ...{REDACTED}"
    assert redact("unknown command: tail", secrets) == f"unknown command: {REDACTED}"


@pytest.mark.parametrize("start", range(7))
def test_a_fragment_is_found_at_any_offset_in_a_varied_text(start):
    secrets = [SecretValues([b"ABCDEFGHIJKL"], replica="r1")]
    numbers = " ".join(map(str, range(200)))
    assert redact(f"{numbers} {'ABCDEFGHIJKL'[start : start + 6]}", secrets) == f"{numbers} {REDACTED}"


def test_other_text_and_very_short_values_are_left_alone():
    secrets = [SecretValues([b"1", b"", b"QZJX7KWV9"], replica="r1")]
    text = "exit code 1: 100% of C:\\new \\ud800 \\U0011ffff \udcff"
    assert redact(text, secrets) == text


def test_a_long_text_is_cut_and_redacted():
    cleaned = redact("x" * 10**7 + "QZJX7KWV9", [SecretValues([b"QZJX7KWV9"], replica="r1")])
    assert cleaned.endswith(REDACTED)
    assert len(cleaned) < TEXT_LENGTH_MAX + 20


def test_a_workload_cannot_test_guesses_against_secrets_of_others():
    held = [
        SecretValues([b"of-another-replica"], replica="r2"),
        SecretValues([b"of-another-namespace"], namespace="other"),
        SecretValues([b"password-of-the-node"]),
    ]
    secrets = known(replica="r1", namespace="mine")
    guesses = "of-another-replica of-another-namespace password-of-the"
    assert redact(guesses, secrets) == guesses
    assert redact("password-of-the-node", secrets) == REDACTED
    assert set(held) <= set(known())


def test_values_are_forgotten_with_their_holder():
    held = SecretValues([b"QZJX7KWV9"], replica="r1")
    assert redact("QZJX7KWV9", known()) == REDACTED
    del held
    assert redact("QZJX7KWV9", known()) == "QZJX7KWV9"


@pytest.mark.parametrize("format", ["json", "text"])
def test_the_log_has_no_value_in_any_field_but_keeps_names(format, monkeypatch):
    monkeypatch.setattr(sys, "excepthook", sys.excepthook)
    monkeypatch.setattr(logging.lastResort, "formatter", None)
    held = SecretValues([b"QZJX7KWV9", b"postgres"], replica="postgres-1")
    out, before = io.StringIO(), structlog.get_config()
    logging_setup.configure(LogConfig(format=format), "agent", stream=out)
    try:
        error = ValueError("QZJX7KWV9")
        fields = {"cause": "QZJX7KWV9", "error": error, "raw": b"QZJX7KWV9", "deep": [[[[[["QZJX7KWV9"]]]]]]}
        structlog.get_logger().error("broke", replica=held.replica, exc_info=error, **fields)
    finally:
        structlog.configure(**before)
    assert "QZJX" not in out.getvalue()
    assert out.getvalue().count(REDACTED) == 5
    assert "postgres-1" in out.getvalue()


def test_neither_a_lost_task_nor_a_crash_prints_a_value():
    program = """
import asyncio, os
from cloudless.config import LogConfig
from cloudless.observe import log, redaction
log.configure(LogConfig(), "agent")
held = redaction.SecretValues([os.environb[b"VALUE"]], replica="r1")
async def fail():
    raise KeyError(os.environ["VALUE"])
async def main():
    asyncio.ensure_future(fail())
    await asyncio.sleep(0)
    await fail()
asyncio.run(main())
"""
    done = subprocess.run(
        [sys.executable, "-c", program], env={"VALUE": "QZJX7KWV9"}, capture_output=True, text=True, check=False
    )
    assert "never retrieved" in done.stderr
    assert done.stderr.count(f"KeyError: '{REDACTED}'") == 2
    assert "QZJX" not in done.stderr
