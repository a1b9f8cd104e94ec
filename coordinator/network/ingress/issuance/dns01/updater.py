"""Runs as a program that reads a `Change` as JSON from its input and applies it. On a failure it prints the cause.

It is a process because the providers' code sets no timeouts and logs credentials, and a deposed leader must stop it.
"""

import contextlib
import importlib
import json
import re
import signal
import sys
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote, quote_plus

from cloudless.coordinator.network.ingress.issuance.dns01.change import Change

TIMEOUT_S: Final = 180
_PUBLIC: Final = ("provider", "zone", "ttl", "tsig_algorithm", "tsig_key")


def apply(change: Change) -> str:
    """Tries the change in each zone. Returns "" once one accepts it, or else the cause of the failure in the likeliest
    zone."""
    name = "rfc2136" if change.options.get("provider") == "rfc2136" else "lexicon_providers"
    causes = []
    for zone in change.zones:
        try:
            importlib.import_module(f"{__package__}.{name}").apply(change, zone)
        except Exception as error:  # providers raise plain exceptions
            causes.append(str(error) if type(error) is ValueError else f"{type(error).__name__}: {error}")
        else:
            return ""
    return redacted(causes[0], change.options) if causes else "the name is in no zone"


def redacted(text: str, options: Mapping[str, str]) -> str:
    """Returns the text without credentials, because tenants read it in the status of their ingresses. URLs and long
    words are hidden too: they may hold something derived from a credential, such as a session."""
    values = [value for name, value in options.items() if name not in _PUBLIC]
    forms = {form for value in values for form in (value, quote(value), quote_plus(value), repr(value)[1:-1]) if form}
    text = re.sub(r"(?:\w+://|(?<=url: ))\S+", "[URL]", text)
    for form in sorted(forms, key=len, reverse=True):
        text = text.replace(form, "[hidden]")
    return re.sub(r"[A-Za-z0-9+/=_-]{32,}", "[hidden]", text)


def main() -> int:
    signal.alarm(TIMEOUT_S)  # also if the coordinator is killed
    with contextlib.redirect_stdout(sys.stderr):
        cause = apply(Change(**json.load(sys.stdin)))
    sys.stdout.write(cause[:1000])
    return 1 if cause else 0


if __name__ == "__main__":
    sys.exit(main())
