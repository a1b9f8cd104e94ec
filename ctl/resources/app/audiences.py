"""Says who can reach an app."""

from __future__ import annotations

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.errors import FailedPrecondition

_SHOWN_MAX = 50


def audience_lines(app: App, namespace: str, name: str) -> list[str]:
    try:
        found = rpc.ListExposures(app.client, pb.ListExposuresRequest(namespace=namespace, app=name)).exposures
    except FailedPrecondition:  # a coordinator of an earlier release
        return []
    places = ((each, each.address if each.type == "route" else f"{each.address} ({each.target})") for each in found)
    lines = list(dict.fromkeys(safe(f"{place} is open to {each.open_to}") for each, place in places))
    more = [f"... and {len(lines) - _SHOWN_MAX} more; `cloudlessctl exposure` lists them"]
    return lines[:_SHOWN_MAX] + more * (len(lines) > _SHOWN_MAX)
