"""Defines the subsystems for persistent volumes: their files, and their snapshots and copies."""

from typing import TYPE_CHECKING

from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.volumes.store import VolumeStore
from cloudless.agent.volumes.watched_store import WatchedStore

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class VolumeFiles:
    """Holds the volumes' files. The supervisor decides what happens to them."""

    def __init__(self, node: Node) -> None:
        self.store = VolumeStore(
            node.config.data_dir,
            floor_bytes=2 * node.config.pressure.disk_bytes,
            lent_bytes=lambda: node.device.known.owner.volume_bytes if node.device.known.owner else 0,
            access=node.host_access,
            read_secret=lambda namespace, name: node.keeper.read(namespace, name, ""),
        )
        self.disk = WatchedStore(self.store)

    def jobs(self) -> list[Job]:
        return []


class SnapshotTasks:
    """Takes and restores snapshots, and sends and receives the rounds of standbys."""

    def __init__(self, node: Node) -> None:
        # A node with containers always has the store, but few of them have a volume.
        from cloudless.agent.channels import volume_rounds
        from cloudless.agent.snapshots.sync.rounds import Rounds
        from cloudless.agent.snapshots.tasks import VolumeTasks
        from cloudless.agent.storage.sockets import split

        store, calls, storage = node.subsystems.volumes.part.store, node.calls, node.config.storage
        self.rounds = Rounds(
            store,
            dial=lambda task_id: volume_rounds.dial(lambda: calls.connection().reach_volume_copy(), task_id),
            host=split(storage.listen)[0] if storage.listen else None,
            names=lambda: [split(address)[0] for address in storage.advertise] or node.device.known.addresses,
        )
        self._tasks = VolumeTasks(
            node.supervisor.volumes,
            store,
            node.router,
            call=lambda method, request: calls.connection().volume_task(method, request),
            gateway=node.storage.endpoint,
            rounds=self.rounds,
        )

    def jobs(self) -> list[Job]:
        return [self._tasks.run]
