"""Sends the requests to webhooks and heartbeat monitors. Signatures follow https://www.standardwebhooks.com."""

import asyncio
import base64
import hashlib
import hmac
import importlib
import json
from collections.abc import Mapping
from datetime import UTC, datetime

from cloudless import __version__
from cloudless.coordinator.notifications.channels.failures import cause_of_error, cause_of_status, not_delivered
from cloudless.coordinator.notifications.channels.target import SECRET_PREFIX, Target
from cloudless.coordinator.notifications.core.channel import Message


async def post(target: Target, message: Message, *, now_ms: int) -> None:
    """Posts the message as JSON with a Standard Webhooks signature."""
    payload = {
        "type": message.type,
        "timestamp": datetime.fromtimestamp(now_ms // 1000, UTC).isoformat(),
        "severity": message.severity,
        "title": message.title,
        "body": message.body,
        "link": message.link,
        "data": message.data,
    }
    body = json.dumps(payload).encode()
    message_id, timestamp = "msg_" + hashlib.sha256(message.id.encode()).hexdigest()[:32], str(now_ms // 1000)
    key = base64.b64decode(target.signing_secret.removeprefix(SECRET_PREFIX))
    signature = hmac.digest(key, f"{message_id}.{timestamp}.".encode() + body, "sha256")
    headers = {
        "content-type": "application/json",
        "webhook-id": message_id,
        "webhook-timestamp": timestamp,
        "webhook-signature": "v1," + base64.b64encode(signature).decode(),
    }
    await _request("POST", target.url, headers, body)


async def ping(target: Target) -> None:
    """Sends a GET request to the heartbeat monitor's URL."""
    await _request("GET", target.url, {}, None)


async def _request(method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> None:
    """Sends a request, and raises NotDelivered unless its status is 2xx. A redirect is a failure: it usually leads to a
    login page, whose status 200 would look like a delivery."""
    # Few coordinators need it otherwise, and its import would stall the event loop.
    aiohttp = await asyncio.to_thread(importlib.import_module, "aiohttp")
    agent = {"user-agent": f"cloudless/{__version__}"}
    try:
        async with (
            aiohttp.ClientSession(headers=agent, trust_env=True) as session,
            session.request(method, url, headers=headers, data=body, allow_redirects=False) as response,
        ):
            status = response.status
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise not_delivered(cause_of_error(error)) from None
    if not 200 <= status < 300:
        raise not_delivered(cause_of_status(status))
