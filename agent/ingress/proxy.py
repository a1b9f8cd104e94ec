"""Updates HAProxy: its routes by a reload, and their endpoints by runtime commands."""

import asyncio
import contextlib
import dataclasses
import hashlib
import json
import os
import resource
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.ingress import access_log, closed_ports, listeners, metrics, processes, request_counts, servers
from cloudless.agent.ingress.auth.sockets import Sockets
from cloudless.agent.ingress.configuration import config, sleep
from cloudless.agent.ingress.draining import DrainingProcesses
from cloudless.agent.ingress.endpoints import Endpoints
from cloudless.agent.ingress.listeners import Listener
from cloudless.agent.ingress.placeholder import with_placeholder
from cloudless.agent.ingress.processes import Generation, Predecessor, Program
from cloudless.agent.ingress.routes import Certificate, Route, Routing
from cloudless.agent.runtime import ids
from cloudless.agent.runtime.process import memory, users
from cloudless.agent.storage.sockets import split
from cloudless.config.agent import IngressConfig
from cloudless.errors import FailedPrecondition
from cloudless.host.trees import remove_tree
from cloudless.resources.ingress.closed_ports import IngressClosedPort

log = structlog.get_logger(__name__)

PROCESSES_MAX: Final = 32  # the current process, plus replaced processes that still have connections
_NOTE_FILE: Final = "note.json"  # holds a generation's ports, and the digest of its files without endpoints
_NOTE_VERSION: Final = 1
_WAKES: Final = " wakes"  # among the sticky backends, marks the other option that only a reload changes
_CONNECTIONS_MAX: Final = 20_000
_SPARE_FILES: Final = 500
_BACKENDS_ASKED_MAX: Final = 50  # queried one by one; above this, all at once
_SERVER_COLUMNS: Final = ("pxname", "svname", "status", "addr", "uweight", "scur")


def stop(directory: Path) -> None:
    """Stops the proxy of a directory. Idempotent. Blocks."""
    if (root := memory.find(directory)) is not None:
        while pids := processes.running(root):  # a launch may have forked meanwhile
            processes.stop(pids)


def remove(directory: Path) -> None:
    """Stops the proxy of a directory, and deletes its routes, keys and logs. Idempotent. Blocks."""
    stop(directory)
    memory.remove(directory)
    remove_tree(directory, ignore_errors=True)


class Proxy:
    """Controls the node's HAProxy. `steer` may be called during a `load`; neither may overlap with itself. Event loop
    only."""

    def __init__(self, settings: IngressConfig, directory: Path, sockets: Sockets) -> None:
        self.sockets = sockets
        self.listeners: Mapping[str, Listener] = {}  # by scheme
        self.serving = Routing()  # `rejected` includes the items that HAProxy refused
        self.generation: Generation | None = None
        self.metrics = metrics.RouteMetrics()
        self._requests = request_counts.RequestCounts()
        self.draining = DrainingProcesses(self.metrics, self._requests)
        self._settings = settings
        self._directory = directory
        self.taken: dict[Listener, IngressClosedPort] = {}  # the listeners that it lacks
        self._digest = ""
        self._ports: dict[str, int] = {}
        self._backends: dict[str, str] = {}  # by route id
        self._steered: dict[str, Endpoints] = {}  # by backend: the process's last known endpoints
        self._sticky: frozenset[str] = frozenset()
        self._refused: dict[Route | Certificate, str] = {}
        self._loading = False
        self._switching = asyncio.Lock()

    def memory(self) -> Path:
        """Returns the in-memory directory for files that must not reach the disk. Raises FailedPrecondition or
        OSError."""
        if problem := memory.problem():
            raise FailedPrecondition(f"cannot keep keys off the disk: {problem}", reason="ProxyFailed")
        self._directory.mkdir(mode=0o700, exist_ok=True)
        return memory.ensure(self._directory, other_user=False)

    async def exited(self) -> bool:
        """Returns True once after the process has exited unexpectedly. Raises TimeoutError."""
        generation = self.generation
        if self._loading or generation is None or await processes.adopt(generation.directory) is not None:
            return False
        if self._loading or self.generation is not generation:
            return False
        self.generation = None
        self.metrics.ended(generation.pid)
        self._requests.ended(generation.pid)
        return True

    async def load(self, routing: Routing, endpoints: Mapping[str, Endpoints], *, force: bool = False) -> None:
        """Returns when the proxy serves these routes, except those that HAProxy refuses. Without `force`, a process
        that already has these routes is kept. Raises FailedPrecondition and OSError; the previous routes are then still
        served."""
        await self.exited()
        self._loading = True
        try:
            await self._load(routing, endpoints, force=force)
        finally:
            self._loading = False

    async def _load(self, routing: Routing, endpoints: Mapping[str, Endpoints], *, force: bool) -> None:
        """Launches HAProxy with the routing, and tries again without the routes that it rejects."""
        root = self.memory()
        haproxy = await asyncio.to_thread(processes.program, self._settings.program)
        if self.generation is None:
            await self._adopt(root, routing)
        setup = await asyncio.to_thread(self._setup, root, haproxy)
        routing = await asyncio.to_thread(with_placeholder, routing, root)
        if any(route.near_login or route.console for route in routing.routes):
            await self.sockets.open(setup.jail, setup.user, self._askers)
        present = {*routing.routes, *routing.certificates} if self._refused else set()
        self._refused = {item: why for item, why in self._refused.items() if item in present}
        failure = await self._launch(haproxy, self._accepted(routing), endpoints, setup, force=force)
        if failure and not _is_about_ports(failure):
            accepted = self._accepted(routing)
            if not await asyncio.to_thread(_refusal, haproxy, [], setup):
                items: list[Route | Certificate] = [*accepted.routes, *accepted.certificates]
                self._refused |= await asyncio.to_thread(_find_rejected, haproxy, items, setup)
            if self._accepted(routing) != accepted:
                failure = await self._launch(haproxy, self._accepted(routing), endpoints, setup, force=force)
        if failure:
            if self.generation is None:
                self._ports = {}
            raise _error(failure)

    async def steer(self, endpoints: Mapping[str, Endpoints]) -> bool:
        """Gives the served routes these endpoints, by id. Returns False if a `load` with `force` is needed. Raises
        OSError."""
        async with self._switching:
            if self.generation is None:
                return True
            directory, fits = self.generation.directory, True
            wanted = {name: endpoints[route] for route, name in self._backends.items() if route in endpoints}
            changed = {name: target for name, target in wanted.items() if self._steered.get(name) != target}
            asked = changed if len(changed) <= _BACKENDS_ASKED_MAX else ["-1"]
            answer = await processes.ask(directory, [f"show stat {name} 4 -1" for name in asked])
            present = defaultdict(list)
            for row in processes.rows(answer, _SERVER_COLUMNS):
                present[row["pxname"]].append(row)
            orders, done = [], {}
            for name, target in changed.items():
                self._steered.pop(name, None)
                regular = [row for row in present[name] if row["svname"] != sleep.SERVER]
                commands, enough = servers.commands(name, regular, target.weights)
                # First, so that no monitor reaches the virtual IP of a service that has just gone to sleep.
                orders += [
                    order for row in present[name] if row not in regular for order in sleep.commands(name, row, target)
                ]
                orders += commands
                enough = enough and (not target.source or f"{name} {target.source}" in self._sticky)
                if enough and (target.sticky, target.wakes) == (name in self._sticky, name + _WAKES in self._sticky):
                    done[name] = target
                else:
                    fits = False
            await processes.ask(directory, orders)
            self._steered |= done
            return fits

    async def refresh_metrics(self) -> None:
        """Reads the current HAProxy process's counters into the metrics, and ignores a failure."""
        async with self._switching:
            with contextlib.suppress(OSError):
                if (current := self.generation) is not None:
                    self.metrics.read(current.pid, await processes.ask(current.directory, [metrics.QUESTION]))

    async def stats(self, commands: Sequence[str]) -> tuple[int, str]:
        """Sends commands to the current process, and returns its id and its answers. Raises OSError."""
        if (current := self.generation) is None:
            return 0, ""
        return current.pid, await processes.ask(current.directory, commands)

    def _askers(self) -> list[Callable[[str], Awaitable[str]]]:
        """Returns a function that sends a command for each process that may have clients."""
        askers: list[Callable[[str], Awaitable[str]]] = [old.ask for old in self.draining.predecessors()]
        if (generation := self.generation) is not None:
            askers.append(lambda command: processes.ask(generation.directory, [command]))
        return askers

    async def in_flight(self) -> dict[tuple[str, str], int]:
        """Returns the queued and running requests by namespace and service; see `RequestCounts.in_flight`. Raises
        OSError."""
        async with self._switching:
            if (current := self.generation) is None:
                return {}
            answer = await processes.ask(current.directory, [request_counts.BACKENDS])
            return self._requests.in_flight(current.pid, answer)

    async def take_request_counts(self) -> dict[tuple[str, str, str], tuple[int, int]]:
        """Returns the requests and errors since the last call; see `RequestCounts.take`."""
        async with self._switching:
            with contextlib.suppress(OSError):
                if (current := self.generation) is not None:
                    self._requests.read(current.pid, await processes.ask(current.directory, [request_counts.QUESTION]))
        return self._requests.take()

    async def _adopt(self, root: Path, routing: Routing) -> None:
        """Takes over a running HAProxy that an earlier agent started, if there is one."""
        for directory in processes.generations(root):
            if (found := await processes.adopt(directory)) is not None:
                self.generation, self._digest, self._backends = found, "", {}
                self._start_counting(found, routing, adopted=True)
                with contextlib.suppress(OSError, ValueError, KeyError):
                    note = json.loads((directory / _NOTE_FILE).read_bytes())
                    if note["version"] == _NOTE_VERSION:
                        self._digest, self._ports = note["digest"], note["ports"]
                        self._sticky = frozenset(note["sticky"])
                log.info("ingress.proxy_adopted", pid=found.pid)
                return

    def _setup(self, root: Path, haproxy: Program) -> config.Setup:
        """Returns the proxy's setup: its listeners, jail directory, user and limits."""
        settings, found = self._settings, {}
        hosts = tuple(split(entry)[0] for entry in settings.advertise)
        for scheme, address, advertise in (
            ("http", settings.listen, settings.advertise),
            ("https", settings.https_listen, settings.https_advertise or hosts),
        ):
            if address:
                found[scheme] = listeners.listener(address, advertise, last_port=self._ports.get(scheme, 0))
        found = self._without_taken(found)
        user = None
        if users.is_root():
            user = ids.INGRESS if users.ids_available(range(ids.INGRESS, ids.INGRESS + 1)) else ids.NOBODY
        (jail := root / "jail").mkdir(exist_ok=True)
        jail.chmod(0o711)
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        return config.Setup(
            found,
            jail,
            user,
            haproxy.version,
            min(_CONNECTIONS_MAX, (files_max - _SPARE_FILES) // 2),
            trusted_proxies=settings.trusted_proxies,
            proxy_protocol_from=settings.proxy_protocol_from,
            header_bytes=settings.header_size_bytes,
        )

    def _without_taken(self, wanted: dict[str, Listener]) -> dict[str, Listener]:
        """Returns the listeners without those whose port another program has, unless that is all of them. HAProxy
        cannot be left to find that out: it pauses the listeners of its predecessor while it tries."""
        own = () if self.generation is None else self._ports or wanted
        tried = {
            listener: closed_ports.taken(scheme, listener) for scheme, listener in wanted.items() if scheme not in own
        }
        taken = {listener: closed for listener, closed in tried.items() if closed is not None}
        self.taken = taken if len(taken) < len(wanted) else {}
        return {scheme: listener for scheme, listener in wanted.items() if listener not in self.taken}

    def _accepted(self, routing: Routing) -> Routing:
        """Returns the routing with the routes that HAProxy refuses closed, and such certificates left out."""
        if not (refused := self._refused):
            return routing
        return dataclasses.replace(
            routing,
            routes=tuple(route.shut() if route in refused else route for route in routing.routes),
            certificates=tuple(cert for cert in routing.certificates if cert not in refused),
            rejected={**routing.rejected, **{item.id: why for item, why in refused.items()}},
        )

    async def _launch(
        self,
        haproxy: Program,
        routing: Routing,
        endpoints: Mapping[str, Endpoints],
        setup: config.Setup,
        *,
        force: bool,
    ) -> str:
        """Starts a new generation unless the running one has this configuration. Returns the cause of a failure, or
        ""."""
        began_s, root, old = time.monotonic(), setup.jail.parent, self.generation
        digest = await asyncio.to_thread(_digest, routing, setup)
        if old is not None and digest == self._digest and not force:
            if not self._backends:  # the process was adopted
                self._record_serving(routing, setup, {})
            self.serving = routing
            return ""
        earlier = processes.generations(root)
        directory = root / str(int(earlier[0].name) + 1 if earlier else 1)
        ports = {scheme: listener.port for scheme, listener in setup.listeners.items()}
        sticky = [route.backend for route in routing.routes if route.id in endpoints and endpoints[route.id].sticky]
        sticky += [route.backend + _WAKES for route in routing.routes if endpoints.get(route.id, Endpoints()).wakes]
        sources = ((route.backend, endpoints.get(route.id, Endpoints()).source) for route in routing.routes)
        sticky += [f"{backend} {source}" for backend, source in sources if source]  # likewise needs a reload
        note = json.dumps({"version": _NOTE_VERSION, "digest": digest, "ports": ports, "sticky": sticky})

        def start() -> str:
            """Writes the configuration, launches HAProxy in place of the old process, and returns any failure."""
            processes.write(directory, {**config.files(routing, endpoints, setup), _NOTE_FILE: note})
            pipe = access_log.open_pipe(root)
            try:
                return processes.launch(haproxy, directory, replaces=old, log=pipe)
            finally:
                os.close(pipe)

        with contextlib.ExitStack() as stack:
            predecessor = None if old is None else await Predecessor.open(old.directory)
            if predecessor is not None:
                stack.callback(predecessor.close)
            failure = await asyncio.to_thread(start)
            if failure or (new := await processes.adopt(directory)) is None:
                remove_tree(directory, ignore_errors=True)
                return failure or "it exited immediately"
            async with self._switching:
                if old is not None and predecessor is not None:
                    stack.pop_all()
                    await self.draining.add(old.pid, predecessor)
                self.generation, self._digest, self._ports, self._sticky = new, digest, ports, frozenset(sticky)
                self._record_serving(routing, setup, endpoints)
                self._start_counting(new, routing, adopted=False)
        metrics.RELOADS.inc()
        metrics.APPLY_SECONDS.observe(time.monotonic() - began_s)
        log.info("ingress.proxy_loaded", pid=new.pid, routes=len(routing.routes), **ports)
        await asyncio.to_thread(_remove_old_generations, root, earlier)
        return ""

    def _record_serving(self, routing: Routing, setup: config.Setup, endpoints: Mapping[str, Endpoints]) -> None:
        """Remembers the routing, listeners, backends and endpoints that the proxy now serves."""
        self.serving, self.listeners = routing, setup.listeners
        self._backends = {route.id: route.backend for route in routing.routes if not (route.closed or route.console)}
        self._backends |= {checker.backend: checker.backend for checker in routing.checkers}
        self._steered = {name: endpoints[route] for route, name in self._backends.items() if route in endpoints}

    def _start_counting(self, generation: Generation, routing: Routing, *, adopted: bool) -> None:
        """Registers a new or adopted HAProxy process with the route metrics and the request counts."""
        self.metrics.started(generation.pid, routing.routes)
        self._requests.started(generation.pid, routing.routes, adopted=adopted)


def _digest(routing: Routing, setup: config.Setup) -> str:
    """Returns a hash of the configuration files without endpoints, and of the routes' monitors."""
    exempt = [repr(route.monitors) for route in routing.routes]  # only the files of a service that may sleep have them
    return hashlib.sha256(json.dumps([config.files(routing, {}, setup), exempt], sort_keys=True).encode()).hexdigest()


def _remove_old_generations(root: Path, earlier: Sequence[Path]) -> None:
    """Deletes earlier configurations, and stops the least busy old processes beyond the limit."""
    for directory in earlier:
        remove_tree(directory, ignore_errors=True)
    replaced = processes.running(root)[:-1]
    if (excess := len(replaced) + 1 - PROCESSES_MAX) > 0:
        log.warning("ingress.old_connections_closed", processes=excess)
        processes.stop(sorted(replaced, key=_open_files)[:excess])


def _open_files(pid: int) -> int:
    """Returns the number of the process's open descriptors, or 0 if they cannot be listed."""
    try:
        return len(os.listdir(f"/proc/{pid}/fd"))
    except OSError:
        return 0


def _refusal(haproxy: Program, items: Sequence[Route | Certificate], setup: config.Setup) -> str:
    """Returns why HAProxy rejects a configuration with only these items, or "". Blocks."""
    routes = tuple(item for item in items if isinstance(item, Route))
    certificates = tuple(item for item in items if isinstance(item, Certificate))
    directory = setup.jail.parent / "trial"
    try:
        processes.write(directory, config.files(Routing(routes, certificates), {}, setup))
        return processes.check(haproxy, directory)
    finally:
        remove_tree(directory, ignore_errors=True)


def _find_rejected(
    haproxy: Program, items: Sequence[Route | Certificate], setup: config.Setup
) -> dict[Route | Certificate, str]:
    """Finds the items that HAProxy rejects by bisection, each with its reason. Blocks."""
    if not items or not (failure := _refusal(haproxy, items, setup)):
        return {}
    if len(items) == 1:
        return {items[0]: f"HAProxy refuses it: {failure.rpartition(' : ')[2]}"[:300]}
    half = len(items) // 2
    return _find_rejected(haproxy, items[:half], setup) | _find_rejected(haproxy, items[half:], setup)


def _is_about_ports(failure: str) -> bool:
    return "cannot bind socket" in failure


def _error(failure: str) -> FailedPrecondition:
    """Returns a PortTaken or ProxyFailed error for HAProxy's message about a failed start."""
    if not _is_about_ports(failure):
        return FailedPrecondition(f"HAProxy failed to start: {failure}"[:400], reason="ProxyFailed")
    cause = failure[failure.index("cannot bind") :]
    if "in use" in cause:
        remedy = "stop the program that has the port, or set the agent's ingress.listen and ingress.https_listen"
        return FailedPrecondition(f"HAProxy {cause}", reason="PortTaken", remedy=remedy)
    remedy = "set the agent's ingress.listen and ingress.https_listen; ports below 1024 need root"
    return FailedPrecondition(f"HAProxy {cause}", reason="ProxyFailed", remedy=remedy)
