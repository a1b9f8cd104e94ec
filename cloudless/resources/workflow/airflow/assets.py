"""Maps Airflow's assets to datasets."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.resources.workflow.airflow.description import Assets, Dag

ALTERNATIVES_MAX: Final = 64


class Catalog:
    """Indexes the assets of the DAGs that are applied together."""

    def __init__(self, dags: Sequence[Dag]) -> None:
        """Collects the DAGs' tasks that have outlets, and the URI of each named asset."""
        self._tasks = [(dag.id, task) for dag in dags for task in dag.tasks if task.outlets]
        named = [asset for dag in dags for task in dag.tasks for asset in (*task.inlets, *task.outlets)]
        named += [asset for dag in dags for asset in dag.triggers()]
        self._uris = {asset.name: asset.uri for asset in named if asset.name and asset.uri}

    def dataset(self, asset: Assets) -> str:
        """Returns the name of an asset's dataset: `alias:NAME` for an alias, else its URI if known, else its name."""
        return f"alias:{asset.name}" if asset.alias else asset.uri or self._uris.get(asset.name, asset.name)

    def identities(self, assets: Iterable[Assets]) -> list[list[str]]:
        """Returns the name and URI of each of the assets that has both."""
        datasets = set(map(self.dataset, assets))
        return [[name, uri] for name, uri in sorted(self._uris.items()) if uri in datasets]

    def producers(self, assets: Iterable[Assets]) -> list[list[str]]:
        """Returns the DAG id and task id of each task that writes one of `assets`."""
        wanted = set(map(self.dataset, assets))
        found = (entry for entry in self._tasks if wanted & set(map(self.dataset, entry[1].outlets)))
        return [[dag_id, task.id] for dag_id, task in found]

    def alternatives(self, condition: Assets) -> list[list[str]]:
        """Expands a condition to lists of datasets; it holds when all of one list have changed. Raises
        OverflowError."""
        if condition.any:
            return [datasets for part in condition.any for datasets in self.alternatives(part)]
        if not condition.all:
            return [[self.dataset(asset)] for asset in condition.leaves()]
        parts = list(map(self.alternatives, condition.all))
        if math.prod(map(len, parts)) > ALTERNATIVES_MAX:
            raise OverflowError
        return [sorted(set(itertools.chain(*chosen))) for chosen in itertools.product(*parts)]
