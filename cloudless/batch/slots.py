"""Estimates how many items of a batch the fabric runs at a time."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from typing import Any

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.batch.core import batches
from cloudless.batch.model import MapOptions
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument, PermissionDenied


def local(options: MapOptions) -> int:
    """Returns the slots that GNU parallel would have on this machine."""
    return options.jobs or os.cpu_count() or 1


def of_pool(call: Callable[[Any, Any], Any], options: MapOptions) -> int:
    """Returns the total slots of the ready nodes that the selector admits, or `local` if there are none. `call` takes
    an RPC and its request."""
    each = BatchCommand(cpu_millis=options.cpu_millis, memory_bytes=options.memory_bytes, slots=options.jobs)
    request, count = control_pb2.ListNodesRequest(), 0
    request.options.page_size = 1000
    request.options.label_selector = ",".join(map("=".join, options.node_selector.items()))
    with contextlib.suppress(PermissionDenied, InvalidArgument):
        while True:
            response = call(rpc.ListNodes, request)
            nodes = (view.node for view in response.nodes if view.node.state == types_pb2.NODE_STATE_READY)
            for lent in (node.device.capacity for node in nodes if not node.cordoned):
                count += batches.slots_of(each, cpu_millis=lent.cpu_millis, memory_bytes=lent.memory_bytes)
            if not response.next_page_token:
                break
            request.options.page_token = response.next_page_token
    return count or local(options)
