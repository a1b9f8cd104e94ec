"""Combines several runtimes behind one protocol, and routes each replica by its source: image, module or process.

The router locates each replica by calling `list` on the runtimes, so a restarted agent finds every replica. While a
runtime does not respond, `list` raises, because omitted replicas would be treated as gone. The error carries the other
runtimes' results.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from pathlib import Path

from cloudless.agent.images import ahead, holds
from cloudless.agent.images.pins import pinning
from cloudless.agent.images.platform_check import checking
from cloudless.agent.images.reference import PullSecrets
from cloudless.agent.runtime import bucket_variables, step_variables
from cloudless.agent.runtime.connections import CountsConnections
from cloudless.agent.runtime.wasm.modules import is_module
from cloudless.agent.runtime_api import (
    BLOB_NOT_FOUND,
    ContainerStats,
    ContainerView,
    DiskUse,
    ExecRequest,
    ExecSession,
    FileAccess,
    Image,
    ImageBlob,
    KeepsFiles,
    PartialListing,
    Runtime,
    RuntimeEvent,
    Sandbox,
    SandboxView,
    StepDirectory,
)
from cloudless.core.batch import FROZEN
from cloudless.core.containers.sources import Source, narrowed, sources_for
from cloudless.core.model import Feature, RuntimeInfo
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.core.unsandboxed import RUNTIME as _UNSANDBOXED
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, Unavailable
from cloudless.observe import redaction

_OWN_RUNTIME = {Source.PROCESS: "process", Source.MODULE: "wasm"}  # images go to any other runtime
_EVENTS_MAX = 1024
_LIST_TIMEOUT_S = 25.0  # per runtime; below the caller's timeout for the whole listing
# The errors from pulling a module as an image, or where proot may not run.
_NO_IMAGE = ("BadManifest", "PlatformMissing", "FeatureMissing")


class RouterRuntime:
    """Routes replicas to `runtimes`, which is in order of preference. Processes go to `process`, modules to `wasm`, and
    images to the first other runtime. If a replica names several sources, the most isolated source that this node can
    run is used. proot is the last resort."""

    name = "router"

    def __init__(
        self,
        runtimes: Sequence[Runtime],
        *,
        s3_endpoint: bucket_variables.Endpoint = bucket_variables.no_endpoint,
        step_input: step_variables.ReadInput = step_variables.no_input,
        step_download: step_variables.Download | None = None,
        is_frozen: Callable[[str], bool] = lambda replica_id: False,
        on_start: Callable[[str], None] = lambda replica_id: None,
    ) -> None:
        """`on_start` gets the replica's id after a container or an exec has started."""
        self.s3_endpoint, self.step_input, self.step_download = s3_endpoint, step_input, step_download
        self.is_frozen, self.on_start = is_frozen, on_start
        self._runtimes = tuple(runtimes)
        self._holders: dict[str, Runtime] = {}
        # by replica: a runtime whose sandbox creation failed, but may have taken effect
        self._tried: dict[str, Runtime] = {}
        self._listed: set[Runtime] = set()  # runtimes that have answered `list` at least once
        self._listeners: set[asyncio.Queue[RuntimeEvent | Exception | None]] = set()

    def add(self, runtime: Runtime) -> None:
        """Adds a started runtime. Ends the event streams, so that listeners subscribe and list again."""
        self._runtimes = (*self._runtimes, runtime)
        for queue in self._listeners:
            queue.put_nowait(None)

    async def start(self) -> None:
        for runtime in self._runtimes:
            await runtime.start()

    async def close(self) -> None:
        for runtime in self._runtimes:
            await runtime.close()

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        """Returns the router's own summary; `describe_all` describes the runtimes."""
        infos, features = await self.describe_all()
        available = any(info.available for info in infos)
        return RuntimeInfo(self.name, "", available, ", ".join(info.name for info in infos if info.available)), features

    async def describe_all(self) -> tuple[tuple[RuntimeInfo, ...], tuple[Feature, ...]]:
        """Returns every runtime's info, and their combined features: a feature is available if any runtime enforces
        it."""
        described = [await _described(runtime) for runtime in self._runtimes]
        features: dict[str, Feature] = {}
        for _, offered in described:
            for feature in offered:
                known = features.get(feature.name)
                if known is None or (feature.available and not known.available):
                    features[feature.name] = feature
        return tuple(info for info, _ in described), tuple(features[name] for name in sorted(features))

    def runtime_name(self, spec: WorkloadSpec) -> str:
        """Returns the name of the runtime that runs this spec; empty if this node has no suitable runtime."""
        try:
            return self._choose_runtime(spec).name
        except CloudlessError:
            return ""

    def _choose_runtime(self, spec: WorkloadSpec) -> Runtime:
        """Returns the runtime for the spec's sources, preferring a sandboxed one, or raises if none fits."""
        sources = sources_for(spec)
        if not sources:
            raise InvalidArgument("one replica cannot mix images, modules and processes", reason="MixedRuntimes")
        found = [runtime for source in sources if (runtime := self._runtime_of(source)) is not None]
        if found:
            return min(found, key=lambda runtime: runtime.name == _UNSANDBOXED)
        raise FailedPrecondition(
            f"this node has no runtime for its {' or '.join(sources)}", reason="RuntimeUnavailable"
        )

    def _runtime_of(self, source: Source) -> Runtime | None:
        """Returns the runtime that serves the source, preferring a sandboxed one, or None."""
        wanted = _OWN_RUNTIME.get(source)
        taken = _OWN_RUNTIME.values()
        found = (
            runtime for runtime in self._runtimes if (runtime.name == wanted if wanted else runtime.name not in taken)
        )
        return min(found, key=lambda runtime: runtime.name == _UNSANDBOXED, default=None)

    @staticmethod
    def _source(runtime: Runtime) -> Source:
        """Returns the kind of source that the runtime runs: image, module or process."""
        return next((source for source, name in _OWN_RUNTIME.items() if name == runtime.name), Source.IMAGE)

    def _holding(self, replica_id: str) -> Runtime:
        """Returns the runtime that has the replica's sandbox. Raises NotFound."""
        runtime = self._holders.get(replica_id)
        if runtime is None:
            raise NotFound(f"replica {replica_id} has no sandbox on this node", reason="ReplicaNotFound")
        return runtime

    async def list(self) -> Sequence[SandboxView]:
        """Returns the sandboxes of all runtimes, or raises `PartialListing` if only some answer."""
        views: list[SandboxView] = []
        silent: dict[Runtime, CloudlessError] = {}
        answers = await asyncio.gather(*map(_views, self._runtimes))
        for runtime, answer in zip(self._runtimes, answers, strict=True):
            if isinstance(answer, CloudlessError):
                silent[runtime] = answer
                continue
            self._listed.add(runtime)
            for view in answer:
                self._holders[view.replica_id] = runtime
                views.append(view)
        if not silent:
            self._tried.clear()
            return views
        first = next(iter(silent.values()))
        if len(silent) == len(self._runtimes):
            raise first
        error = PartialListing(first.message, reason=first.reason, remedy=first.remedy)
        error.views = views
        known = self._tried | self._holders
        error.answered = frozenset(replica for replica, runtime in known.items() if runtime not in silent)
        if silent.keys() <= self._listed:
            error.hidden = frozenset(known) - error.answered
        raise error

    async def ensure_sandbox(self, sandbox: Sandbox) -> SandboxView:
        """Ensures the sandbox in the runtime that holds or suits the replica, and remembers that runtime."""
        runtime = self._holders.get(sandbox.replica_id) or self._choose_runtime(sandbox.spec)
        try:
            view = await runtime.ensure_sandbox(_narrowed(sandbox, self._source(runtime)))
        except BaseException:
            self._tried[sandbox.replica_id] = runtime
            raise
        self._holders[sandbox.replica_id] = runtime
        return view

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Callable[[str, str], None]) -> str:
        """Prepares the image in the replica's runtime, downloads a step's files, and returns the note."""
        runtime = self._holders.get(sandbox.replica_id) or self._choose_runtime(sandbox.spec)
        source = self._source(runtime)
        note = await runtime.prepare_image(
            _narrowed(sandbox, source), _container(sandbox, container, source), tell=tell
        )
        # Like a pull, this may take longer than a start may.
        if sandbox.spec.step is not None and self.step_download is not None:
            await self.step_download(sandbox, tell)
        return note

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        """Adds the S3 endpoint and a step's variables, and starts the container in the replica's runtime."""
        runtime = self._holders.get(sandbox.replica_id) or self._choose_runtime(sandbox.spec)
        source = self._source(runtime)
        context = sandbox.spec.security_context
        own_network = source is Source.IMAGE and runtime.name != _UNSANDBOXED and not (context and context.host_network)
        sandbox = await bucket_variables.with_endpoint(sandbox, self.s3_endpoint, own_network=own_network)
        sandbox, container = _narrowed(sandbox, source), _container(sandbox, container, source)
        if step_variables.has_directory(sandbox.spec):
            sandbox = await step_variables.prepared(sandbox, await runtime.step_directory(sandbox), self.step_input)
        view = await runtime.start_container(sandbox, container, attempt=attempt)
        self.on_start(sandbox.replica_id)
        return view

    async def stop_container(self, replica_id: str, container: str, *, grace_ms: int) -> None:
        await self._holding(replica_id).stop_container(replica_id, container, grace_ms=grace_ms)

    async def remove_sandbox(self, replica_id: str) -> None:
        """Removes the sandbox from the runtime that holds it, or from every runtime if none is known to."""
        runtime = self._holders.get(replica_id)
        for target in (runtime,) if runtime is not None else self._runtimes:
            await target.remove_sandbox(replica_id)
        self._holders.pop(replica_id, None)
        self._tried.pop(replica_id, None)

    async def set_files_aside(self, replica_id: str, files_id: str) -> None:
        if isinstance(runtime := self._holders.get(replica_id), KeepsFiles):
            await runtime.set_files_aside(replica_id, files_id)

    def kept_files(self) -> frozenset[str]:
        keeping = (runtime for runtime in self._runtimes if isinstance(runtime, KeepsFiles))
        return frozenset(files_id for runtime in keeping for files_id in runtime.kept_files())

    async def discard_files(self, files_id: str) -> None:
        for runtime in self._runtimes:
            if isinstance(runtime, KeepsFiles):
                await runtime.discard_files(files_id)

    async def processes(self, replica_id: str) -> Sequence[int]:
        return await self._holding(replica_id).processes(replica_id)

    async def accepted_connections(self, replica_id: str, *, with_outgoing: bool) -> int | None:
        runtime = self._holding(replica_id)
        if not isinstance(runtime, CountsConnections):
            return None
        return await runtime.accepted_connections(replica_id, with_outgoing=with_outgoing)

    async def set_frozen(self, replica_id: str, frozen: bool) -> None:
        await self._holding(replica_id).set_frozen(replica_id, frozen)

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        """Passes the whole set of serving replicas to every runtime."""
        for runtime in self._runtimes:
            await runtime.set_serving(replica_ids)

    def log_path(self, replica_id: str, container: str) -> Path:
        return self._holding(replica_id).log_path(replica_id, container)

    async def exec(self, request: ExecRequest) -> ExecSession:
        """Starts a command in the runtime that holds the replica, and refuses if the replica is frozen."""
        if self.is_frozen(request.replica_id):
            remedy = "if you have paused it, run `cloudlessctl compose unpause`; else wait until its device works again"
            raise FailedPrecondition(f"replica {request.replica_id} is frozen", reason=FROZEN, remedy=remedy)
        with _redacted_errors(replica=request.replica_id):
            session = await self._holding(request.replica_id).exec(request)
        self.on_start(request.replica_id)
        return session

    async def stats(self, replica_id: str, container: str) -> ContainerStats:
        return await self._holding(replica_id).stats(replica_id, container)

    async def disk_use(self, replica_id: str) -> Sequence[DiskUse]:
        return await self._holding(replica_id).disk_use(replica_id)

    async def update_files(self, sandbox: Sandbox) -> None:
        """Updates the replica's files in the runtime that holds it, and does nothing if none does."""
        if (runtime := self._holders.get(sandbox.replica_id)) is not None:
            await runtime.update_files(_narrowed(sandbox, self._source(runtime)))

    async def over_limit(self, sandbox: Sandbox) -> str:
        """Returns which storage limit the replica has exceeded according to its runtime, if any."""
        runtime = self._holding(sandbox.replica_id)
        return await runtime.over_limit(_narrowed(sandbox, self._source(runtime)))

    async def files(self, replica_id: str, container: str) -> FileAccess:
        return await self._holding(replica_id).files(replica_id, container)

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        runtime = self._holding(sandbox.replica_id)
        return await runtime.step_directory(_narrowed(sandbox, self._source(runtime)))

    async def events(self) -> AsyncIterator[RuntimeEvent]:
        """Yields the merged events of all runtimes, until one of their streams ends or fails."""
        queue: asyncio.Queue[RuntimeEvent | Exception | None] = asyncio.Queue()

        async def pump(runtime: Runtime) -> None:
            """Forwards a runtime's events to the queue until they end or it is full, then queues the end."""
            end: Exception | None = None
            try:
                async for event in runtime.events():
                    if queue.qsize() >= _EVENTS_MAX:
                        break  # the listener is too slow, and must resync instead
                    queue.put_nowait(event)
            except CloudlessError as error:
                end = error
            queue.put_nowait(end)

        self._listeners.add(queue)
        pumps = [asyncio.ensure_future(pump(runtime)) for runtime in self._runtimes]
        try:
            while True:
                item = await queue.get()
                if isinstance(item, Exception):
                    raise item
                if item is None:
                    return
                yield item
        finally:
            self._listeners.discard(queue)
            for task in pumps:
                task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.gather(*pumps, return_exceptions=True)

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        """Imports the file into the module runtime if it is a module, and else into the image runtime."""
        source, what = Source.IMAGE, "stores images"
        if await asyncio.to_thread(is_module, archive):
            source, what = Source.MODULE, "runs modules"
        runtime = self._runtime_of(source)
        if runtime is None:
            raise FailedPrecondition(f"this node has no runtime that {what}", reason="RuntimeUnavailable")
        return await runtime.import_image(archive, reference=reference)

    async def pull_image(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        with _redacted_errors(replica=""):
            return await self._pull(reference, tell=tell)

    async def fetch_ahead(self, sandbox: Sandbox, *, tell: Callable[[str, str], None]) -> str:
        with _redacted_errors(replica=""):
            return await ahead.fetch_ahead(self._choose_runtime(sandbox.spec), sandbox, tell=tell)

    async def was_pulled(self, reference: str) -> bool:
        return await holds.was_pulled(self._runtime_of(Source.IMAGE), reference)

    async def resolve_tag(self, reference: str, *, cached: bool, secrets: PullSecrets | None) -> str:
        with _redacted_errors(replica=""):
            return await pinning(self._runtime_of(Source.IMAGE)).resolve_tag(reference, cached=cached, secrets=secrets)

    async def check_platform(self, name: str, digest: str, *, cached: bool, secrets: PullSecrets | None) -> None:
        with _redacted_errors(replica=""):
            await checking(self._runtime_of(Source.IMAGE)).check_platform(name, digest, cached=cached, secrets=secrets)

    async def pull_digest(
        self, reference: str, digest: str, *, tell: Callable[[str, str], None], secrets: PullSecrets | None
    ) -> None:
        with _redacted_errors(replica=""):
            await pinning(self._runtime_of(Source.IMAGE)).pull_digest(reference, digest, tell=tell, secrets=secrets)

    async def _pull(self, reference: str, *, tell: Callable[[str, str], None]) -> Image:
        """Pulls a name as an image, or failing that as a module: only the registry's response shows which it is."""
        images, modules = self._runtime_of(Source.IMAGE), self._runtime_of(Source.MODULE)
        if images is None and modules is None:
            raise FailedPrecondition("this node has no runtime that stores images", reason="RuntimeUnavailable")
        if images is not None:
            try:
                return await images.pull_image(reference, tell=tell)
            except FailedPrecondition as error:
                if modules is None or error.reason not in _NO_IMAGE:
                    raise
                refusal = error
            with contextlib.suppress(FailedPrecondition):
                return await modules.pull_image(reference, tell=tell)
            raise refusal
        assert modules is not None
        return await modules.pull_image(reference, tell=tell)

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        """Prunes the images of each runtime in turn until `enough`, and returns all that were removed."""
        removed: list[Image] = []
        for runtime in self._runtimes:
            if enough is None or not enough():
                removed += await runtime.prune_images(keep, unused_for_ms=unused_for_ms, enough=enough)
        return removed

    async def images(self) -> Sequence[Image]:
        found: list[Image] = []
        for runtime in self._runtimes:
            found += await runtime.images()
        return found

    async def image_blob(self, repository: str, digest: str) -> ImageBlob:
        runtime = self._runtime_of(Source.IMAGE)
        if runtime is None:
            raise NotFound("this node has no runtime that stores images", reason=BLOB_NOT_FOUND)
        return await runtime.image_blob(repository, digest)


@contextlib.contextmanager
def _redacted_errors(*, replica: str) -> Iterator[None]:
    """Redacts secrets from errors in the block that go to a user through a coordinator, not through the replica's
    status."""
    try:
        yield
    except CloudlessError as error:
        error.message = redaction.redact(error.message, redaction.known(replica=replica, namespace=""))
        error.args = (error.message,)
        raise


async def _described(runtime: Runtime) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
    """Describes a runtime, as unavailable if its probes fail: it has not been shown to work, so it gets no new
    replicas."""
    try:
        return await runtime.describe()
    except (OSError, CloudlessError) as error:
        return RuntimeInfo(runtime.name, "", False, str(error)), ()


async def _views(runtime: Runtime) -> Sequence[SandboxView] | CloudlessError:
    """Returns a runtime's sandboxes, or the error if it fails or times out."""
    try:
        async with asyncio.timeout(_LIST_TIMEOUT_S):
            return await runtime.list()
    except CloudlessError as error:
        return error
    except OSError as error:  # includes TimeoutError
        return Unavailable(f"cannot list the replicas of runtime {runtime.name}: {str(error) or 'timed out'}")


def _container(sandbox: Sandbox, container: Container, source: Source) -> Container:
    """Returns the container as its runtime gets it: with one source, and with the additions for buckets, steps and
    batches."""
    container = bucket_variables.with_sources(sandbox, narrowed(step_variables.with_loop(sandbox, container), source))
    return step_variables.with_source(sandbox, container, mounted=source is Source.IMAGE)


def _narrowed(sandbox: Sandbox, source: Source) -> Sandbox:
    """Returns the sandbox with every container narrowed to one source, and with its step's volume."""
    sandbox = step_variables.with_volume(sandbox, mounted=source is Source.IMAGE)
    containers = tuple(narrowed(container, source) for container in sandbox.spec.containers)
    init_containers = tuple(narrowed(container, source) for container in sandbox.spec.init_containers)
    if (containers, init_containers) == (sandbox.spec.containers, sandbox.spec.init_containers):
        return sandbox
    return replace(sandbox, spec=replace(sandbox.spec, containers=containers, init_containers=init_containers))
