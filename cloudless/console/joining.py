"""Builds the command that joins a machine to the fabric, as `cloudlessctl join` prints it."""

import asyncio
import json
from typing import Annotated

import msgspec
from aiohttp import web

from cloudless.console.account import ask
from cloudless.console.exchange import Exchange, Form, answer, read_form
from cloudless.core.nodes.node_ports import opens_node_ports
from cloudless.core.rules.validation import validate_name
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.identity.join_line import LINUX, lines_for
from cloudless.release.join_limits import WITHOUT_PORTS, check_reachable, limits_of, ports_warning
from cloudless.transcoding.messages import to_json


class Join(Form, frozen=True):
    node: str = ""
    region: str = ""
    zone: str = ""
    labels: dict[str, str] = {}
    ttl_ms: Annotated[int, msgspec.Meta(gt=0, lt=2**53)] = 15 * 60_000
    archive: Annotated[str, msgspec.Meta(max_length=1000)] = ""


async def join(exchange: Exchange) -> web.Response:
    """Creates a single-use join token, and answers with the join command and its QR code."""
    form = await read_form(exchange.request, Join)
    for violation in validate_name(form.node, "node") if form.node else ():
        raise InvalidArgument(violation.message, remedy=violation.remedy)
    place = {"region": form.region, "zone": form.zone, "labels": form.labels}
    made = await ask(
        exchange.api, "CreateToken", node_pattern=form.node or "*", ttl_ms=form.ttl_ms, max_uses=1, **place
    )
    if not form.archive and not made.download.path:
        await ask(exchange.api, "RevokeToken", id=made.token.id)
        check_reachable((await ask(exchange.api, "ListCoordinators")).api_addresses)
        raise FailedPrecondition(
            "the fabric has no release that a new device could install",
            reason="ReleaseMissing",
            remedy="run `cloudlessctl join` once: it builds and uploads one",
        )
    limits = [] if form.archive else limits_of(made.download)
    if opens_node_ports(form.labels):
        exposures = (await ask(exchange.api, "ListExposures", all_namespaces=True)).exposures
        if warning := ports_warning(exposures, "the device"):
            limits.append(f"{warning} To keep them closed there, give it the label {WITHOUT_PORTS}.")
    host_lines = lines_for(made, node=form.node, archive=form.archive)
    line = host_lines.pop(LINUX)
    picture = await asyncio.to_thread(qr_code, line)
    token = json.loads(to_json(made.token))
    return answer({"command": line, "hostCommands": host_lines, "qrCode": picture, "limits": limits, "token": token})


def qr_code(text: str) -> str:
    """Returns a QR code of the text as an SVG data URI; empty if the text is too long for one."""
    import segno

    try:
        return segno.make_qr(text, error="l", boost_error=False).svg_data_uri(scale=4, light="#fff")
    except segno.DataOverflowError:
        return ""
