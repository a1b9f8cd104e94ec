"""Names the published ports that a new node will open too, before it joins."""

from __future__ import annotations

import sys
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.terminal import questions
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.wording import listed

_REMEDY: Final = "to prevent that, replace `ports` with `expose` and a domain, or give the service a nodeSelector"


def warn(app: App, device: str) -> bool:
    """Returns whether there are such ports."""
    try:
        exposures = rpc.ListExposures(app.client, pb.ListExposuresRequest(all_namespaces=True)).exposures
    except CloudlessError as error:
        if error.retryable:
            raise
        return False  # a coordinator of an earlier release
    found = [each for each in exposures if each.type == "port" and each.audience_kind == "anyone"]
    if found:
        ports = listed([table.safe(f"{each.address} ({each.namespace}/{each.name})") for each in found])
        app.note(
            f"warning: a published port opens on every node that runs containers, also a cordoned one. "
            f"Anyone who reaches {device} can then use {ports}\nhint: {_REMEDY}"
        )
    return bool(found)


def confirm(app: App, host: str, *, is_public: bool) -> None:
    """Asks a user at a terminal before the ports open beyond the LAN. Raises FailedPrecondition."""
    if warn(app, host) and is_public and sys.stdin.isatty() and not questions.agrees(app, "Type yes to go on."):
        raise FailedPrecondition(f"{host} was not added", reason="NotConfirmed", remedy=_REMEDY)
