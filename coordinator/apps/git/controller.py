"""Runs, on the leader, a follower in each namespace whose apps follow a repository, and their build jobs."""

from collections.abc import Sequence
from typing import Final

import structlog

from cloudless.coordinator.access.core import rbac
from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.apps.git import plan, rights
from cloudless.coordinator.apps.git.state import followed
from cloudless.coordinator.core.commands import Command, DeleteWorkload, PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Role
from cloudless.errors import CloudlessError, Conflict, NotFound
from cloudless.git_follower.names import NAME, build_name
from cloudless.resources.app.model import App

log = structlog.get_logger(__name__)

ACTOR: Final = "system/git"
PERIOD_S: Final = 1.0
_REFUSED_MS: Final = 300_000  # before a refused follower is proposed again: a quota's refusal is a log entry


class GitController(LeaderLoop):
    def __init__(self, store: Store[State]) -> None:
        super().__init__(store, "git-followers", period_s=PERIOD_S)
        self._store = store
        self._followed: set[tuple[str, str]] | None = None  # the apps at the last clean-up; None: not in this term
        self._troubled_ms: dict[tuple[str, str], int] = {}  # by app: since when it has an obstacle
        self._refused: dict[str, tuple[int, int, str]] = {}  # by namespace: the time, the newest epoch, the cause

    def end_term(self) -> None:
        self._followed, self._troubled_ms, self._refused = None, {}, {}

    def on_error(self, error: CloudlessError) -> None:
        log.warning("git.controller_delayed", cause=error.message)

    async def lead(self, term: int) -> None:
        """Keeps each namespace's follower and each app's build job in place, and removes unused ones."""
        apps = {key: app for key, app in self._store.snapshot.state.table(App).items() if app.spec.git and app.git}
        if self._followed != apps.keys():
            await self._remove_unused(set(apps))
        for namespace in sorted({key[0] for key in apps}):
            own = [apps[key] for key in sorted(apps) if key[0] == namespace]
            refusal = await self._keep_follower(namespace, own)
            for app in own:
                try:
                    await self._keep(app, refusal)
                except Conflict, NotFound:  # the next step decides again
                    continue

    async def _remove_unused(self, apps: set[tuple[str, str]]) -> None:
        """Deletes the followers and build jobs that none of these apps needs."""
        used = {(namespace, name) for namespace, app in apps for name in (NAME, build_name(app))}
        records = self._store.snapshot.state.workloads
        for key in sorted(key for key in records if key[1].startswith("cloudless-") and key not in used):
            if plan.is_managed(records[key]) and not records[key].deleting:
                await self._propose(DeleteWorkload(*key))
        self._followed = apps
        self._troubled_ms = {key: since for key, since in self._troubled_ms.items() if key in apps}

    async def _keep_follower(self, namespace: str, apps: Sequence[App]) -> str:
        """Creates or corrects the namespace's follower, and returns why it was refused, or ""."""
        command, now_ms = plan.keep_follower(self._store.snapshot.state, namespace), self._store.now_ms()
        epoch = max(followed(app)[1].epoch for app in apps)
        at_ms, at_epoch, cause = self._refused.pop(namespace, (0, 0, ""))
        if command is None:
            return ""
        if at_epoch != epoch or now_ms - at_ms >= _REFUSED_MS:
            at_ms, cause = now_ms, await self._refusal(command, ACTOR, Role.OPERATOR)
        if cause:
            self._refused[namespace] = at_ms, epoch, cause
        return cause

    async def _keep(self, app: App, refusal: str) -> None:
        """Reports what blocks the app's following, and starts, deletes or fails its build job."""
        state, key = self._store.snapshot.state, (app.metadata.namespace, app.metadata.name)
        obstacle = next(plan.obstacles(state, app), None)
        if obstacle is None and refusal:
            obstacle = plan.NotRunning(f"the follower is refused: {refusal}")
        if obstacle is None:
            self._troubled_ms.pop(key, None)
        elif (now_ms := self._store.now_ms()) - self._troubled_ms.setdefault(key, now_ms) < obstacle.patience_ms:
            obstacle = plan.NotRunning(followed(app)[1].blocked)
        command = plan.report(app, obstacle.text if obstacle else "") or plan.keep_build(state, app)
        if not isinstance(command, PutWorkload):
            await self._propose(command)
        elif not followed(app)[1].blocked:
            role = rbac.highest(rights.owner_bindings(state, app), key[0]) or Role.OPERATOR
            if cause := await self._refusal(command, followed(app)[1].owner, role):
                await self._propose(plan.build_failed(app, cause))

    async def _refusal(self, command: PutWorkload, actor: str, role: Role) -> str:
        """Proposes a workload under the policies for this actor. Returns why it was refused."""
        try:
            await self._propose(admitted(self._store.snapshot.state, command, actor, lambda: role, self._store.now_ms))
        except CloudlessError as error:
            if isinstance(error, Conflict) or error.code in ("unavailable", "deadline_exceeded"):
                raise
            return str(error)
        return ""

    async def _propose(self, command: Command | None) -> None:
        """Proposes the command in the leader's current term, and does nothing for None."""
        if command is not None:
            await self._store.propose(command, actor=ACTOR, term=self.term)
