"""Implements `machine remove`, which takes a machine out of the fabric and uninstalls it. Each step can be repeated."""

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.storage.bucket_access import GATEWAY_LABEL as S3_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.commands import node as nodes
from cloudless.ctl.commands.machine import roles
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.resources.node import chunks
from cloudless.ctl.resources.node.data import HeldVolume, volumes_on
from cloudless.ctl.resources.node.drain import Drain
from cloudless.ctl.resources.node.moves import VolumeMoves
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.ctl.resources.replica.calls import unready_nodes
from cloudless.ctl.resources.resource import Query
from cloudless.ctl.resources.volume import resource as volumes
from cloudless.ctl.terminal import questions
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.release import checkout, metadata
from cloudless.resources.access.model import GATEWAY_LABEL as ACCESS_LABEL
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.wording import counted

_ROLES: Final = {
    INGRESS_LABEL: "the only ingress node: every site stops",
    S3_LABEL: "the only S3 gateway: clients outside the fabric lose the buckets",
    ACCESS_LABEL: "the only gateway for private access: private devices lose their apps",
}
_INSTALLED: Final = f"/opt/cloudless/current/{metadata.INSTALLER}"


@dataclass(frozen=True, slots=True)
class Consent:
    delete_volumes: bool = False
    abandon_objects: bool = False
    abandon_images: bool = False
    erase_data: bool = False
    destroy_fabric: bool = False


class Removal:
    """Plans and runs one removal; only `run` changes anything. `node` is None unless the machine is that node now."""

    def __init__(self, app: App, remote: Remote, machine: Survey, consent: Consent) -> None:
        """Asks the fabric for the machine's node, coordinator and volumes, and whether it is the last."""
        self._app, self._remote, self._machine, self._consent = app, remote, machine, consent
        try:
            members = [view for view in roles.members(app) if view.role != "removed"]
            self.node = self._own_node()
        except CloudlessError as error:
            if not (consent.destroy_fabric and error.retryable):  # an interrupted run has stopped the coordinator
                raise
            members, self.node = [], None
        ids = [view.coordinator.id for view in members]
        self.coordinator = machine.coordinator_id if machine.coordinator_id in ids else ""
        self._voters = sum(
            view.role in ("leader", "voter") and view.coordinator.id != self.coordinator for view in members
        )
        self.is_last = bool(self.coordinator) and not self._voters
        self._volumes = [] if self.node is None else volumes_on(app, self.node)

    def _own_node(self) -> Any:
        """Returns the node that this machine is, or None. It compares keys, because a clone or a replaced device has
        the name too."""
        try:
            view = exact_node(self._app, self._machine.node) if self._machine.node else None
        except NotFound:
            return None
        if view is None or view.node.public_key_sha256 != self._machine.node_key_sha256():
            return None
        return view.node if view.machine_id in ("", self._machine.machine_id) else None

    def forecast(self) -> tuple[list[str], list[str]]:
        """Returns the steps of the removal, and what would stop or be lost."""
        steps = []
        if self.node is not None and not self.is_last:
            staying = self._staying()
            steps.append(f"node/{self.node.id} will be drained and removed")
            steps += [f"volume {vol} will move to another node" for vol in self._volumes if vol not in staying]
        if self.coordinator and not self.is_last:
            steps.append(
                f"coordinator/{self.coordinator} will be removed, which leaves {counted(self._voters, 'voter')}"
            )
        steps.append(f"Cloudless will be uninstalled from {self._remote.name}, with its identity, state and settings")
        return steps, list(self._losses())

    def _staying(self) -> dict[HeldVolume, str]:
        """Returns the volumes that cannot move to another node, each with the reason."""
        moves = VolumeMoves(self._app, self.node, self._volumes)
        whys = {volume: moves.obstacle(volume) for volume in self._volumes}
        return {volume: why for volume, why in whys.items() if why or self.is_last}

    def _losses(self) -> Iterator[str]:
        """Yields a sentence for each thing that the removal would stop or destroy."""
        if self.is_last:
            yield "it is the only coordinator: the fabric is destroyed, with its apps, secrets, users and buckets"
        if self.node is None:
            return
        for volume, why in self._staying().items():
            if volume.location:
                yield f"volume {volume} becomes unavailable; its files stay on the machine"
            else:
                yield f"volume {volume} would be deleted" + ("" if self.is_last else f", as it cannot move: {why}")
        if self.is_last:
            return
        for name, is_last_copy in self._standbys().items():
            consequence = "its own node does not serve it" if is_last_copy else "it gets another if a node has room"
            yield f"the standby of volume {name} is deleted; {consequence}"
        outlook = rpc.Simulate(self._app.client, control_pb2.SimulateRequest(drop_nodes=[self.node.id]))
        moving = {
            (vol.namespace, name) for vol in self._volumes if vol not in self._staying() for name in vol.workloads
        }
        for workload in outlook.workloads:
            if (
                workload.placed_after < min(workload.placed_before, workload.desired)
                and (workload.namespace, workload.name) not in moving
            ):
                left = f"{workload.placed_after} of {counted(workload.desired, 'replica')}"
                yield f"workload {workload.namespace}/{workload.name} keeps {left}: {workload.message}"
        for data in outlook.data:
            if data.effect == "erased" and data.protected:
                yield f"{data.name} of replica {data.replica_id} is erased, which needs --erase-data"
        others = [view.node for view in rpc.ListNodes.pages(self._app.client, control_pb2.ListNodesRequest())[0]]
        for label, consequence in _ROLES.items():
            if [node.id for node in others if node.labels.get(label) == "true"] == [self.node.id]:
                yield f"it is {consequence}"

    def _standbys(self) -> dict[str, bool]:
        """Returns the volumes with a standby on the node, and whether that may be their last copy."""
        listed = volumes.VOLUME.items(self._app, Query(all_namespaces=True))[0]
        away = unready_nodes(self._app, {volume.status.node_id for volume in listed})
        served = {
            (volume.metadata.namespace, volume.metadata.name)
            for volume in listed
            if volumes.phase(volume) == "Ready" and volume.status.node_id not in away
        }
        here = (volume for volume in listed if volume.status.node_id == self.node.id and volume.status.sync.standby_for)
        keys = ((volume.metadata.namespace, volume.status.copy_of) for volume in here if volume.status.copy_of)
        return {"/".join(key): key not in served for key in keys}

    def note_refusal(self) -> None:
        """Tells the user of a dry run why the real removal would be refused."""
        try:
            self.check()
        except FailedPrecondition as error:
            self._app.note(f"warning: without --dry-run, this is refused: {error.message}\nhint: {error.remedy}")

    def check(self) -> None:
        """Raises FailedPrecondition for a loss of data that needs its flag."""
        if self.is_last and not self._consent.destroy_fabric:
            raise _nothing_removed(
                f"{self._remote.name} is the only coordinator",
                "first move the coordinator to another machine, with `cloudlessctl machine move HOST`. To give the "
                "fabric up, remove its other machines, then add --destroy-fabric",
            )
        if self.node is not None:
            self._refuse_volumes(list(self._staying()))

    def run(self, *, timeout_ms: int) -> None:
        """Removes the machine's node and coordinator, unless it is the last one, and uninstalls it."""
        deletes_volumes = self._consent.delete_volumes
        if self.node is not None and not self.is_last:
            # A connected node has reported its volumes; only standbys and the old copies of moved ones are left.
            # Any other may have files that the fabric does not list, such as the newer ones after a failover.
            deletes_volumes |= self._remove_node(timeout_ms)
        if self.coordinator and not self.is_last:
            rpc.RemoveCoordinator(self._app.client, control_pb2.RemoveCoordinatorRequest(id=self.coordinator))
            self._app.note(f"coordinator/{self.coordinator} removed")
        self._uninstall(deletes_volumes=deletes_volumes)

    def _remove_node(self, timeout_ms: int) -> bool:
        """Drains and removes the node, and returns whether it was connected."""
        app, consent, name = self._app, self._consent, self.node.id
        drained = nodes.update(app, name, cordoned=True, draining=True, erase_data=consent.erase_data).node
        drain = Drain(app, drained, (), quiet=True)
        app.note(f"draining node/{name}")
        if is_online := bool(exact_node(app, name).machine_id):  # otherwise nothing on it can move or stop
            drain.finish(timeout_ms=timeout_ms)
        request = control_pb2.RemoveNodeRequest(
            id=name,
            force=not is_online,
            abandon_volumes=consent.delete_volumes,
            abandon_objects=consent.abandon_objects,
            abandon_images=consent.abandon_images,
        )
        try:
            self._refuse_volumes(volumes_on(app, drained))
            if not consent.abandon_objects:
                chunks.refuse_last_copy(name, chunks.held_chunks(app, drained, current=True))
            self._request_removal(request)
        except FailedPrecondition as error:
            if not self.node.cordoned:  # so that what the drain has stopped starts again
                nodes.update(app, name, cordoned=False, draining=False)
            if error.reason == "NodeHoldsObjects":
                raise _nothing_removed(
                    f"node/{name}: {error.message}", "add a node with disk space, or --abandon-objects"
                ) from None
            raise
        app.note(f"node/{name} removed")
        return is_online

    def _request_removal(self, request: control_pb2.RemoveNodeRequest) -> None:
        """Removes the node, whose volumes and replicas the caller has checked.

        `abandon_volumes` also gives up default snapshots, so it is added only once the coordinator, which checks
        snapshots first, has refused for another reason."""
        try:
            rpc.RemoveNode(self._app.client, request)
        except FailedPrecondition as error:
            if request.abandon_volumes or error.reason not in ("NodeHoldsVolumes", "DataAtStake"):
                raise
            request.abandon_volumes = True
            rpc.RemoveNode(self._app.client, request)

    def _refuse_volumes(self, held: Sequence[HeldVolume]) -> None:
        """Raises if the removal would destroy the newest data of a volume without --delete-volumes."""
        doomed = [str(volume) for volume in held if not volume.location]
        doomed += [f"the standby of {name}" for name, is_last_copy in self._standbys().items() if is_last_copy]
        if doomed and not self._consent.delete_volumes:
            remedy = "`cloudlessctl describe volume NAME` says why one cannot move"
            if field_word(self.node, "state") != "Ready" or not exact_node(self._app, self.node.id).machine_id:
                remedy = (
                    "run `sudo systemctl start cloudless-agent` there, so that they can move. If it does not start, "
                    f"`cloudlessctl volume failover --node {self.node.id}` continues from their standbys or snapshots"
                )
            raise _nothing_removed(
                f"the newest data of these volumes is on {self._remote.name}: {'; '.join(doomed)}",
                f"{remedy}. To destroy them, add --delete-volumes",
            )

    def _uninstall(self, *, deletes_volumes: bool) -> None:
        """Runs an installer on the machine to uninstall and purge Cloudless, and shows its warnings."""
        remote, flags = self._remote, ["--uninstall", "--purge", "--yes"]
        if deletes_volumes:
            flags.append("--delete-volumes")
        self._app.note(f"uninstalling Cloudless from {remote.name}")
        if (own := _own_installer()) is not None:  # the machine's may be older, or gone with an interrupted run
            remote.upload(own, lambda _: None)
            installer = f"{remote.directory}/{own.name}"
        elif remote.attempt('grep -q mountinfo "$1"', installer := _INSTALLED)[0] != 0:
            raise FailedPrecondition(
                f"{remote.name} has left the fabric, but has no installer that spares mounted disks",
                reason="MachineUnsupported",
                remedy=f"copy the file `install` of this release there, and run: sudo sh install {' '.join(flags)}",
            )
        for line in remote.run('exec sh "$@"', installer, *flags).splitlines():
            if line.startswith(("warning", "The agent's")):
                self._app.note(line)


def confirm(app: App, losses: Sequence[str], *, yes: bool) -> None:
    """Asks for confirmation, and raises FailedPrecondition without it. Without a terminal, only a loss needs --yes."""
    if yes or not (losses or sys.stdin.isatty()):
        return
    if sys.stdin.isatty() and questions.agrees(app, "Type yes to go on."):
        return
    raise _nothing_removed("the removal was not confirmed", "add --yes to accept the above")


def _own_installer() -> Path | None:
    """Returns the path of the installer script that comes with this CLI, or `None` if it is missing."""
    path = checkout.beside("deployments/install")
    return path if path.is_file() else None


def _nothing_removed(cause: str, remedy: str) -> FailedPrecondition:
    return FailedPrecondition(f"nothing was removed: {cause}", reason="MachineKept", remedy=remedy)
