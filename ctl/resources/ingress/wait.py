"""Waits until ingresses are served."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.resources.ingress.resource import STUB, hosts, some
from cloudless.errors import DeadlineExceeded

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

_POLL_S: Final = 0.1
_PASSING: Final = ("NotApplied", "NodeSilent", "CertificatePending")


def ready(app: App, namespace: str, name: str, *, timeout_ms: int) -> None:
    """Raises DeadlineExceeded, NotFound."""
    _until(app, (namespace, name), lambda problem: not problem.warning, app.clock.monotonic_ms() + timeout_ms)


def settled(app: App, keys: Iterable[tuple[str, str]], *, timeout_ms: int) -> Iterator[Any]:
    """Yields each ingress once its transient problems have cleared. Other problems are only reported, because manifests
    with an Ingress are also applied to fabrics without an ingress node. Raises DeadlineExceeded, NotFound."""
    end_ms = app.clock.monotonic_ms() + timeout_ms

    def passes(problem: ingress_pb2.IngressProblem) -> bool:
        return problem.reason in _PASSING and (problem.reason == "NotApplied" or not problem.warning)

    for key in keys:
        yield _until(app, key, passes, end_ms, needs_address=True)


def report(app: App, ingress: ingress_pb2.Ingress, *, table: bool) -> None:
    name, status = ingress.metadata.name, ingress.status
    for problem in status.problems:
        app.note(f"warning: ingress/{name}: {problem.message}")
        if problem.remedy:
            app.note(f"hint: {problem.remedy}")
    if table and status.ready:
        app.print(f"ingress/{name} serves {some(hosts(ingress))} at {some(status.addresses)}")


def _until(
    app: App, key: tuple[str, str], blocks: Callable[[Any], bool], end_ms: int, *, needs_address: bool = False
) -> Any:
    while True:
        ingress = STUB.get(app, *key)
        problems = ingress.status.problems
        if needs_address and not ingress.status.addresses:  # no certificate is ordered while no node answers
            problems = [each for each in problems if each.reason != "CertificatePending"]
        if (problem := next(filter(blocks, problems), None)) is None:
            return ingress
        if app.clock.monotonic_ms() >= end_ms:
            remedy = problem.remedy or f"see `cloudlessctl describe ingress {key[1]}`"
            raise DeadlineExceeded(f"ingress/{key[1]} is not ready: {problem.message}", remedy=remedy)
        time.sleep(_POLL_S)
