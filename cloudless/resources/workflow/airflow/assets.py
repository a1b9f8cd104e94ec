"""Airflow's assets as datasets."""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.resources.workflow.airflow.description import Assets, Dag

ALTERNATIVES_MAX: Final = 64


class Catalog:
    """The assets of the DAGs that are applied together."""

    def __init__(self, dags: Sequence[Dag]) -> None:
        self._tasks = [(dag.id, task) for dag in dags for task in dag.tasks if task.outlets]
        named = [each for dag in dags for task in dag.tasks for each in (*task.inlets, *task.outlets)]
        named += [each for dag in dags for each in dag.triggers()]
        self._uris = {each.name: each.uri for each in named if each.name and each.uri}

    def dataset(self, asset: Assets) -> str:
        return f"alias:{asset.name}" if asset.alias else asset.uri or self._uris.get(asset.name, asset.name)

    def identities(self, assets: Iterable[Assets]) -> list[list[str]]:
        """The name and URI of each."""
        datasets = set(map(self.dataset, assets))
        return [[name, uri] for name, uri in sorted(self._uris.items()) if uri in datasets]

    def producers(self, assets: Iterable[Assets]) -> list[list[str]]:
        """The DAG and task of each that writes one of `assets`."""
        wanted = set(map(self.dataset, assets))
        found = (each for each in self._tasks if wanted & set(map(self.dataset, each[1].outlets)))
        return [[dag_id, task.id] for dag_id, task in found]

    def alternatives(self, condition: Assets) -> list[list[str]]:
        """The condition holds when all datasets of one alternative have changed. Raises OverflowError."""
        if condition.any:
            return [found for each in condition.any for found in self.alternatives(each)]
        if not condition.all:
            return [[self.dataset(each)] for each in condition.leaves()]
        parts = list(map(self.alternatives, condition.all))
        if math.prod(map(len, parts)) > ALTERNATIVES_MAX:
            raise OverflowError
        return [sorted(set(itertools.chain(*chosen))) for chosen in itertools.product(*parts)]
