"""Runs the handlers of several writes on a copy of the state, and commits their commands as one `Batch`.

The handlers validate and admit each write as they would alone, and see the effects of the earlier ones. The planner
sees them as one change.
"""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Mapping
from functools import cache
from typing import Any, Final, cast

from google.protobuf.message_factory import GetMessageClass

from cloudless.changes import planner
from cloudless.changes.change import Change, Intent, Key, Resource
from cloudless.changes.finding import Finding
from cloudless.coordinator.core import subsystems
from cloudless.coordinator.core.commands import Command, NoOp, RecordEvent
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.changes import StoredState, changed_in, put_by
from cloudless.coordinator.fsm.registry import COMMANDS, Batch
from cloudless.coordinator.rpc.backend import Backend, write_id
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import Method, Servicer
from cloudless.coordinator.rpc.review import accepted, intent_of, report
from cloudless.coordinator.store.store import Store
from cloudless.errors import Conflict, NotFound

_ATTEMPTS: Final = 4


class _StagedStore:
    """Applies proposals to its own snapshot. Everything else is the real store's."""

    def __init__(self, store: Store[State], *, records_events: bool) -> None:
        self._store, self._records_events = store, records_events
        self.snapshot = store.snapshot
        self.commands: list[Command] = []
        self.written: dict[Key, Resource | None] = {}

    def __getattr__(self, name: str) -> object:
        return getattr(self._store, name)

    async def propose(self, command: Command, *, actor: str, **options: object) -> ApplyResult:
        """Applies the command to the staged state and collects it, without committing it."""
        if isinstance(command, RecordEvent):  # a denial is recorded although nothing else is
            return await self._store.propose(command, actor=actor) if self._records_events else ApplyResult(True)
        before = self.snapshot
        t = Transition(before.state, index=before.index + 1, now_ms=self._store.now_ms(), actor=actor, request_id="")
        result = COMMANDS[type(command)].apply(t, command)
        if (put := put_by(command)) is not None:  # also if it changes nothing: it is part of what the user states
            self.written[put.key] = put
        self.written |= changed_in(before.state, t)
        if t.state is not before.state:
            self.snapshot = dataclasses.replace(before, state=t.state)
            self.commands.append(command)
        return result


class Stage:
    """Collects writes on a copy of the state; its `backend` writes there. The caller has checked that the user may make
    each call."""

    def __init__(self, backend: Backend, *, dry_run: bool) -> None:
        self._store = _StagedStore(backend.store, records_events=not dry_run)
        self._handlers: dict[Callable[[Backend], object], object] = {}
        self.backend = dataclasses.replace(backend, store=cast("Store[State]", self._store), staged=lambda: self.intent)
        self.before, self.dry_run = backend.state, dry_run
        self.intent = intent_of(current().request)
        self._planned: dict[Key, Resource | None] = {}

    @property
    def state(self) -> State:
        return self.backend.state

    @property
    def commands(self) -> list[Command]:
        """Returns the staged commands that changed something."""
        return self._store.commands

    def plan(self) -> list[Finding]:
        """Returns the planner's findings on all writes so far. Raises its refusal."""
        self._planned = dict(self._store.written)
        return accepted(planner.plan(self.change))

    @property
    def change(self) -> Change:
        return Change(StoredState(self.before), self._store.written, self.intent)

    @property
    def is_planned(self) -> bool:
        return self._planned == self._store.written

    def request(self, rpc: str, **fields: object) -> Any:
        """Builds the request message of the named RPC from the fields."""
        servicer, _ = _methods()[rpc]
        return GetMessageClass(servicer.service.methods_by_name[rpc].input_type)(**fields)

    async def call(self, rpc: str, request: Any) -> Any:
        """Runs an RPC of a subsystem, such as PutService."""
        servicer, method = _methods()[rpc]
        if servicer.create not in self._handlers:
            self._handlers[servicer.create] = servicer.create(self.backend)
        await asyncio.sleep(0)  # staged writes never wait, and there may be a thousand
        return await getattr(self._handlers[servicer.create], method.handler or method.name)(request, None)


@cache
def _methods() -> Mapping[str, tuple[Servicer, Method]]:
    """Loads all subsystems' APIs, and returns each method with its servicer by the method's name."""
    servicers = (servicer for module in subsystems.load("api") for servicer in module.SERVICERS)
    return {method.name: (servicer, method) for servicer in servicers for method in servicer.methods}


async def transact[T](
    backend: Backend,
    write: Callable[[Stage], Awaitable[T]],
    *,
    dry_run: bool,
    alone: tuple[type[Command], ...] = (),
) -> tuple[T | None, State]:
    """Commits what `write` stages, and returns its result and a state with its effects. If other writes got in the way,
    it is staged again. The result is None for a retry of a call that has already committed.

    The commands in `alone` use their log index as an id, so each gets an entry of its own, before the batch.
    """
    planned = dataclasses.replace(backend, staged=Intent)  # its writes have passed the planner as a whole
    for attempt in range(_ATTEMPTS):
        suffix = f"#{attempt}"
        is_retry = write_id(current(), suffix) in backend.state.results
        result, commands = None, list[Command]()
        if not is_retry:
            await backend.store.read_barrier()
            stage = Stage(backend, dry_run=dry_run)
            result, commands = await write(stage), stage.commands
            if not stage.is_planned:
                report(current(), stage.plan())
            if not commands:
                return result, stage.state
            if dry_run or any(isinstance(staged, alone) for staged in commands):
                _, state = planned.dry_run(Batch.of(commands))  # the quotas apply to the whole
                if dry_run:
                    return result, state
        try:
            for number, command in enumerate(staged for staged in commands if isinstance(staged, alone)):
                await planned.write(command, suffix=f"{suffix}/{number}")
            batch = Batch.of(staged for staged in commands if not isinstance(staged, alone))
            await planned.write(NoOp() if is_retry else batch, suffix=suffix)
        except Conflict, NotFound:
            if attempt == _ATTEMPTS - 1:
                raise
        else:
            return result, backend.state
    raise AssertionError("unreachable")
