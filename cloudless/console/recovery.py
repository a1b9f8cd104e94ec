"""Generates a new recovery key. The page registers it once the user has stored it."""

import json

from aiohttp import web

from cloudless.api.v1 import recovery_copy_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.console.account import admit
from cloudless.console.exchange import Exchange, answer
from cloudless.transcoding.messages import to_json


async def new_key(exchange: Exchange) -> web.Response:
    """Answers with a new recovery key and its sealing key without storing it, if the user may set one."""
    # That RPC needs a client certificate, which only `cloudlessctl console` has. So no coordinator sees the key.
    await admit(exchange.api, "PutRecoveryKey")
    key = RecoveryKey.generate()
    return answer({"text": key.text, "key": json.loads(to_json(to_proto(key.sealing, recovery_copy_pb2.SealingKey)))})
