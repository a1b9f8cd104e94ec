"""Records the platforms that a workload's images lack."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import RecordPlatforms
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workloads.core.image_platforms import SCHEMA, lacking_image
from cloudless.core.model import Severity
from cloudless.core.nodes.platforms import PLATFORM_MISSING
from cloudless.core.replacing import replace


def record_platforms(t: Transition, command: RecordPlatforms) -> ApplyResult:
    """Records the platforms that the current generation lacks, and stops the listed replicas on them."""
    record = t.state.workloads.get((command.namespace, command.name))
    if record is None or not record.history or record.generation != command.generation:
        return t.accepted("unchanged")
    *earlier, before = record.history
    after = replace(before, missing_platforms=command.missing, platforms_checked=True)
    if after != before:
        t.note_workload(replace(record, history=(*earlier, after)))
    for platform in sorted(command.missing.keys() - before.missing_platforms.keys()):
        message = f"the image {command.missing[platform]} is not built for {platform}, so such nodes get no replica"
        t.emit_workload("workload.updated", record.metadata, message, Severity.INFO)
    for replica in t.state.replicas_of(command.namespace, command.name):
        if replica.id in command.stops and not replica.stopping and lacking_image(record.spec, replica):
            t.put_replica(replace(replica, stopping=True, stop_reason=PLATFORM_MISSING))
    return t.accepted("updated")


COMMANDS: Final = (CommandType(RecordPlatforms, record_platforms, since=SCHEMA),)
