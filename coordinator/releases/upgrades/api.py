"""Serves UpgradeService."""

import asyncio
from collections.abc import Callable
from typing import Final

from cloudless.api.v1 import upgrade_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import NoOp
from cloudless.coordinator.releases.core import catalog, plan, starting
from cloudless.coordinator.releases.core.catalog import Release
from cloudless.coordinator.releases.core.draft import Draft
from cloudless.coordinator.releases.core.machines import Facts, architectures, trusted_keys
from cloudless.coordinator.releases.core.upgrade import AdvanceUpgrade, upgrade_of
from cloudless.coordinator.releases.stored.admission import admit
from cloudless.coordinator.releases.stored.state import refuse_other
from cloudless.coordinator.releases.upgrades.observer import Observer
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer


def observer_of(backend: Backend) -> Observer:
    return Observer(backend.config.id, backend.store, backend.peer_statuses, backend.hub.usages)


class Upgrades:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._observer = backend, observer_of(backend)

    async def PlanUpgrade(self, request: pb.PlanUpgradeRequest, context: object) -> pb.PlanUpgradeResponse:
        """Returns the status that an upgrade to the release would start with, and writes nothing."""
        state = self._backend.state
        if refusal := versions.refusal(AdvanceUpgrade(), state, needed=catalog.SCHEMA):
            raise refusal
        if request.targets:
            release = await asyncio.to_thread(admit, root=request.root, targets=request.targets)
            refuse_other(state.table(Release).get(("", release.id)), release)
        else:
            release = catalog.find(state, required(request.release, "release or targets"))
        facts = self._observer.facts(await self._observer.healthy())
        last = upgrade_of(facts.state)
        status = _status(starting.start(facts, release, request.skip))
        return pb.PlanUpgradeResponse(status=status, attaches=last is not None and last.in_progress)

    async def StartUpgrade(self, request: pb.StartUpgradeRequest, context: object) -> pb.StartUpgradeResponse:
        name = required(request.release, "release")
        status = await self._write(lambda facts: starting.start(facts, catalog.find(facts.state, name), request.skip))
        return pb.StartUpgradeResponse(status=status)

    async def CancelUpgrade(self, request: pb.CancelUpgradeRequest, context: object) -> pb.CancelUpgradeResponse:
        status = await self._write(lambda facts: starting.cancel(facts, actor=current().caller.actor))
        return pb.CancelUpgradeResponse(status=status)

    async def GetUpgrade(self, request: pb.GetUpgradeRequest, context: object) -> pb.GetUpgradeResponse:
        """Returns the last upgrade's status, if any, with the fabric's architectures and trusted keys."""
        state, status = self._backend.state, None
        if (upgrade := upgrade_of(state)) is not None and request.omit_machines:
            status = pb.UpgradeStatus(upgrade=to_proto(upgrade, pb.Upgrade))
        elif upgrade is not None:
            status = self._present(await self._observer.healthy(upgrade))
        release = catalog.current(state)
        return pb.GetUpgradeResponse(
            status=status,
            architectures=architectures(state),
            trusted_keys=[pb.TrustedKey(key_id=key, machines=names) for key, names in trusted_keys(state).items()],
            release_key_id=release.keys[0] if release and release.keys else "",
        )

    async def _write(self, decide: Callable[[Facts], Draft]) -> pb.UpgradeStatus | None:
        """Stores the draft that `decide` makes from the current facts, and returns the upgrade's status."""
        healthy = await self._observer.healthy()
        await self._backend.store.read_barrier()
        await self._backend.write_prepared(lambda _: decide(self._observer.facts(healthy)).command() or NoOp())
        return self._present(healthy)

    def _present(self, healthy: frozenset[str]) -> pb.UpgradeStatus | None:
        """Returns the upgrade's current status with what it waits for, or None if there is no upgrade."""
        facts = self._observer.facts(healthy)
        if (upgrade := upgrade_of(facts.state)) is None:
            return None
        draft = Draft(facts, upgrade)
        status = _status(draft)
        plan.advance(draft, {}, leading_ms=0)
        status.waiting_for = draft.waiting_for
        return status


def _status(draft: Draft) -> pb.UpgradeStatus:
    status = pb.UpgradeStatus(upgrade=to_proto(draft.upgrade, pb.Upgrade))
    for machine in draft.machines.values():
        own, standing = machine.status, draft.standing(machine)
        status.machines.add(
            machine=machine.name,
            version=f"{own.version}-{own.serial}" if own.version else machine.build,
            state=standing.stage.value,
            reason=standing.reason,
            message=standing.message,
        )
    return status


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["UpgradeService"],
        Upgrades,
        (
            Method("PlanUpgrade", CLUSTER_ADMIN, READ, "POST /v1/upgrade:plan"),
            Method("StartUpgrade", CLUSTER_ADMIN, WRITE, "POST /v1/upgrade:start"),
            Method("GetUpgrade", CLUSTER_VIEWER, READ, "GET /v1/upgrade"),
            Method("CancelUpgrade", CLUSTER_ADMIN, WRITE, "POST /v1/upgrade:cancel"),
        ),
    ),
)
