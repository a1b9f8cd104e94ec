"""Keeps a working copy of the nodes' free GPUs, for the replicas of one spec."""

from collections.abc import Collection, Iterable

import numpy as np

from cloudless.coordinator.access.core.policy.gpu_access import device_filter
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.gpu_claims import GPUS, claims_on
from cloudless.coordinator.workloads.core.scheduler.explanations.rejections import Verdict
from cloudless.coordinator.workloads.core.scheduler.filters import LENT_GPUS
from cloudless.coordinator.workloads.core.scheduler.table import NodeTable
from cloudless.core.model import CdiDevice, GpuAllocation, WorkloadRecord
from cloudless.core.nodes import gpus


class GpuPools:
    """Allocates GPUs node by node, and so skips the nodes that `static` rejects for not offering the devices."""

    def __init__(self, state: State, table: NodeTable, record: WorkloadRecord, static: Iterable[Verdict]) -> None:
        """Reads the GPU claims on each node that offers GPUs, and judges whether one more replica fits."""
        self._state, self._table, self._spec = state, table, record.spec
        self._allowed = device_filter(state, record.metadata.namespace, record.spec)
        self.verdict = Verdict(GPUS, np.zeros(len(table), np.int32), [])
        offering = np.ones(len(table), np.bool_)
        for verdict in static:
            if verdict.name in (LENT_GPUS, "host_access", "host_grant"):
                offering &= verdict.codes == 0
        self._claims = {row: claims_on(state, table.ids[row]) for row in np.flatnonzero(offering).tolist()}
        self._next: dict[int, gpus.Claim] = {}  # by row: what one more replica would get
        for row in self._claims:
            self._judge(row)

    def take(self, row: int) -> tuple[GpuAllocation, ...]:
        """Adds a replica to a node that the verdict admits, and returns the GPUs that it gets."""
        claim = self._next.pop(row)
        self._claims[row].append(claim)
        self._judge(row)
        return claim.allocated

    def fit_without(self, row: int, replica_ids: Collection[str], count: int) -> int:
        """Returns how many of `count` replicas would get their devices once these replicas have stopped."""
        claims = claims_on(self._state, self._table.ids[row], without=replica_ids)
        for placed in range(count):
            found = gpus.allocate(self._spec, self._devices(row), claims)
            if isinstance(found, str):
                return placed
            claims.append(found)
        return count

    def _devices(self, row: int) -> list[CdiDevice]:
        """Returns the CDI devices of the node in this row that the spec may use."""
        return list(filter(self._allowed, self._table.nodes[row].device.cdi_devices))

    def _judge(self, row: int) -> None:
        """Works out the GPUs for one more replica on the node, or rejects the node in the verdict."""
        found = gpus.allocate(self._spec, self._devices(row), self._claims[row])
        if isinstance(found, str):
            self.verdict.reject(row, found)
        else:
            self._next[row] = found
