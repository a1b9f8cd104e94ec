"""The model test's stage on real containers: PostgreSQL and a web server, from a real registry."""

# ruff: noqa: S608 - the test makes up the rows itself

from __future__ import annotations

import json
import socket
import tarfile
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Final

from cloudless.console.local import LocalHost
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.addresses import free_port
from cloudless.testing.changes.sites import Sites
from cloudless.testing.changes.source import MOUNTS, manifest
from cloudless.testing.changes.stage import DB, ROWS, Container, Facts, Reach
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, make_layer
from cloudless.testing.images.postgres_image import build_postgres_image
from cloudless.testing.network.git_servers import Repository, git_daemon

_SQL: Final = "psql -U postgres -v ON_ERROR_STOP=1 -qAt -F: -c"
_TABLE: Final = "create table if not exists facts (name text primary key, value text)"
_DATABASE: Final = 'mkdir -p "$PGDATA"; exec entrypoint postgres'
_MIGRATION: Final = (
    "echo 'delete from facts' | /usr/bin/setpriv --reuid postgres --regid postgres --clear-groups postgres --single;"
    "exit 1"
)
_SERVER: Final = "trap exit TERM; httpd -f -p 80 -h /etc & wait"
_DESCRIBE: Final = (
    f'[ "$ROLE" != {DB} ] || pg_isready -q -t 60 -h 127.0.0.1; echo "$ROLE" "$RELEASE" $(cat /etc/version)'
)


class RealStage:
    console_host = LocalHost
    patience_s = 90
    is_simulated = False
    sites: Sites | None = None

    def __init__(self, fabric: LocalFabric, plans: list[AgentPlan], registry: DebianRegistry, namespace: str) -> None:
        self._fabric, self._registry, self._began_s = fabric, registry, time.monotonic()
        self._plans = {each.name: each for each in plans}
        self._address = f"{fabric.subnet_prefix}.1.1"  # the first node's, on its bridge
        self._is_registry_down = False
        self.context_file, self.namespace, self.nodes = fabric.context_file, namespace, tuple(self._plans)
        self.registry = f"{registry.address}/{namespace}"
        self.port = free_port()

    def now_s(self) -> float:
        return time.monotonic() - self._began_s

    def pause(self, seconds: float) -> None:
        time.sleep(seconds)

    def publish(self, role: str, tag: str, version: int, *, breaks: bool = False) -> None:
        layers, path = _postgres(self._registry.directory)
        if role == DB:
            script = _MIGRATION if breaks else _DATABASE
            settings = {"Env": [path, f"PGDATA={ROWS}/data", "POSTGRES_PASSWORD=example"], "StopSignal": "SIGINT"}
        else:
            script, settings = _SERVER, {"Env": [path], "Volumes": {"/image": {}}}  # type: ignore[dict-item]
        own = make_layer({"etc/version": str(version).encode()})
        image = make_image([*layers, own], command=("sh", "-c", script), compression="none", settings=settings)
        if self._is_registry_down:
            self._registry.start()
        self._registry.push(f"{self.namespace}/{role}", tag, image)
        if self._is_registry_down:
            self._registry.stop()

    def publish_one_shot(self) -> str:
        raise NotImplementedError("only simulated sequences have one")

    def one_shot_runs(self) -> int:
        raise NotImplementedError("only simulated sequences have one")

    def containers(self) -> list[Container]:
        found = []
        for each in self._fabric.get("replicas", "-n", self.namespace):
            with suppress(CloudlessError, ValueError):  # it does not serve, or is not the project's
                role, release, version = self._shell(each["id"], _DESCRIBE).split()
                found.append(Container(each["id"], each["workload"], role, release, int(version)))
        return sorted(found)

    def read(self, container: Container) -> Facts:
        script = f"grep -rsE '^(app|user)-' {' '.join(MOUNTS)} /image || true"
        if container.role == DB:
            script = f"{_SQL} '{_TABLE}' -c 'select * from facts'"
        lines = (line.partition(":") for line in self._shell(container.replica, script).split())
        return {path: text for path, _, text in lines}

    def write(self, container: Container, files: Mapping[str, str | None]) -> None:
        commands = [f"echo {text} >{path}" if text else f"rm {path}" for path, text in files.items()]
        if container.role == DB:
            rows = [f"delete from facts where name = '{path}'" for path in files]
            rows += [f"insert into facts values ('{path}', '{text}')" for path, text in files.items() if text]
            commands = [f'{_SQL} "{"; ".join(rows)}"']
        self._shell(container.replica, "; ".join(commands))

    @contextmanager
    def writing(self, container: Container) -> Iterator[Facts]:
        written, ended = Facts(), threading.Event()

        def write() -> None:
            with suppress(CloudlessError):  # the container has stopped
                while not ended.is_set():
                    row = {f"{ROWS}/late-{container.replica}-{len(written)}": "app-late"}
                    self.write(container, row)
                    written.update(row)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield written
        finally:
            ended.set()
            writer.join()

    @contextmanager
    def snapshots_failing(self) -> Iterator[None]:
        quota = manifest("Quota", "no-snapshots", {"hard": {"volumesnapshots": "0"}})
        self._fabric.ctl("-n", self.namespace, "apply", "-f", "-", stdin=quota)
        try:
            yield
        finally:
            self._fabric.ctl("-n", self.namespace, "delete", "quota", "no-snapshots")

    def _shell(self, replica: str, script: str) -> str:
        return self._fabric.ctl("-n", self.namespace, "exec", f"replica/{replica}", "--", "sh", "-ec", script).stdout

    def reach(self) -> Reach:
        for reach, address in ((Reach.EVERYBODY, self._address), (Reach.NODE, "127.0.0.1")):
            with suppress(OSError), socket.create_connection((address, self.port), timeout=2) as connection:
                connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                if connection.recv(4):
                    return reach
        return Reach.NOBODY

    def serve_git(self, repository: Repository) -> AbstractContextManager[str]:
        return git_daemon(repository, self._address)

    @contextmanager
    def registry_down(self) -> Iterator[None]:
        self._registry.stop()
        self._is_registry_down = True
        try:
            yield
        finally:
            self._is_registry_down = False
            self._registry.start()

    @contextmanager
    def node_away(self, node: str) -> Iterator[None]:
        self._fabric.kill(f"agent-{node}")
        try:
            yield
        finally:
            self._fabric.start_agent(self._plans[node])

    @contextmanager
    def leader_killed(self, *, after_s: float) -> Iterator[None]:
        leader = self._fabric.leader()
        timer = threading.Timer(after_s, self._fabric.kill_coordinator, (leader,))
        timer.start()
        try:
            yield
        finally:
            timer.join()
            self._fabric.start_coordinator(leader)

    def check(self) -> None:
        assert all(self._fabric.alive(f"agent-{node}") for node in self.nodes), "an agent has exited"


@cache
def _postgres(directory: Path) -> tuple[list[bytes], str]:
    """The layers of its image, and its PATH."""
    with tarfile.open(build_postgres_image(directory / "postgres.tar", "postgres")) as archive:
        files = {each.name: file.read() for each in archive if (file := archive.extractfile(each))}
    layers = [files[name] for name in json.loads(files["manifest.json"])[0]["Layers"]]
    return layers, json.loads(files["config.json"])["config"]["Env"][0]
