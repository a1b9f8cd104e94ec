"""Describes who can reach an app."""

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe

_SHOWN_MAX = 50


def ways_in(app: App, namespace: str, name: str) -> list[pb.Exposure]:
    """Returns the app's exposures, such as routes and ports."""
    return list(rpc.ListExposures(app.client, pb.ListExposuresRequest(namespace=namespace, app=name)).exposures)


def _line(way: pb.Exposure, *, with_outage: bool) -> str:
    """Returns a line that states an address, who can reach it and, optionally, its outage."""
    place = way.address if way.type == "route" else f"{way.address} ({way.target})"
    outage = f", but gets no answer: {way.outage}" if way.outage and with_outage else ""
    return safe(f"{place} is open to {way.open_to}{outage}")


def audience_lines(app: App, namespace: str, name: str, *, with_outages: bool = False) -> list[str]:
    """Returns one line for each distinct way into the app, up to a limit, and then a count of the rest."""
    lines = list(dict.fromkeys(_line(way, with_outage=with_outages) for way in ways_in(app, namespace, name)))
    more = [f"... and {len(lines) - _SHOWN_MAX} more; `cloudlessctl exposure` lists them"]
    return lines[:_SHOWN_MAX] + more if len(lines) > _SHOWN_MAX else lines
