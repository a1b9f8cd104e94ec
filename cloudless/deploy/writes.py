"""Writes documents that belong to no app, each with the call of its kind."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from itertools import groupby
from typing import Any, Final

from cloudless.api import rpc
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.requests import put_request, workload_batches
from cloudless.errors import CloudlessError, from_code
from cloudless.request_size import check_request_size
from cloudless.resources import KINDS, WORKLOAD
from cloudless.resources.document import Document

# From this many on, the writes of a kind are concurrent, to share the log's syncs. They do not depend on each other.
_CONCURRENT_FROM: Final = {"Service": 2, "Ingress": 33}
_THREADS: Final = 16
_BATCH: Final = 500


@dataclass(slots=True)
class Outcome:
    kind: str  # as in a manifest
    namespace: str
    name: str
    changed: str = ""  # as `AppChange.changed`; empty with an error
    revision: int = 0
    error: CloudlessError | None = None
    record: Any = None  # as written, if the response has it


class Writes:
    """Prepares and sends the writes of documents. `taken`: the kind, namespace and name of each resource that changes
    its owner. The constructor raises InvalidArgument for a request that is too large."""

    def __init__(
        self,
        fabric: Fabric,
        documents: Sequence[Document],
        *,
        dry_run: bool,
        erase_data: bool,
        allow_wider: bool = False,
        taken: Collection[tuple[str, str, str]] = (),
    ) -> None:
        """Builds the requests for the documents and checks their sizes, without sending any."""
        self._fabric, self._dry_run = fabric, dry_run
        workloads = [document for document in documents if document.kind is WORKLOAD]
        self._batches = list(workload_batches(workloads, dry_run=dry_run, erase_data=erase_data))
        for batch in self._batches:
            batch.take_over = any(kind == WORKLOAD.name for kind, _, _ in taken)
            batch.allow_wider = allow_wider
            check_request_size(batch)
        self._puts = [(document, put_request(document)) for document in documents if document.kind in KINDS]
        for document, request in self._puts:
            if (document.kind.name, *document.key) in taken:
                request.take_over = True
            if "allow_wider" in request.DESCRIPTOR.fields_by_name:
                request.allow_wider = allow_wider
            check_request_size(request)

    def workloads(self) -> Iterator[Outcome]:
        """Applies the workloads, and yields the outcome of each. Raises the error of a whole batch."""
        for batch in self._batches:
            for answer in self._fabric.call(rpc.ApplyWorkloads, batch).outcomes:
                outcome = Outcome(WORKLOAD.name, answer.namespace, answer.name, answer.changed, answer.revision)
                if answer.error_code:
                    message = answer.error_message or answer.error_code
                    outcome.error = from_code(
                        answer.error_code, message, reason=answer.error_reason, remedy=answer.error_remedy
                    )
                yield outcome

    def others(self, *, before_workloads: bool) -> Iterator[Outcome]:
        """Writes the other kinds that are due before or after the workloads, and yields the outcomes. It stops after an
        error, because later resources may need the refused one."""
        due = (put for put in self._puts if (put[0].kind.apply_order < WORKLOAD.apply_order) == before_workloads)
        for (kind, _), group in groupby(due, key=lambda put: (put[0].kind.name, put[0].rank())):
            outcomes = self._group(kind, list(group))
            yield from outcomes
            if not self._dry_run and any(outcome.error for outcome in outcomes):
                return

    def _group(self, kind: str, puts: Sequence[tuple[Document, object]]) -> list[Outcome]:
        """Writes the documents of one kind and rank, concurrently where that is possible, and returns the outcomes."""
        if kind == "Policy" and puts[1:] and not self._dry_run:  # half of a set may allow more than the whole
            tried = (self._put(put, dry_run=True) for put in puts)
            if refused := [outcome for outcome in tried if outcome.error]:
                return refused
        if kind in _CONCURRENT_FROM and len(puts) >= _CONCURRENT_FROM[kind]:
            done = self._ingresses(puts) if kind == "Ingress" else []
            with ThreadPoolExecutor(_THREADS) as pool:
                return [*done, *pool.map(self._put, puts[len(done) :])]
        outcomes = []
        for put in puts:
            outcomes.append(self._put(put))
            if outcomes[-1].error and not self._dry_run:
                break
        return outcomes

    def _ingresses(self, puts: Sequence[tuple[Document, object]]) -> list[Outcome]:
        """Writes them in batches, and returns the outcomes of the first ones. It stops at a batch that is refused,
        because single puts then show which ingress is the cause."""
        outcomes: list[Outcome] = []
        with suppress(CloudlessError):
            for start in range(0, len(puts), _BATCH):
                documents, requests = zip(*puts[start : start + _BATCH], strict=True)
                batch = rpc.ApplyIngresses.request(
                    namespace=documents[0].key[0],
                    ingresses=requests,
                    dry_run=self._dry_run,
                    allow_wider=requests[0].allow_wider,
                )
                check_request_size(batch)
                for document, put in zip(documents, self._fabric.call(rpc.ApplyIngresses, batch).results, strict=True):
                    outcomes.append(
                        Outcome(
                            "Ingress",
                            document.key[0],
                            document.key[1],
                            put.changed,
                            put.ingress.revision,
                            record=put.ingress,
                        )
                    )
        return outcomes

    def _put(self, put: tuple[Document, Any], *, dry_run: bool = False) -> Outcome:
        """Sends one document's Put, shows its warnings, and returns the outcome, which holds any error."""
        (document, request), kind = put, put[0].kind
        request.dry_run = dry_run or self._dry_run
        try:
            response = self._fabric.call(getattr(rpc, f"Put{kind.name}"), request)
        except CloudlessError as error:
            return Outcome(kind.name, *document.key, error=error)
        for warning in getattr(response, "warnings", ()):
            self._fabric.note(f"warning: {kind.singular}/{document.metadata.name}: {warning}")
        record = getattr(response, kind.singular)
        return Outcome(kind.name, *document.key, response.changed, record.revision, record=record)
