"""Preserves XComs exactly, although nodes mask and sort a step's output. Nodes remove the values of secrets from a
step's output, which viewers read, and sort the keys of its objects. Later tasks need their XComs as they were pushed,
so the output has the order of the keys, and XComs that may be masked have an exact copy in the workspace."""

from __future__ import annotations

import base64
import json
import os
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote, quote_plus

from . import key_order, xcoms

MASK = "[redacted]"
_ORDER_LOST = "lost"
_VALUE_CHARS_MIN = 4  # nodes mask no shorter value
_OWN = re.compile(r"CLOUDLESS_\w+|AIRFLOW_HOME|HOME|PWD|(PYTHON)?PATH")
_ENVIRONMENT = dict(os.environ)  # before the task changes it


def protect(
    output: dict[str, Any],
    root: Path | None,
    run: int,
    hide: Callable[[str], str],
    environment: Mapping[str, str] = _ENVIRONMENT,
) -> None:
    """Adds the order of the XComs' keys to `output`, and stores an exact copy of XComs that a node may mask. `hide` is
    Airflow's masker, which also knows the passwords within connections and variables. A task cannot tell which of its
    environment's variables are from secrets, so each of them counts. `root` None: the task has no workspace. Raises
    OSError."""
    order = key_order.recorded(dict(sorted(json.loads(_text(output["xcom"])).items())))
    if order:
        output["order"] = order if len(order) <= key_order.BYTES_MAX else _ORDER_LOST
    if root is None:
        return
    shown = _hidden(output["xcom"], hide)
    text, values = _text(shown), {value for name, value in environment.items() if not _OWN.fullmatch(name)}
    if len(order) > key_order.BYTES_MAX or any(form in text for value in (MASK, *values) for form in _forms(value)):
        output["exact"], output["xcom"] = xcoms.stored(output["xcom"], root, run), shown


def xcom_of(output: Mapping[str, Any], key: str, root: Path | None) -> Any:
    """Returns an XCom as the task pushed it, or a reference to a large one. Raises KeyError, and XComGone."""
    found = output.get("xcom", {})
    if "exact" in output:
        try:
            return xcoms.value_of(output["exact"], root)[key]
        except xcoms.XComGone:
            if MASK in _text(found):
                raise
    if MASK in _text(found[key]):
        _warn(f"the XCom {key} has {MASK}, which may stand for the value of a secret")
    if "order" in output:
        try:
            return key_order.restored(found, output["order"])[key]
        except ValueError:
            _warn(f"the keys in the XCom {key} are sorted, and may have had another order")
    return found[key]


def _warn(what: str) -> None:
    sys.stderr.write(f"warning: {what}; only tasks with the workspace that succeed can pass such values on\n")


def _text(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)


def _forms(value: str) -> Iterator[str]:
    """Yields the encodings of a value that a node would mask, and possibly more, as they are in JSON text."""
    for part in {value, value.strip(), *value.splitlines()}:
        if len(data := part.encode(errors="surrogateescape")) >= _VALUE_CHARS_MIN:
            encoded = [base64.b64encode(bytes(at) + data).decode() for at in range(3)]
            inner = [text[(0, 2, 3)[at] : (at + len(data)) * 4 // 3] for at, text in enumerate(encoded)]
            forms = (part, json.dumps(part)[1:-1], _text(part)[1:-1], quote(data), quote(data, ""), quote_plus(data))
            yield from (_text(form)[1:-1] for form in forms)
            yield from (
                data.hex(),
                data.hex().upper(),
                *inner,
                *(text.replace("+", "-").replace("/", "_") for text in inner),
            )


def _hidden(value: object, hide: Callable[[str], str]) -> object:
    """Returns the JSON value with `hide` applied to all its texts and keys."""
    if isinstance(value, dict):
        return {_hidden(key, hide): _hidden(item, hide) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_hidden(item, hide) for item in value]
    return hide(value) if isinstance(value, str) else value
