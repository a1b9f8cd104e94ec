"""Finds the versions of a batch's secrets and of its image, which decide its results although their names stay.

A key covers only the versions that differ from the first ones seen, which a file beside the journal records. Results
of earlier releases thus keep their keys, and a registry that does not answer changes none.
"""

from __future__ import annotations

import contextlib
import secrets
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.api import rpc
from cloudless.api.call import Call
from cloudless.api.v1 import control_pb2, secret_pb2
from cloudless.batch import definition, state
from cloudless.batch.model import MapOptions
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied
from cloudless.host.files import write_atomic

_PRIVATE_S: Final = 10.0
_POLL_S: Final = 0.2


def changed(send: Callable[[Call], Any], namespace: str, options: MapOptions, journal: Path | None) -> list[str]:
    """Returns the parts for the batch's key, which are none until a secret or the image has changed. `journal` is the
    directory of the batch's journal, if it has one. Raises CloudlessError and OSError."""
    if not (options.secrets or options.image):
        return []
    path, seen = (journal or state.directory_of("")) / "revisions", dict[str, tuple[str, str]]()  # first and latest
    with contextlib.suppress(FileNotFoundError):
        seen = msgspec.json.decode(path.read_bytes(), type=dict[str, tuple[str, str]])
    before, names = dict(seen), []
    for name, version in _versions(send, namespace, options):
        names.append(name)
        if version:
            seen[name] = seen[name][0] if name in seen else version, version
    if seen != before:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomic(path, msgspec.json.encode(seen), durable=True)
    return [f"{name} {seen[name][1]}" for name in names if name in seen and seen[name][0] != seen[name][1]]


def _versions(send: Callable[[Call], Any], namespace: str, options: MapOptions) -> Iterator[tuple[str, str]]:
    """Yields the name and version of each, which is empty if it is unknown. The batch itself reports the cause."""
    for name in sorted(options.secrets):
        version = ""
        with contextlib.suppress(InvalidArgument, NotFound):
            secret = send(rpc.GetSecret.call(secret_pb2.GetSecretRequest(namespace=namespace, name=name))).secret
            version = f"{secret.created_at_ms}/{secret.version}"  # a new secret of the name starts at 1 again
        yield f"secret {name}", version
    if options.image:
        version = ""
        with contextlib.suppress(InvalidArgument, PermissionDenied):
            version = _digest(send, namespace, options)
            if options.pull_secrets and not version:
                version = _private_digest(send, namespace, options)
        yield f"image {options.image}", version


def _digest(send: Callable[[Call], Any], namespace: str, options: MapOptions) -> str:
    request = definition.request_of(namespace, "map", definition.command_of(["true"], options), options)
    request.dry_run = request.resolve_images = True
    return str(send(rpc.PutWorkflow.call(request)).images.get(options.image, ""))


def _private_digest(send: Callable[[Call], Any], namespace: str, options: MapOptions) -> str:
    """A node may log in to a registry only while it has a replica with the pull secrets, so this gives it one."""
    name, deadline_s = f"map-image-{secrets.token_hex(4)}", time.monotonic() + _PRIVATE_S
    send(rpc.CreateWorkload.call(definition.probe_of(namespace, name, options)))
    try:
        while not (digest := _digest(send, namespace, options)) and time.monotonic() < deadline_s:
            time.sleep(_POLL_S)
        return digest
    finally:
        with contextlib.suppress(NotFound):
            send(rpc.DeleteWorkload.call(control_pb2.DeleteWorkloadRequest(namespace=namespace, name=name)))
