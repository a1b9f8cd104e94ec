"""Reads everything that a token may read from a fabric, through every RPC that changes nothing."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf import descriptor_pool, text_format
from google.protobuf.message_factory import GetMessageClass

from cloudless.coordinator.rpc.method import WRITE
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.dev.fabric import LocalFabric
from cloudless.identity.channel import open_sync_channel
from cloudless.identity.credentials import Credentials
from cloudless.identity.spiffe import parse

_WATCH_S = 3  # a watch begins with the present state, and then stays open


def all_that_is_readable(fabric: LocalFabric, token: str, namespace: str = "default") -> dict[str, str]:
    """The answers as text, by RPC. Each Get and Watch is also called with each name or id that a List has returned."""
    bundle, domain = fabric.ctl("auth", "bundle").stdout.encode(), "cloudless.local"
    credentials = Credentials(domain, parse(f"spiffe://{domain}/user/viewer"), b"", b"", bundle)
    paths = [path for path, each in METHODS.items() if path.startswith("/cloudless.") and each.consistency is not WRITE]
    rpcs = {path: descriptor_pool.Default().FindMethodByName(path[1:].replace("/", ".")) for path in paths}

    with open_sync_channel(fabric.address(), credentials) as channel, ThreadPoolExecutor(32) as pool:

        def call(path: str, fields: dict[str, Any]) -> list[Any]:
            rpc, answers = rpcs[path], []
            request = GetMessageClass(rpc.input_type)()
            _fill(request, {"namespace": namespace, **fields} | ({"from_index": 1} if "Events" in path else {}))
            stream = channel.unary_stream(path, response_deserializer=GetMessageClass(rpc.output_type).FromString)
            metadata = (("authorization", f"Bearer {token}"),)
            timeout_s = _WATCH_S if rpc.server_streaming else 60
            with contextlib.suppress(grpc.RpcError):  # denied, not found, or the end of the watch
                for each in stream(request.SerializeToString(), metadata=metadata, timeout=timeout_s):
                    answers.append(each)
            return answers

        found = dict(zip(paths, pool.map(lambda path: call(path, {}), paths), strict=True))
        single = [
            (path, fields)
            for path in paths
            if not found[path] and rpcs[path].name.startswith(("Get", "List", "Watch", "Explain"))
            for other in paths
            if rpcs[other].containing_service is rpcs[path].containing_service and rpcs[other].name.startswith("List")
            for answer in found[other]
            for fields in _identities(answer)
        ]
        for (path, _), answers in zip(single, pool.map(lambda each: call(*each), single), strict=True):
            found[path] += answers
    return {rpcs[path].name: "".join(map(text_format.MessageToString, found[path])) for path in paths}


def _fill(message: Any, values: dict[str, Any]) -> None:
    for name, field in message.DESCRIPTOR.fields_by_name.items():
        if name == "options" and field.message_type is not None:
            _fill(message.options, values)
        elif name in values:
            with contextlib.suppress(TypeError, AttributeError):  # a field of that name, for something else
                setattr(message, name, values[name])


def _identities(answer: Any) -> Iterator[dict[str, Any]]:
    for field, items in answer.ListFields():
        for item in items if field.is_repeated and field.message_type is not None else ():
            if name := getattr(getattr(item, "metadata", item), "name", None) or getattr(item, "id", None):
                yield dict.fromkeys(("name", "id", "run", "workload"), name)
