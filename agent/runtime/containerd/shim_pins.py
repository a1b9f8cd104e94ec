"""Keeps a container's shim, and therefore its exit status, across a restart of containerd.

At start, containerd 1.7 and 2.x delete each shim that has no processes, unless a sandbox record has the shim's id
(`loadShim` in containerd's core/runtime/v2/shim_load.go). A container that exited while containerd was down would lose
its exit status, so each container gets such a record. containerd 1.6 has no sandbox store and keeps these shims.
"""

import contextlib

import structlog

from cloudless.agent.runtime.containerd.api import sandbox_store_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.errors import AlreadyExists, Internal, InvalidArgument, NotFound

log = structlog.get_logger(__name__)

_NO_STORE = "unknown service"  # gRPC's text for UNIMPLEMENTED


async def pin(client: Client, container_id: str, *, runtime: str) -> None:
    """Creates the sandbox record that keeps the container's shim. Idempotent. A daemon that refuses the record does not
    fail the start. Raises Unavailable."""
    # containerd dereferences `runtime` without checking that it is set.
    record = sandbox_store_pb2.Sandbox(sandbox_id=container_id, runtime=sandbox_store_pb2.Sandbox.Runtime(name=runtime))
    try:
        await client.call(client.sandbox_store.Create, sandbox_store_pb2.StoreCreateRequest(sandbox=record))
    except AlreadyExists:  # an earlier attempt created the record
        return
    except (Internal, InvalidArgument) as error:
        if _NO_STORE not in error.message:
            log.warning("container.shim_not_pinned", container=container_id, cause=error.message)


async def unpin(client: Client, container_id: str) -> None:
    """Deletes the sandbox record that `pin` created. Idempotent. Raises Unavailable."""
    # Internal: containerd 1.6 has no store, and 1.7 has no status for a missing record.
    with contextlib.suppress(NotFound, Internal):
        await client.call(client.sandbox_store.Delete, sandbox_store_pb2.StoreDeleteRequest(sandbox_id=container_id))
