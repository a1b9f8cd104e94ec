"""Adds a private device and returns its configuration, as `cloudlessctl access add` does. Its private key is not
kept."""

import asyncio
import json
from typing import Annotated

import msgspec
from aiohttp import web

from cloudless.console.account import ask
from cloudless.console.exchange import Exchange, Form, answer, read_form
from cloudless.console.joining import qr_code
from cloudless.resources.access import configuration, keys
from cloudless.transcoding.messages import to_json


class NewDevice(Form, frozen=True):
    name: str = ""
    public_key: str = ""
    namespaces: tuple[str, ...] = ()
    apps: tuple[str, ...] = ()
    owner: str = ""
    replace: bool = False
    ttl_ms: Annotated[int, msgspec.Meta(ge=0, lt=2**53)] = 0
    gateway: str = ""
    endpoint: str = ""


async def add_device(exchange: Exchange) -> web.Response:
    """Adds a device, generating a key unless one is given; answers with its configuration and QR code."""
    form = await read_form(exchange.request, NewDevice)
    configuration.check_endpoint(form.endpoint)
    if form.apps or form.owner or form.replace:
        configuration.check_knows_apps(await ask(exchange.api, "ListAccessDevices"))
    private_key = "" if form.public_key else keys.generate()
    added = await ask(
        exchange.api,
        "AddAccessDevice",
        name=form.name,
        public_key=form.public_key or keys.public_of(private_key),
        namespaces=form.namespaces,
        apps=form.apps,
        owner=form.owner,
        replace=form.replace,
        ttl_ms=form.ttl_ms,
        gateway=form.gateway,
    )
    endpoint = configuration.endpoint_of(added, form.endpoint)
    text = configuration.render(added, private_key=private_key, endpoint=endpoint)
    return answer(
        {
            "configuration": text,
            "qrCode": await asyncio.to_thread(qr_code, text) if private_key else "",
            "warning": "; ".join(filter(None, (configuration.warning(endpoint), added.warning))),
            "device": json.loads(to_json(added.device)),
        }
    )
