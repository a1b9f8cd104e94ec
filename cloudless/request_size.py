"""Checks the size limit of an API request where gRPC would reject it with a raw error or not check it at all."""

from __future__ import annotations

from typing import Any, Final

from cloudless.errors import ResourceExhausted

MAX_MESSAGE_BYTES = 4 * 2**20  # the largest request that a coordinator accepts
# Per workload. A node receives all its assignments in one message, and ten generations are kept in memory.
WORKLOAD_BYTES_MAX: Final = 256 * 2**10


def check_request_size(request: Any) -> None:
    """Raises ResourceExhausted (TooLarge) for a protobuf message above the request limit. The error names the largest
    workload in it, if that is the cause."""
    size_bytes = request.ByteSize()
    if size_bytes <= MAX_MESSAGE_BYTES:
        return
    limit = f"{MAX_MESSAGE_BYTES // 2**20} MiB"
    largest = max(_workloads(request), key=lambda workload: workload.ByteSize(), default=None)
    if largest is not None and largest.ByteSize() > WORKLOAD_BYTES_MAX:
        raise ResourceExhausted(
            f"workload {largest.metadata.name[:63]!r} has {largest.ByteSize()} bytes;"
            f" the limit is {WORKLOAD_BYTES_MAX // 2**10} KiB for a workload and {limit} for a request",
            reason="TooLarge",
            remedy="move large values into the image or a volume",
        )
    raise ResourceExhausted(
        f"the request has {size_bytes} bytes; the limit is {limit}",
        reason="TooLarge",
        remedy="make it smaller, or split it into several requests",
    )


def _workloads(request: Any) -> list[Any]:
    """Returns the workloads in a request: its list, the request itself if it has a spec, or []."""
    fields = request.DESCRIPTOR.fields_by_name
    if "workloads" in fields and fields["workloads"].message_type is not None:
        return list(request.workloads)
    spec = fields["spec"].message_type if "spec" in fields else None
    return [request] if spec is not None and spec.name == "WorkloadSpec" else []
