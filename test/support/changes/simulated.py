"""The model test's stage in the simulator."""

from __future__ import annotations

import asyncio
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any, Final
from unittest import mock

from cloudless.aio.clock import SystemClock
from cloudless.api import rpc
from cloudless.client._calls.transport import Transport
from cloudless.console.local import LocalHost
from cloudless.coordinator.volumes.protection.state import SetDefaultProtection
from cloudless.errors import FailedPrecondition
from cloudless.testing.changes import sequence
from cloudless.testing.changes.sites import Sites, served_sites
from cloudless.testing.changes.stage import ROWS, Container, Facts, Reach
from cloudless.testing.network.git_servers import Repository, git_daemon
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import ServedFabric, served_fabric
from cloudless.testing.sim.served.images import ONE_SHOT
from cloudless.testing.sim.served.volume_files import VolumeFiles

_WRITE_S: Final = 0.3
_UNPROTECTED_EVERY: Final = 5  # one seed in so many has no default protection, like a fabric of an earlier release


class _ConsoleHost(LocalHost):
    """Uses the blocking transport, which runs the simulation."""

    async def call(self, method: str, request: Any, **_: Any) -> Any:
        transport = Transport(
            self.transport.addresses, credentials=self.credentials, clock=SystemClock(), timeout_ms=30_000
        )
        return await asyncio.to_thread(getattr(rpc, method), transport, request)


class SimulatedStage:
    namespace = "shop"
    registry = "registry.test"
    port = 8080
    console_host: type[LocalHost] = _ConsoleHost
    patience_s = 40
    is_simulated = True

    def __init__(self, fabric: ServedFabric, sites: Sites | None = None) -> None:
        self._fabric, self.sites = fabric, sites
        self._versions: dict[str, int] = {}  # by digest
        self._one_shot_runs = 0
        self.context_file = fabric.context_file
        self.nodes = tuple(each.name for each in fabric.agents)

    def now_s(self) -> float:
        return self._fabric.world.loop.time()

    def pause(self, seconds: float) -> None:
        self._fabric.sleep(seconds)

    def publish(self, role: str, tag: str, version: int, *, breaks: bool = False) -> None:
        def start(mounts: dict[str, Path]) -> bool:
            for row in list(mounts[ROWS].iterdir()) if breaks else ():
                row.unlink()
            return not breaks

        self._versions[self._fabric.registry.push(f"{self.registry}/{role}:{tag}", start)] = version

    def publish_one_shot(self) -> str:
        def start(_: dict[str, Path]) -> bool:
            self._one_shot_runs += 1
            return True

        self._fabric.registry.push(ONE_SHOT, start)
        return ONE_SHOT

    def one_shot_runs(self) -> int:
        return self._one_shot_runs

    def containers(self) -> list[Container]:
        found = []
        for each in (agent.started[replica] for agent in self._fabric.agents for replica in agent.running()):
            variables = {variable.name: variable.value for variable in each.container.env}
            if each.works and "ROLE" in variables:
                described = variables["ROLE"], variables["RELEASE"], self._versions[each.digest]
                found.append(Container(each.sandbox.replica_id, each.sandbox.workload, *described))
        return sorted(found)

    def read(self, container: Container) -> Facts:
        mounts = self._mounts(container).items()
        files = ((path, data, file) for path, data in mounts for file in sorted(data.rglob("*")) if file.is_file())
        return {f"{path}/{file.relative_to(data)}": file.read_text() for path, data, file in files}

    def write(self, container: Container, files: Mapping[str, str | None]) -> None:
        for path, text in files.items():
            mount, _, name = path.rpartition("/")
            file = self._mounts(container)[mount] / name
            if text is None:
                file.unlink()
            else:
                file.write_text(text)

    @contextmanager
    def writing(self, container: Container) -> Iterator[Facts]:
        written, rows = Facts(), self._mounts(container)[ROWS]
        ends: list[bool] = []

        def write() -> None:
            if container in self.containers() and not ends:
                name = f"late-{container.replica}-{len(written)}"
                (rows / name).write_text("app-late")
                written[f"{ROWS}/{name}"] = "app-late"
                self._fabric.at(_WRITE_S, write)

        write()
        try:
            yield written
        finally:
            ends.append(True)

    @contextmanager
    def snapshots_failing(self) -> Iterator[None]:
        with mock.patch.object(volume_tasks, "_FAILURES", 1.0):
            yield

    @property
    def has_clients(self) -> bool:
        """Whether a version that fails accepts a connection first."""
        return self._fabric.registry.has_clients

    @has_clients.setter
    def has_clients(self, value: bool) -> None:
        self._fabric.registry.has_clients = value

    def _mounts(self, container: Container) -> dict[str, Path]:
        return next(
            each.started[container.replica].mounts
            for each in self._fabric.agents
            if container.replica in each.running()
        )

    def reach(self) -> Reach:
        addresses = (address for agent in self._fabric.agents for _, address in agent.node_ports())
        return max((Reach.NODE if each == "127.0.0.1" else Reach.EVERYBODY for each in addresses), default=Reach.NOBODY)

    def serve_git(self, repository: Repository) -> AbstractContextManager[str]:
        return git_daemon(repository)

    @contextmanager
    def registry_down(self) -> Iterator[None]:
        self._fabric.registry.is_up = False
        yield
        self._fabric.registry.is_up = True

    @contextmanager
    def node_away(self, node: str) -> Iterator[None]:
        agent = self._fabric.agents[self.nodes.index(node)]
        self._fabric.at(0, agent.power_cycle)
        self.pause(0.1)
        yield
        self._fabric.at(0, agent.start)

    @contextmanager
    def leader_killed(self, *, after_s: float) -> Iterator[None]:
        def kill() -> None:
            if leader := self._fabric.world.leader():
                leader.end()
                leader.start_later(5)

        self._fabric.at(after_s, kill)
        yield

    def check(self) -> None:
        self._fabric.check()


def run_seed(
    seed: int, *, steps: int = sequence.STEPS, trace: Callable[[str], None] | None = None, verbose: bool = False
) -> Counter[str]:
    """`trace` gets the commands and their output, and with `verbose` the fabric's log. Raises SequenceFailed."""
    shared = Path("/dev/shm")  # noqa: S108 - journals sync often; nothing secret is in them
    with (
        tempfile.TemporaryDirectory(dir=shared if shared.is_dir() else None) as scratch,
        served_fabric(seed, Path(scratch), trace if verbose else None) as fabric,
        served_sites(fabric, Path(scratch)) as sites,
        mock.patch.object(VolumeFiles, "upload", side_effect=FailedPrecondition("no answer", reason="Simulated")),
    ):
        if seed % _UNPROTECTED_EVERY != _UNPROTECTED_EVERY - 1:
            fabric.run(fabric.world.write(SetDefaultProtection(copies=True), request_id="protection"))
        return sequence.run(SimulatedStage(fabric, sites), Path(scratch, "user"), seed, steps=steps, trace=trace)


def outcome_of(seed: int, *, replay: bool = False, verbose: bool = False) -> Counter[str]:
    """Prints a failure. A worker process cannot import this from `__main__`."""
    try:
        return run_seed(seed, trace=print if replay else None, verbose=verbose)
    except sequence.SequenceFailed as failure:
        print(str(failure).partition("\n")[0] if replay else failure, flush=True)
        return Counter(failed=1)
