"""Decides when to probe each endpoint, and keeps the verdicts. Pure."""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from cloudless.agent.ingress.health.targets import Backend, Target
from cloudless.resources.ingress.backend_checks import (
    ERRORS,
    GRACE_S,
    REFUSED,
    START_S,
    UNREACHABLE,
    IngressBackendChecks,
    IngressBackendFailure,
)

RECHECK_S: Final = 10.0  # between the probes that failing requests cause
_STALLED_READINGS: Final = 2  # one or two requests that do not end are WebSockets or downloads
_FIRST_STEP_S: Final = 2
_RETRY_S_MIN: Final = 0.2
_RETRY_S_MAX: Final = 5.0


@dataclass(frozen=True, slots=True)
class Outcome:
    """Holds the result of one probe. Without a `cause`, the endpoint answered."""

    cause: str = ""
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Counters:
    """Holds the totals of an HAProxy backend. `broken` counts the connections to servers that failed or were
    retried."""

    begun: int = 0
    ended: int = 0
    errors: int = 0
    broken: int = 0
    stalled: int = 0  # the readings in which requests began, since one last ended

    def after(self, before: Counters) -> Counters:
        """Returns these counters with `stalled` carried on from the previous reading."""
        began = self.begun > before.begun
        return replace(self, stalled=before.stalled + began if self.ended == before.ended else 0)

    def look_bad_since(self, before: Counters) -> bool:
        """Returns whether the counters show new broken connections, mostly errors, or a stall."""
        ended, errors = self.ended - before.ended, self.errors - before.errors
        hangs = self.stalled > before.stalled >= _STALLED_READINGS
        return self.broken > before.broken or 2 * errors >= ended > 0 or hangs


@dataclass(slots=True)
class _Endpoint:
    target: Target
    due_s: float = -math.inf  # inf: no probe is wanted, or one is under way
    probed_s: float = -math.inf  # when the last probe began
    probing: bool = False
    suspected: bool = False  # it answered a probe, and requests failed afterwards
    answered_s: float = math.inf
    outcome: Outcome | None = None  # None: not known yet
    failing_since_s: float = 0.0

    @property
    def fails(self) -> bool:
        return self.outcome is not None and bool(self.outcome.cause)


@dataclass(slots=True)
class _Backend:
    proxies: tuple[str, ...] = ()
    endpoints: dict[Target, _Endpoint] = field(default_factory=dict)
    # The time in which it had endpoints and none answered. It outlasts them, so that neither a replaced replica nor
    # sleep clears a problem.
    failing_s: float = 0.0
    failure: IngressBackendFailure | None = None
    witness: str = ""  # the endpoint that was last reported as answering


class Ledger:
    """Tracks each endpoint's last outcome and next probe. All times are of one monotonic clock."""

    def __init__(self) -> None:
        self._backends: dict[str, _Backend] = {}

    def follow(self, backends: Mapping[str, Backend]) -> None:
        """Replaces the tracked backends and endpoints, keeping the state of those that remain."""
        self._backends = {key: self._backends.get(key) or _Backend() for key in backends}
        for key, wanted in backends.items():
            known = self._backends[key]
            known.proxies = wanted.proxies
            known.endpoints = {spec: known.endpoints.get(spec) or _Endpoint(spec) for spec in wanted.targets}
            for target, endpoint in known.endpoints.items():
                endpoint.target = target

    def next_due_s(self) -> float:
        return min((endpoint.due_s for _, endpoint in self._endpoints()), default=math.inf)

    def take_due(self, now_s: float, *, limit: int) -> list[tuple[str, Target, bool]]:
        """Returns the probes to start, each with its backend, and whether there is cause for a thorough one. Each must
        be followed by `record`."""
        due = sorted(
            (entry for entry in self._endpoints() if entry[1].due_s <= now_s), key=lambda entry: entry[1].due_s
        )
        for _, endpoint in due[:limit]:
            endpoint.due_s, endpoint.probed_s, endpoint.probing = math.inf, now_s, True
        return [(key, entry.target, entry.suspected) for key, entry in due[:limit]]

    def record(self, key: str, target: Target, outcome: Outcome, now_s: float) -> None:
        """Stores a probe's outcome, and schedules another probe if it has failed."""
        backend = self._backends.get(key)
        if backend is None or (endpoint := backend.endpoints.get(target)) is None or not endpoint.probing:
            return
        if outcome.cause == ERRORS and not endpoint.suspected:  # no client has met them
            outcome = Outcome()
        if not outcome.cause:
            self._answered(backend, endpoint, now_s)
            return
        endpoint.suspected &= outcome.cause not in (REFUSED, UNREACHABLE)  # that explains the failed requests
        if not endpoint.fails:
            endpoint.failing_since_s = endpoint.probed_s
        endpoint.outcome, endpoint.probing = outcome, False
        age_s = now_s - endpoint.failing_since_s
        endpoint.due_s = now_s + min(max(age_s / 10, _RETRY_S_MIN), _RETRY_S_MAX)
        self._note_failure(key, backend, now_s)

    def suspect(self, proxies: set[str], *, since_s: float) -> None:
        """Schedules thorough probes for these HAProxy backends, in which requests have failed since `since_s`. An
        endpoint that started meanwhile is spared."""
        for backend in self._backends.values():
            for endpoint in () if proxies.isdisjoint(backend.proxies) else backend.endpoints.values():
                if _answers(endpoint) and endpoint.answered_s < since_s and not endpoint.probing:
                    endpoint.suspected = True
                    endpoint.due_s = min(endpoint.due_s, endpoint.probed_s + RECHECK_S)

    def failing_proxies(self) -> list[str]:
        """Returns the proxy backend names of all backends that have a failing endpoint."""
        failing = (
            backend
            for backend in self._backends.values()
            if any(endpoint.fails for endpoint in backend.endpoints.values())
        )
        return [name for backend in failing for name in backend.proxies]

    def served(self, servers: set[tuple[str, str]], now_s: float) -> None:
        """Marks as answering the servers, by HAProxy backend and address:port, that have answered clients. That
        outweighs a probe, which an application may treat differently."""
        for backend in self._backends.values():
            for target, endpoint in backend.endpoints.items():
                if endpoint.fails and any((n, f"{target.address}:{target.port}") in servers for n in backend.proxies):
                    self._answered(backend, endpoint, now_s)

    def checks(self) -> IngressBackendChecks:
        """Returns the report: one answering endpoint per backend, and the failures worth reporting."""
        answered, failures = [], []
        for backend in self._backends.values():
            if ids := [target.id for target, endpoint in backend.endpoints.items() if _answers(endpoint)]:
                backend.witness = backend.witness if backend.witness in ids else ids[0]
                answered.append(backend.witness)
            failure = backend.failure
            # Beside an endpoint that answers, one that starts or has left is not worth a report.
            is_present = failure is not None and any(present.id == failure.endpoint for present in backend.endpoints)
            if failure is not None and (not ids or (is_present and failure.endpoint_failing_s >= GRACE_S)):
                failures.append(failure)
        return IngressBackendChecks(tuple(answered), tuple(failures))

    def _endpoints(self) -> Iterator[tuple[str, _Endpoint]]:
        return ((key, endpoint) for key, backend in self._backends.items() for endpoint in backend.endpoints.values())

    def _answered(self, backend: _Backend, endpoint: _Endpoint, now_s: float) -> None:
        """Marks an endpoint as healthy, and clears the backend's failure if it was about that endpoint."""
        endpoint.answered_s = now_s
        endpoint.outcome, endpoint.due_s, endpoint.probing, endpoint.suspected = Outcome(), math.inf, False, False
        backend.failing_s, backend.failure = 0.0, None if _is_about(backend.failure, endpoint) else backend.failure

    def _note_failure(self, key: str, backend: _Backend, now_s: float) -> None:
        """Sets the backend's failure from its longest-failing endpoint."""
        oldest = min(
            (endpoint for endpoint in backend.endpoints.values() if endpoint.fails), key=lambda e: e.failing_since_s
        )
        target, outcome, age_s = oldest.target, oldest.outcome or Outcome(), now_s - oldest.failing_since_s
        if not any(map(_answers, backend.endpoints.values())):
            backend.failing_s = max(backend.failing_s, age_s)
        backend.failure = IngressBackendFailure(
            key,
            target.id,
            target.replica_id,
            0 if target.relayed else target.port,
            outcome.cause,
            outcome.detail,
            _step(age_s),
            _step(backend.failing_s),
        )


def _answers(endpoint: _Endpoint) -> bool:
    return endpoint.outcome is not None and not endpoint.fails


def _is_about(failure: IngressBackendFailure | None, endpoint: _Endpoint) -> bool:
    return failure is not None and failure.endpoint == endpoint.target.id


def _step(age_s: float) -> int:
    """Rounds a failure's age down to a step. Each step makes the coordinator look at the replica's sockets again; in
    the end there is one a minute."""
    return max(step for step in (0, _FIRST_STEP_S, GRACE_S, int(age_s // START_S) * START_S) if step <= age_s)
