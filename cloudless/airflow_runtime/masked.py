"""Nodes remove the values of secrets from a step's output, which viewers read. Later tasks need their XComs whole, so
XComs that may be affected have an exact copy in the workspace."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote, quote_plus, unquote

from . import xcoms

MASK = "[redacted]"
_VALUE_CHARS_MIN = 4  # nodes mask no shorter value
_PASSWORD_CHARS_MIN = 8  # shorter ones are mostly defaults such as `airflow`, which every path has
_OWN = re.compile(r"CLOUDLESS_\w+|AIRFLOW_HOME|HOME|PWD|(PYTHON)?PATH")
_IN_URI = re.compile(r"://([^\s:/@]*):([^\s/]+)@")
_ENVIRONMENT = dict(os.environ)  # before the task changes it


def protect(output: dict[str, Any], root: Path, run: int, environment: Mapping[str, str] = _ENVIRONMENT) -> None:
    """Also removes the passwords of connections from the output. A task cannot tell which variables are from secrets,
    so each of them counts. Raises OSError."""
    text, passwords = _text(output["xcom"]), sorted(set(_passwords(environment)), key=len, reverse=True)
    values = {value for name, value in environment.items() if not _OWN.fullmatch(name)}
    if any(form in text for value in (MASK, *passwords, *values) for form in _forms(value)):
        output["exact"] = xcoms.stored(output["xcom"], root, run)
        output["xcom"] = _without(output["xcom"], passwords)


def xcom_of(output: Mapping[str, Any], key: str, root: Path | None) -> Any:
    """As the task pushed it, or a reference to a large one. Raises KeyError, and XComGone."""
    found = output.get("xcom", {})
    if "exact" in output and (key not in found or MASK in _text(found[key])):
        return xcoms.value_of(output["exact"], root)[key]
    if MASK in _text(found[key]):
        what = f"the XCom {key} has {MASK}, which may stand for the value of a secret"
        sys.stderr.write(f"warning: {what}; only tasks with the workspace that succeed can pass such values on\n")
    return found[key]


def _text(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def _forms(value: str) -> Iterator[str]:
    """At least those that a node finds, as they are in JSON text."""
    for part in {value, value.strip(), *value.splitlines()}:
        if len(data := part.encode(errors="surrogateescape")) >= _VALUE_CHARS_MIN:
            encoded = [base64.b64encode(bytes(at) + data).decode() for at in range(3)]
            inner = [each[(0, 2, 3)[at] : (at + len(data)) * 4 // 3] for at, each in enumerate(encoded)]
            forms = (part, json.dumps(part)[1:-1], _text(part)[1:-1], quote(data), quote(data, ""), quote_plus(data))
            yield from (_text(each)[1:-1] for each in forms)
            yield from (data.hex(), data.hex().upper(), *inner, *(x.replace("+", "-").replace("/", "_") for x in inner))


def _passwords(environment: Mapping[str, str]) -> Iterator[str]:
    for text in (value for name, value in environment.items() if name.startswith("AIRFLOW_CONN_")):
        found = [(user, form) for user, each in _IN_URI.findall(text) for form in (each, unquote(each))]
        with contextlib.suppress(ValueError, AttributeError):
            found.append(((stated := json.loads(text)).get("login"), stated.get("password")))
        yield from (x for user, x in found if isinstance(x, str) and x != user and len(x) >= _PASSWORD_CHARS_MIN)


def _without(value: Any, passwords: list[str]) -> Any:
    if isinstance(value, dict):
        return {_without(key, passwords): _without(each, passwords) for key, each in value.items()}
    if isinstance(value, list):
        return [_without(each, passwords) for each in value]
    for each in passwords if isinstance(value, str) else ():
        value = value.replace(each, MASK)
    return value
