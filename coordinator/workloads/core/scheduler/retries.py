"""Keeps the work of a job or a fan-out away from the nodes on which it has failed.

- Each failure on a node is a penalty, so a retry prefers the node with the fewest.
- A node that fails fast is always the one with room. So a retry waits for another node that is busy with the same work.
- A node that keeps failing what others complete gets no more, as long as any other node accepts such work.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

import numpy as np

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.records import retries, runs
from cloudless.coordinator.workloads.core.scheduler import attributes, score
from cloudless.coordinator.workloads.core.scheduler.explanations.rejections import Verdict
from cloudless.coordinator.workloads.core.scheduler.preferences import Preference
from cloudless.coordinator.workloads.core.scheduler.table import NodeTable
from cloudless.core.model import Replica, ReplicaPhase, WorkloadRecord

FILTER: Final = "failures"
_REASONS: Final = ["it has failed work that other nodes completed", "it failed here; the retry waits for another node"]


class FailureHistory:
    """Holds where the workload's work has failed. It is empty unless the workload is a job or a cron."""

    def __init__(self, state: State, record: WorkloadRecord) -> None:
        """Counts the failures and suspicions by node, from the record and a job's runs."""
        self._state, self._record = state, record
        self._failures = Counter(retries.listed(record, retries.FAILED_ON))
        self._strikes = Counter(retries.listed(record, retries.SUSPECTS))
        if record.spec.step is None and record.spec.type in runs.RUN_TYPES:
            self._read_runs()

    def _read_runs(self) -> None:
        """Counts the failures per node in the workload's unfinished runs."""
        replicas = self._state.replicas_of(self._record.metadata.namespace, self._record.metadata.name)
        for run in filter(runs.is_unfinished, self._record.runs):
            own = [replica for replica in replicas if replica.run == run.number and not replica.stopping]
            failures = Counter(run.failed_on) + Counter(
                replica.node_id for replica in own if retries.blames_node(replica)
            )
            for replica in own:
                if replica.status.phase is ReplicaPhase.SUCCEEDED:
                    del failures[replica.node_id]
            self._failures += failures
            if runs.tally(run, own)[0]:
                self._strikes += failures

    def preferences(self) -> list[Preference]:
        """Returns a preference that penalizes nodes by their failure count, or none without failures."""
        counts = self._failures | self._strikes
        return [Preference(attributes.DOMAIN + "node", lambda node_id: score.points(counts[node_id]))] if counts else []

    def verdicts(self, table: NodeTable, static: Iterable[Verdict]) -> list[Verdict]:
        """Returns the verdict that rejects nodes for earlier failures, if any. `static` are the capacity-independent
        ones."""
        if not (self._failures or self._strikes):
            return []
        eligible = np.ones(len(table), np.bool_)
        for verdict in static:
            eligible &= verdict.codes == 0
        nodes = {table.ids[row] for row in np.flatnonzero(eligible)}
        barred = {node_id for node_id in nodes if self._strikes[node_id] >= retries.STRIKES_MAX}
        barred = barred if nodes - barred else set()
        tried = (nodes - barred) & self._failures.keys()
        if not tried or not any(map(self._is_busy_with_it, sorted(nodes - barred - tried))):
            tried = set()
        codes = np.zeros(len(table), np.int32)
        for code, found in enumerate((barred, tried), 1):
            codes[[table.index[node_id] for node_id in found]] = code
        return [Verdict(FILTER, codes, _REASONS)] if codes.any() else []

    def _is_busy_with_it(self, node_id: str) -> bool:
        """Returns whether the node runs a replica of the same job or, for a step, of the same workflow run."""
        return any(map(self._is_same_work, self._state.replicas_on(node_id)))

    def _is_same_work(self, replica: Replica) -> bool:
        """Returns whether the replica is unfinished work of this workload, or of this step's workflow run."""
        own, spec = self._record, self._state.spec_of(replica)
        if spec is None or replica.namespace != own.metadata.namespace or runs.is_result(replica):
            return False
        if own.spec.step is None:
            return replica.workload == own.metadata.name
        return spec.step is not None and spec.step.run == own.spec.step.run
