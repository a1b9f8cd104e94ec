"""Waits for ingresses."""

from __future__ import annotations

from typing import Any

from cloudless.client._calls.steps import Steps, time_limit
from cloudless.client._collection import Collection
from cloudless.errors import DeadlineExceeded, InvalidArgument, NotFound
from cloudless.resources.ingress.backend_checks import PENDING
from cloudless.resources.ingress.model import Ingress


def wait(ingresses: Collection[Ingress], name: str, namespace: str | None, timeout_s: float) -> Steps[Ingress]:
    """Returns the ingress once it has no error and nothing pending, or raises at the timeout."""
    if not name:
        raise InvalidArgument("the ingress's name is empty")
    feed = ingresses.feed(namespace, False, "", time_limit(timeout_s))
    problem: Any = None
    try:
        while True:
            message = yield from feed.next()
            if message is None:
                problem = None
            elif message.ingress.metadata.name == name:
                problems = message.ingress.status.problems
                if (problem := next((e for e in problems if not e.warning or e.reason == PENDING), None)) is None:
                    return ingresses.decode(message.ingress)
            elif message.deleted_name == name or (message.synced and problem is None):
                raise NotFound(f"ingress/{name} does not exist")
    except DeadlineExceeded:
        raise DeadlineExceeded(
            f"ingress/{name} is not ready after {timeout_s:g} s{f': {problem.message}' if problem else ''}",
            reason="NotAvailable",
            remedy=(problem and problem.remedy) or f"`cloudlessctl describe ingress {name}` shows details",
        ) from None
