"""Asks the nodes for an app's new images, and checks that the app may be restarted with them."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Protocol

from cloudless.aio import work_pool
from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.apps.updates.starting import Found
from cloudless.coordinator.core.commands import PutWorkload, RestartWorkload
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.coordinator.workloads.image_resolution import pull_images, resolve_images
from cloudless.core.model import WorkloadRecord


class Images(Protocol):
    async def resolve(self, namespace: str, records: Sequence[WorkloadRecord], *, actor: str, role: str) -> Found:
        """Returns the newest digest, or else the problem, of each tag. Raises Denied if the policies refuse a
        workload."""

    async def pull(
        self, namespace: str, records: Sequence[WorkloadRecord], digests: Mapping[str, str]
    ) -> Mapping[str, str]:
        """Pulls the digests on the nodes, and returns the problem of each reference that a node did not get."""

    async def return_tags(self, namespace: str, records: Sequence[WorkloadRecord], digests: Mapping[str, str]) -> None:
        """Points the tags to these digests on the nodes that answer."""

    async def refuse_erasure(self, records: Sequence[WorkloadRecord]) -> None:
        """Raises FailedPrecondition (DataAtStake) if a restart would erase data that is in no volume."""


class NodeImages:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend

    async def resolve(self, namespace: str, records: Sequence[WorkloadRecord], *, actor: str, role: str) -> Found:
        """Checks the workloads against admission, and then resolves their tags to fresh digests."""
        backend = self._backend
        for record in records:  # no node may contact a registry for a workload that the policies refuse
            put = PutWorkload(record.metadata, record.spec)
            await work_pool.compute(
                namespace, partial(admitted, backend.state, put, actor, lambda: role, backend.store.now_ms)
            )
        return Found(*await resolve_images(backend, namespace, [record.spec for record in records], fresh=True))

    async def pull(
        self, namespace: str, records: Sequence[WorkloadRecord], digests: Mapping[str, str]
    ) -> Mapping[str, str]:
        """Has the nodes pull the images with these digests, and returns the problems."""
        return await pull_images(
            self._backend, namespace, {record.metadata.name: record.spec for record in records}, digests
        )

    async def return_tags(self, namespace: str, records: Sequence[WorkloadRecord], digests: Mapping[str, str]) -> None:
        await self.pull(namespace, records, digests)

    async def refuse_erasure(self, records: Sequence[WorkloadRecord]) -> None:
        """Raises an error if restarting any of the workloads would erase data."""
        for record in records:
            await refuse_erasure(self._backend, RestartWorkload(record.metadata.namespace, record.metadata.name))
