"""Does the parts of the way back that need the nodes or the API's handlers."""

import asyncio
import uuid
from collections.abc import Callable, Sequence
from typing import Final

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.apps.core.history import find_app, rollback_target
from cloudless.coordinator.apps.definitions.applying import ALONE
from cloudless.coordinator.apps.definitions.rollback import Reach, return_to, stage_undo
from cloudless.coordinator.apps.git import rights
from cloudless.coordinator.apps.git.applying import printable
from cloudless.coordinator.apps.git.state import RecordAppGit, followed
from cloudless.coordinator.apps.updates import way_back
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.state import JudgeAppRevision
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import Call, Principal, enter
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core.model import Replica, Role, RoleBinding
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, Conflict
from cloudless.identity.spiffe import USER
from cloudless.resources.app.git import APPLIED, FAILED
from cloudless.resources.app.model import App

_ANSWER_S: Final = 3.0


class _NoClient:
    def set_trailing_metadata(self, _: object) -> None:
        """Discards the metadata, because nobody is there to read it."""


class Returning:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def unvisited(self, replicas: Sequence[Replica]) -> set[str]:
        answers = await asyncio.gather(*map(self._is_unvisited, replicas))
        return {replica.id for replica, is_unvisited in zip(replicas, answers, strict=True) if is_unvisited}

    async def _is_unvisited(self, replica: Replica) -> bool:
        """Asks the replica's node. One that cannot tell counts as visited."""
        request = session_pb2.OpenChannel(listeners={"replica_id": replica.id, "count_connections": True})
        try:
            async with (
                asyncio.timeout(_ANSWER_S),
                await self._backend.hub.open_channel(replica.node_id, request) as channel,
            ):
                while (frame := await channel.receive()) is not None:
                    if frame.listeners.HasField("accepted_connections"):
                        return not frame.listeners.accepted_connections
        except CloudlessError, TimeoutError:
            pass
        return False

    async def from_revision(self, verdict: JudgeAppRevision, assess: Callable[[Draft], way_back.WayBack]) -> None:
        """Returns with the rights of whoever deployed the revision. Must run in a task of its own, which becomes that
        user's call. Raises CloudlessError."""
        backend = self._backend
        author = _author(backend.state, find_app(backend.state, verdict.namespace, verdict.name))
        enter(Call("RollbackApp", _NoClient(), False, False, {}, uuid.uuid4().hex, principal=author))
        await transact(backend, lambda stage: _stage(stage, verdict, assess, author.actor), dry_run=False, alone=ALONE)


def _author(state: State, app: App) -> Principal:
    """Returns who made the current revision. One whose roles are unknown by now was an operator at least."""
    if app.current.unattended:
        return Principal(USER, "", "", 0, bindings=rights.owner_bindings(state, app), actor=followed(app)[1].owner)
    operator = (RoleBinding(Role.OPERATOR, app.metadata.namespace),)
    held = rights.held_by(state, app.current.actor, operator) or ()
    return Principal(USER, "", "", 0, bindings=(*held, *operator), actor=app.current.actor)


async def _stage(
    stage: Stage, verdict: JudgeAppRevision, assess: Callable[[Draft], way_back.WayBack], actor: str
) -> None:
    """Stages the verdict, the earlier resources, the beginning of the way back, and the failure of a commit."""
    key, store = (verdict.namespace, verdict.name), stage.backend.store
    await stage.backend.write(verdict)
    app = find_app(stage.state, *key)
    if app.current.number != verdict.number:
        raise Conflict(f"app {verdict.name} has another revision by now", reason="RevisionMismatch")
    way = assess(Draft(stage.state, app, index=store.snapshot.index, deadlines=Deadlines(store.now_ms())))
    target = rollback_target(app)
    outcome = await return_to(stage, app, target, reach=Reach.KEEP_CLOSED, erase_data=False, is_way_back=True)
    await stage_undo(stage, app, lambda draft: way_back.from_revision(draft, way, actor=actor))
    if app.current.unattended and (git := followed(app)[1]).phase == APPLIED:  # otherwise a newer commit is on its way
        message = (
            f"revision {verdict.number} failed ({verdict.failure}), so the app returned to revision {target.number}"
        )
        update = find_app(stage.state, *key).update
        if update is not None and update.updates[-1].restore_data:
            message += ", and its volumes return to their data from before the commit; later writes stay in snapshots"
        elif way.points:
            message += ", on the data that the commit left"
        message = "\n".join((message, *map(str, outcome.findings)))
        await stage.backend.write(RecordAppGit(*key, git, replace(git, phase=FAILED, message=printable(message))))
