"""Encodes the request bodies of Loki's push API and of OTLP/HTTP."""

from collections.abc import Sequence

import msgspec

from cloudless.agent.logs.chunks import LogChunk, LogSource


def loki(chunks: Sequence[LogChunk], node: str) -> bytes:
    """Encodes chunks as JSON for Loki. Each container of a replica is a stream, because Loki refuses lines that are far
    behind their stream."""
    values: dict[LogSource, list[tuple[str, str]]] = {}
    for chunk in chunks:
        values.setdefault(chunk.source, []).extend((str(line.time_ns), _text(line.text)) for line in chunk.lines())
    streams = [
        {
            "stream": {
                "service_name": source.workload,
                "namespace": source.namespace,
                "workload": source.workload,
                "replica": source.replica_id,
                "container": source.container,
                "node": node,
            },
            "values": lines,
        }
        for source, lines in values.items()
    ]
    return msgspec.json.encode({"streams": streams})


def otlp(chunks: Sequence[LogChunk], node: str) -> bytes:
    """Encodes chunks as OTLP Protobuf, which every receiver must accept, with OpenTelemetry's semantic conventions."""
    from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest

    request, records = ExportLogsServiceRequest(), {}
    for chunk in chunks:
        if (source := chunk.source) not in records:
            logs = request.resource_logs.add()
            for key, value in (
                ("service.name", source.workload),
                ("service.namespace", source.namespace),
                ("service.instance.id", source.replica_id),
                ("container.name", source.container),
                ("host.name", node),
            ):
                logs.resource.attributes.add(key=key).value.string_value = value
            records[source] = logs.scope_logs.add().log_records
        for line in chunk.lines():
            records[source].add(time_unix_nano=line.time_ns).body.string_value = _text(line.text)
    return bytes(request.SerializeToString())


def otlp_rejection(body: bytes) -> str:
    """Returns what a successful response reports as rejected; empty if nothing."""
    from google.protobuf.message import DecodeError
    from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceResponse

    try:
        partial = ExportLogsServiceResponse.FromString(body).partial_success
    except DecodeError:
        return ""
    return f"{partial.rejected_log_records} lines: {partial.error_message}" if partial.rejected_log_records else ""


def _text(line: bytes) -> str:
    return line.removesuffix(b"\r").decode(errors="replace")
