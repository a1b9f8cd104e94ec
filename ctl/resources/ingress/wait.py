"""Waits until ingresses are served."""

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.labels import APP, DOMAIN
from cloudless.ctl.app import App
from cloudless.ctl.resources.ingress.resource import STUB, hosts, some
from cloudless.errors import DeadlineExceeded, FailedPrecondition, NotFound
from cloudless.resources.ingress.backend_checks import FAILING, PENDING, START_S

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

_POLL_S: Final = 0.1
_VERDICT_MS: Final = (START_S + 15) * 1000
_PATIENCE_MS: Final = 3000  # before a wait is explained
_NO_ANSWER: Final = ("ServiceMissing", "PortMissing", FAILING)
_PASSING: Final = ("NotApplied", "NodeSilent", "CertificatePending")


def ready(app: App, namespace: str, name: str, *, timeout_ms: int) -> None:
    """Waits until the ingress has no error and no pending backend. Raises DeadlineExceeded, NotFound."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    _until(app, (namespace, name), lambda problem: not problem.warning or problem.reason == PENDING, end_ms)


def settled(app: App, keys: Iterable[tuple[str, str]], *, timeout_ms: int) -> Iterator[ingress_pb2.Ingress]:
    """Yields each ingress once its transient problems have cleared. Other problems are only reported, because manifests
    with an Ingress are also applied to fabrics without an ingress node. Raises DeadlineExceeded, NotFound."""
    end_ms = app.clock.monotonic_ms() + timeout_ms

    def passes(problem: ingress_pb2.IngressProblem) -> bool:
        """Returns whether a problem is transient, so that it is worth waiting for."""
        return problem.reason in _PASSING and (problem.reason == "NotApplied" or not problem.warning)

    for key in keys:
        yield _judged(app, _until(app, key, passes, end_ms, needs_address=True), end_ms)


def failing(app: App, keys: Iterable[tuple[str, str]], *, timeout_ms: int) -> list[ingress_pb2.Ingress]:
    """Waits for the verdicts on the backends, and reports and returns the ingresses that do not answer."""
    end_ms, found = app.clock.monotonic_ms() + timeout_ms, []
    for key in keys:
        with contextlib.suppress(NotFound):  # the user has deleted it
            if not answers(ingress := _judged(app, STUB.get(app, *key), end_ms)):
                report(app, ingress, table=False)
                found.append(ingress)
    return found


def require_backends(app: App, name: str, *, timeout_ms: int) -> None:
    """Waits for the verdicts on an app's routes and domains. Raises FailedPrecondition if one gets no answer."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    listed = app.fabric.listed("Ingress", [(app.namespace, "")], f"{APP}={name}")
    require_answers(_judged(app, each, end_ms) if DOMAIN in each.metadata.annotations else each for each in listed)


def require_answers(ingresses: Iterable[ingress_pb2.Ingress]) -> None:
    """Raises FailedPrecondition if a route is known to get no answer."""
    for ingress in ingresses:
        for problem in ingress.status.problems:
            if problem.reason in _NO_ANSWER and not problem.warning:
                message = f"it is deployed, but {some(hosts(ingress))} gets no answer: {problem.message}"
                raise FailedPrecondition(message, reason="RouteBroken", remedy=problem.remedy)


def answers(ingress: ingress_pb2.Ingress) -> bool:
    """Returns whether the ingress has no backend that is pending or fails to answer."""
    return not any(
        problem.reason == PENDING
        or (problem.reason in (*_NO_ANSWER, "NoReadyReplica", "RouteRejected") and not problem.warning)
        for problem in ingress.status.problems
    )


def _judged(app: App, ingress: ingress_pb2.Ingress, end_ms: int) -> ingress_pb2.Ingress:
    """Waits until each backend has answered or has failed. The timeout is no error: the application may be slow."""
    began_ms, is_explained = app.clock.monotonic_ms(), False
    end_ms, metadata = min(end_ms, began_ms + _VERDICT_MS), ingress.metadata
    while app.clock.monotonic_ms() < end_ms:
        if (
            open_ := next(
                (problem for problem in ingress.status.problems if problem.reason in (PENDING, "NotApplied")), None
            )
        ) is None:
            break
        if not is_explained and app.clock.monotonic_ms() - began_ms >= _PATIENCE_MS:
            app.note(f"waiting for ingress/{metadata.name}: {open_.message}")
            is_explained = True
        time.sleep(_POLL_S)
        ingress = STUB.get(app, metadata.namespace, metadata.name)
    return ingress


def report(app: App, ingress: ingress_pb2.Ingress, *, table: bool) -> None:
    """Prints the ingress's problems and, if `table` is set and it serves, its hosts and addresses."""
    name, status = ingress.metadata.name, ingress.status
    for problem in status.problems:
        app.note(f"warning: ingress/{name}: {problem.message}")
        if problem.remedy:
            app.note(f"hint: {problem.remedy}")
    if table and status.ready and answers(ingress):
        app.print(f"ingress/{name} serves {some(hosts(ingress))} at {some(status.addresses)}")


def _until(
    app: App, key: tuple[str, str], blocks: Callable[[Any], bool], end_ms: int, *, needs_address: bool = False
) -> Any:
    """Polls the ingress until `blocks` holds for none of its problems, and returns it. Raises DeadlineExceeded."""
    while True:
        ingress = STUB.get(app, *key)
        problems = ingress.status.problems
        if needs_address and not ingress.status.addresses:  # no certificate is ordered while no node answers
            problems = [other for other in problems if other.reason != "CertificatePending"]
        if (problem := next(filter(blocks, problems), None)) is None:
            return ingress
        if app.clock.monotonic_ms() >= end_ms:
            remedy = problem.remedy or f"see `cloudlessctl describe ingress {key[1]}`"
            raise DeadlineExceeded(f"ingress/{key[1]} is not ready: {problem.message}", remedy=remedy)
        time.sleep(_POLL_S)
