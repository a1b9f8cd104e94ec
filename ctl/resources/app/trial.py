"""Follows the trial of a revision that a command has deployed, and reports its way back."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.app import updates
from cloudless.ctl.resources.app.resource import STUB, current
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.resources.app.model import VERIFYING
from cloudless.resources.app.updates import SETTLING, activity, is_running

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2, app_update_pb2

_FAILURES: Final = ("RunFailed", "RolloutFailed", "RolledBack", "DependencyFailed", "NotStarted", "WorkloadStopped")
_POLL_S: Final = 0.1
_VERDICT_MS: Final = 3_000  # from a failure that a wait has seen to the fabric's verdict
_FIRST_EXIT_MS: Final = 500  # within which a version that cannot even start has ended
_CRASH_LOOP_MS: Final = 8_000  # from a first exit to the third, with the delays between restarts


class Trial:
    """`deployed` is the app as the command has left it."""

    def __init__(self, app: App, deployed: app_pb2.App, *, timeout_ms: int) -> None:
        self._app, self._timeout_ms, self._revision = app, timeout_ms, current(deployed)
        self._namespace, self._name = deployed.metadata.namespace, deployed.metadata.name
        self._may_return = self._revision.returns and self._revision.outcome == VERIFYING

    @contextmanager
    def followed(self) -> Iterator[None]:
        """Surrounds a wait for the workloads. Raises FailedPrecondition (RevisionFailed) once the app has returned."""
        try:
            yield
        except CloudlessError as error:
            if self._may_return:
                self.check(patience_ms=_VERDICT_MS if error.reason in _FAILURES else 0)
                outlook = "unless it recovers, the app returns to its previous revision (--keep-failed prevents that)"
                error.remedy = f"{error.remedy}; {outlook}" if error.remedy else outlook
            raise
        self.check()

    def watch_start(self) -> None:
        """Stays for the verdict if a new container exits at once, which a wait for its start would miss."""
        end_ms = self._app.clock.monotonic_ms() + _FIRST_EXIT_MS
        while self._may_return and self._app.clock.monotonic_ms() < end_ms:
            time.sleep(_POLL_S)
            if self._has_crashed():
                self.check(patience_ms=_CRASH_LOOP_MS)
                return

    def check(self, *, patience_ms: int = 0) -> None:
        """If the way back begins within that time, waits for its end, and raises FailedPrecondition."""
        end_ms = self._app.clock.monotonic_ms() + patience_ms
        while self._may_return:
            if (update := self._way_back()) is not None:
                raise self._failure(self._awaited(update))
            if self._app.clock.monotonic_ms() >= end_ms:
                return
            time.sleep(_POLL_S)

    def _has_crashed(self) -> bool:
        return any(
            container.exit_code or container.last_exit_code
            for replica in list_replicas(self._app, namespace=self._namespace)
            if replica.workload in self._revision.watched and replica.created_at_ms >= self._revision.created_at_ms
            for container in replica.status.containers
        )

    def _way_back(self) -> app_update_pb2.AppUpdate | None:
        known = STUB.get(self._app, self._namespace, self._name).update.updates
        return next((update for update in known if update.revision == self._revision.number and update.cause), None)

    def _awaited(self, update: app_update_pb2.AppUpdate) -> app_update_pb2.AppUpdate:
        """Returns the update once the previous version runs, or when the time is up."""
        end_ms = self._app.clock.monotonic_ms() + self._timeout_ms
        with Progress(self._app) as progress:
            while is_running(update) and not update.message.startswith(SETTLING):
                if self._app.clock.monotonic_ms() >= end_ms:
                    break
                progress.show(activity(update))
                time.sleep(_POLL_S)
                update = self._way_back() or update
        return update

    def _failure(self, update: app_update_pb2.AppUpdate) -> FailedPrecondition:
        message = update.message
        if is_running(update):
            has_returned = update.message.startswith(SETTLING)
            outcome = "the app has the previous version on the data that the new one left"
            message = (
                f"revision {update.revision} failed ({update.cause}); {outcome if has_returned else activity(update)}"
            )
        steps = "\n      ".join(updates.next_steps(update, self._name, self._namespace, has_ended=True))
        return FailedPrecondition(f"app/{self._name}: {message}", reason="RevisionFailed", remedy=steps)
