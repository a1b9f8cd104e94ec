"""Defines how a command is declared to the state machine. `fsm.registry` collects the declarations."""

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition


@dataclass(frozen=True, slots=True)
class CommandType[C: Command]:
    """Declares a command for the field of `RaftEntry.command` in log.proto whose message has the same name as `cls`."""

    cls: type[C]
    apply: Callable[[Transition, C], ApplyResult]  # deterministic; rejects a command by raising a CloudlessError
    _: KW_ONLY
    since: int  # the log schema that introduced the command
    needs: Callable[[C], int] | None = None  # the schema that a command needs, if its declared fields do not show it
    remembered: bool = True  # False: a retry is harmless, so the result is not kept in the deduplication cache
