"""Implements BatchService."""

import asyncio
import contextlib
import itertools
import weakref
from collections import Counter
from collections.abc import Collection
from typing import Final

from cachetools import FIFOCache
from prometheus_client import Counter as Metric

from cloudless.api.v1 import batch_pb2 as pb
from cloudless.api.v1 import object_pb2
from cloudless.batch.core import batches
from cloudless.batch.core.artifacts import Span
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import AGENT, in_namespace, namespace_or_default, operate, view
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, READ, Method, Servicer
from cloudless.coordinator.storage.objects.listing import list_objects
from cloudless.coordinator.workflows.batches import dispatch, running, standing
from cloudless.coordinator.workflows.batches.pools import Pool
from cloudless.coordinator.workflows.core.records import find_version
from cloudless.coordinator.workflows.runs.engine import RunEngine, engine_of
from cloudless.coordinator.workflows.runs.index import BATCH, Entry
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workloads.core.scheduler.eligibility import refusals
from cloudless.core.storage.bucket_access import is_internal
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.bucket.model import Bucket

WAIT_MS_MAX: Final = 10_000
_COPIED_MAX: Final = 10_000
_TEXT_CHARS_MAX: Final = 2000
_NODES_MAX: Final = 1000
_PAGE_SIZE: Final = 1000
_NO_NODES: Final = "the fabric has no nodes; add one with `cloudlessctl machine add USER@HOST`"

COPIES = Metric("cloudless_workflow_batch_copies_total", "Slow items of batches that were also started elsewhere.")


def _worker(state: State, node_id: str, replica_id: str) -> dispatch.Worker | None:
    """Returns the batch worker for a replica on this node, or `None` if it is not one."""
    replica = state.replicas.get(replica_id)
    spec = state.spec_of(replica) if replica is not None and replica.node_id == node_id else None
    if replica is None or spec is None or spec.batch is None:
        return None
    pool = Pool.of_worker(replica.namespace, spec.batch)
    version = find_version(state, pool.namespace, pool.workflow, pool.version)
    return None if version is None else dispatch.Worker(replica, pool, version, spec.batch.each)


def _check(request: pb.ExchangeItemsRequest) -> None:
    """Raises InvalidArgument if the exchange has too many items, a value out of range, or a bad span."""
    if max(len(request.results), request.limit) > batches.EXCHANGE_MAX or len(request.held) > batches.HELD_MAX:
        raise InvalidArgument("the exchange has too many items", reason="BadReport")
    amounts = request.limit, request.typical_ms, request.transfer_ms, request.typical_bytes, request.wait_ms
    if min(amounts) < 0 or len(request.unfit) > _TEXT_CHARS_MAX:
        raise InvalidArgument("a value of the exchange is out of range", reason="BadReport")
    spans = [text for result in request.results for text in (result.artifact, result.checkpoint)]
    for text in filter(None, (*spans, *(item.checkpoint for item in request.held))):
        Span.parse(text)


class Exchanges:
    """Serves one coordinator's exchanges with nodes. Its record of speculative copies is lost at a restart, which does
    no harm."""

    def __init__(self, engine: RunEngine) -> None:
        self._engine = engine
        self._changed: weakref.WeakValueDictionary[tuple[str, ...], asyncio.Event] = weakref.WeakValueDictionary()
        self._copied = FIFOCache[tuple[int, int], set[str]](_COPIED_MAX)
        engine.index.on_run.append(self._on_run)

    def _on_run(self, _namespace: str, _run_id: int, added: Collection[Entry]) -> None:
        """Wakes the exchanges that wait on a batch bucket to which items were added."""
        for bucket in {bucket for bucket, _ in added if bucket[0] == BATCH}:
            if (changed := self._changed.pop(bucket, None)) is not None:
                changed.set()

    async def exchange(self, node_id: str, request: pb.ExchangeItemsRequest) -> pb.ExchangeItemsResponse:
        """Takes a replica's results and returns its next items, waiting for some if it is idle. Raises NotFound
        (StepNotAssigned)."""
        _check(request)
        store = self._engine.store
        if (worker := _worker(store.snapshot.state, node_id, request.replica_id)) is None:
            await store.read_barrier()
            if (worker := _worker(store.snapshot.state, node_id, request.replica_id)) is None:
                what = f"replica {request.replica_id[:80]!r} runs no batch on this node"
                raise NotFound(what, reason="StepNotAssigned")
        loop = asyncio.get_running_loop()
        deadline = loop.time() + min(request.wait_ms, WAIT_MS_MAX) / 1000
        while True:
            changed = self._changed.setdefault(worker.pool.queued, asyncio.Event())
            answer = await self._once(worker, request)
            if answer.response.ByteSize() or request.results or request.held or loop.time() >= deadline:
                return answer.response
            slow_at = loop.time() + (answer.slow_at_ms - store.now_ms()) / 1000 if answer.slow_at_ms else deadline
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(min(deadline, slow_at)):
                    await changed.wait()

    async def _once(self, worker: dispatch.Worker, request: pb.ExchangeItemsRequest) -> dispatch.Answer:
        """Runs one exchange in a transaction, and records the speculative copies that it gave out."""
        engine, ids = self._engine, [result.id for result in request.results] + [held.id for held in request.held]

        def decide(transaction: Transaction) -> dispatch.Answer:
            return dispatch.exchange(transaction, engine.index, worker, request, self._copied)

        # Another coordinator may have leased these items. Without its entry, this one would drop their results.
        if request.renew or not all(self._knows(worker.pool.namespace, item_id) for item_id in ids):
            await engine.store.read_barrier()
        answer = await engine.transact(decide, namespace=worker.pool.namespace, linearizable=False)
        for item in answer.response.items:
            if item.speculative:
                COPIES.inc()
                self._copied.setdefault((item.id.run, item.id.token), set()).add(worker.replica.node_id)
        return answer

    def _knows(self, namespace: str, item: pb.ItemId) -> bool:
        """Returns whether this coordinator's state already shows the lease of the item's attempt."""
        live = self._engine.live(namespace, item.run)
        token = None if live is None else live[1].tokens.get(item.token)
        return token is not None and token.attempt >= item.attempt and bool(token.holder)


async def survey(engine: RunEngine, request: pb.ListBatchNodesRequest) -> pb.ListBatchNodesResponse:
    """Returns the nodes of a workflow's batches, and their running items."""
    await engine.index.settle()
    state, namespace = engine.store.snapshot.state, namespace_or_default(request.namespace)
    wanted, response = (namespace, required(request.workflow, "workflow")), pb.ListBatchNodesResponse()
    leased = list(running.leased(engine, *wanted))
    held = Counter(token.holder for _, token in leased)
    response.running.extend(running.oldest(engine, leased, request))
    if not state.nodes:
        response.nodes.add(reason="NotEligible", message=_NO_NODES)
    for record in state.workloads.values():
        worker = record.spec.batch
        if worker is None or record.deleting or (record.metadata.namespace, worker.workflow) != wanted:
            continue
        if (version := find_version(state, namespace, worker.workflow, worker.version)) is None:
            continue
        response.workloads.append(record.metadata.name)
        replicas = state.replicas_of(namespace, record.metadata.name)
        for replica in replicas:
            reason, message = standing.idleness(state, version, worker.step, replica)
            response.nodes.add(
                node=standing.node_of(replica),
                replica_id=replica.id,
                reason=reason,
                message=message,
                items=held[replica.id],
            )
        placed = set(map(standing.node_of, replicas))
        refused = refusals(state, record.metadata, record.spec)
        # Until the scheduler has planned the workload, the nodes that refuse it must not look like all nodes.
        coming = () if replicas else (candidate for candidate in state.nodes if candidate not in refused)
        for node_id in itertools.islice(coming, _NODES_MAX):
            response.nodes.add(node=node_id, reason=standing.STARTING)
        for node_id, why in refused.items():
            if node_id not in placed and len(response.nodes) < _NODES_MAX:
                response.nodes.add(node=node_id, reason="NotEligible", message=why)
    return response


class Batches:
    def __init__(self, backend: Backend) -> None:
        self._engine = engine_of(backend)
        self._exchanges = Exchanges(self._engine)

    async def ExchangeItems(self, request: pb.ExchangeItemsRequest, context: object) -> pb.ExchangeItemsResponse:
        return await self._exchanges.exchange(current().caller.name, request)

    async def ListBatchNodes(self, request: pb.ListBatchNodesRequest, context: object) -> pb.ListBatchNodesResponse:
        return await survey(self._engine, request)

    async def ListBatchObjects(
        self, request: pb.ListBatchObjectsRequest, context: object
    ) -> pb.ListBatchObjectsResponse:
        """Returns one page of the keys and ETags with a prefix in a bucket that is not internal."""
        store, key = self._engine.store, (namespace_or_default(request.namespace), required(request.bucket, "bucket"))
        if (bucket := store.snapshot.state.table(Bucket).get(key)) is None or is_internal(request.bucket):
            what = f"namespace {key[0]} has no bucket {key[1][:70]}"
            raise NotFound(what, reason="NoSuchBucket", remedy="`cloudlessctl get buckets -A` lists them")
        wanted = object_pb2.ListObjectsRequest(prefix=request.prefix, after_key=request.page_token, limit=_PAGE_SIZE)
        page = await store.tables.read(lambda view: list_objects(view, bucket, wanted))
        objects = (pb.BatchObject(key=entry.key, etag=entry.etag) for entry in page.objects)
        return pb.ListBatchObjectsResponse(objects=objects, next_page_token=page.next_key if page.truncated else "")


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["BatchService"],
        Batches,
        (
            Method("ExchangeItems", AGENT, LOCAL, None),  # the history of each run records its attempts
            Method("ListBatchNodes", view(in_namespace), READ, "GET /v1/workflows/{workflow}/nodes"),
            Method("ListBatchObjects", operate(in_namespace), READ, "GET /v1/buckets/{bucket}/objects"),
        ),
    ),
)
