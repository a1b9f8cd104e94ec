"""Stores the end of each attempt's logs on the coordinators, so that it outlives the node and needs no bucket."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.disk_table import PutRow
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workflows.core.records import SCHEMA
from cloudless.coordinator.workflows.runs.tables import STEP_LOGS
from cloudless.core.quick import quick_frozen


@quick_frozen
class StepLog:
    container: str = ""
    tail: bytes = b""
    omitted_bytes: int = 0
    url: str = ""


@quick_frozen
class RecordStepLogs(Command):
    run: int = 0
    token: int = 0
    attempt: int = 0
    node_id: str = ""
    replica_id: str = ""
    logs: tuple[StepLog, ...] = ()


def record_step_logs(t: Transition, command: RecordStepLogs) -> ApplyResult:
    """Adds a row with the log tail of each of the attempt's containers to the on-disk table."""
    attempt, source = (command.run, command.token, command.attempt), (command.node_id, command.replica_id)
    for position, log in enumerate(command.logs):
        t.rows.append(
            PutRow(STEP_LOGS, (*attempt, position, log.container, log.tail, log.omitted_bytes, log.url, *source))
        )
    return t.accepted("created")


COMMANDS: Final = (CommandType(RecordStepLogs, record_step_logs, since=SCHEMA),)
