"""Implements `cloudless-coordinator`: loads the settings and runs a coordinator until it is stopped.

Exit codes: 0 graceful shutdown; 1 failure; 2 invalid settings or an inaccessible file; 3 an address is in use; 4 the
data directory is in use, or its coordinator or fabric runs elsewhere; 5 stored data is corrupt or missing; 6 this
coordinator was removed from the fabric, or superseded by a recovery. The last log line gives the cause and the next
step.
"""

import os

import cloudless.aio.interrupts  # noqa: F401 (for what it does)

# gRPC reads these once, on import. Its log lines would be mixed into the JSON log. The default listener of version 1.80
# passes incoming data between threads; the older listener handles the data in the polling thread, which makes a call a
# fifth cheaper.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
os.environ.setdefault("GRPC_EXPERIMENTS", "-event_engine_listener")
# Otherwise gRPC restarts its threads in a child between fork and exec, where they crash or break our connections.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

import asyncio
import contextlib
import gc
import resource
import signal
import sys
from collections.abc import Coroutine, Mapping, Sequence
from typing import Any, Final

from cloudless.host import extras, function_annotations
from cloudless.host.deferred_imports import deferred

# Imported for protobuf without its C extension, for error pages of metrics, for hints on misspelt names, for shutil's
# archives, and for features that many fabrics never use: off-site copies, mail, international domains and reflection.
_RARELY_USED: Final = (
    "google.protobuf.internal.python_message",
    "html",
    "difflib",
    "bz2",
    "lzma",
    "cloudless.s3.xml_documents",
    "smtplib",
    "idna",
    "grpc_reflection.v1alpha.reflection",
)

# If they are installed, structlog imports rich and greenlet, which take 5 MiB.
with (
    extras.required("coordinator"),
    extras.hidden("rich", "greenlet"),
    deferred(*_RARELY_USED),
    function_annotations.dropped(),
):
    import structlog

    from cloudless.aio.clock import Clock, SystemClock
    from cloudless.backups.control_plane.recovery_key import FILE as KEY_FILE
    from cloudless.build import version
    from cloudless.config import CoordinatorConfig, load
    from cloudless.coordinator.assembly import Coordinator
    from cloudless.coordinator.wal import gc_tuning
    from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, Internal, InvalidArgument
    from cloudless.host import malloc_tuning
    from cloudless.host.file_errors import explained
    from cloudless.observe import exporting
    from cloudless.observe import log as logs

PROGRAM = "cloudless-coordinator"
ABOUT = "The coordinator of a Cloudless fabric: stores its state, enrols nodes and schedules workloads."
EXIT_FAILED = 1
EXIT_SETTINGS = 2
EXIT_ADDRESS_IN_USE = 3
EXIT_DIRECTORY_IN_USE = 4
EXIT_DAMAGED = 5
EXIT_REMOVED = 6
_MEMORY_MIB_MIN: Final = 700  # a device with 1 GiB reports more, and one with 512 MiB less

log = structlog.get_logger(__name__)


def main() -> None:
    """Runs the coordinator with the process's arguments, and exits with its status."""
    sys.exit(run(sys.argv[1:], os.environ))


def run(argv: Sequence[str], environment: Mapping[str, str]) -> int:
    """Runs until SIGTERM or SIGINT; returns the exit code."""
    try:
        config = load(CoordinatorConfig, PROGRAM, argv, environment, about=ABOUT, check=_check)
        logs.configure(config.log, "coordinator")
        stop_tracing = exporting.configure(config.tracing, PROGRAM, environment, instance=config.id)
        _borrow_expression_libraries()
    except CloudlessError as error:
        _say(f"{PROGRAM}: {error}")
        return exit_code(error)
    _allow_many_connections()
    _warn_of_little_memory(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2**20)
    malloc_tuning.limit_arenas()
    try:
        _runner()(_serve(config, SystemClock()))
    except CloudlessError as error:
        log.critical(
            "coordinator.failed", reason=error.reason, cause=error.message, remedy=error.remedy, code=error.code
        )
        return exit_code(error)
    except KeyboardInterrupt:
        return EXIT_FAILED  # a second Ctrl-C while stopping
    finally:
        stop_tracing()
        # At exit, gRPC waits two seconds for live objects, including uncollected reference cycles.
        gc.unfreeze()
        gc.collect()
    return 0


def _check(config: CoordinatorConfig) -> None:
    """Validates the rules that span settings, for --check-config. Raises InvalidArgument."""
    if config.store.engine == "etcd":
        from cloudless.coordinator.etcd.client import EtcdClient
        from cloudless.coordinator.etcd.layout import Keys

        Keys(config.store.etcd.prefix)
        EtcdClient(config.store.etcd)  # reads the certificates; connects only when it is used


def _warn_of_little_memory(memory_mib: int) -> None:
    if 0 < memory_mib < _MEMORY_MIB_MIN:
        log.warning(
            "coordinator.little_memory",
            cause=f"this device has {memory_mib}Mi of memory; beside apps or a bucket under load, writes can stall",
            remedy="run the coordinator on a device with 1Gi, or the apps and buckets on another node",
        )


def _borrow_expression_libraries() -> None:
    """On a Python for which CEL has no wheels, takes it from another. Raises FailedPrecondition: without it, this
    coordinator would fail the runs and policies that others evaluate."""
    if sys.version_info < (3, 15):
        return
    from cloudless.coordinator.access.core.policy import cel
    from cloudless.host import expression_libraries
    from cloudless.workflow.expressions.cel import syntax

    with expression_libraries.borrowed():
        try:
            syntax.environment()
            cel.scope_of({})
        except ValueError as error:
            remedy = "install the coordinator on Python 3.14, or use `cloudlessctl start`"
            raise FailedPrecondition(str(error), reason="FeatureMissing", remedy=remedy) from None


def _allow_many_connections() -> None:
    """Raises the open-file limit to the hard limit: each agent needs a descriptor, and shells default to about
    1,000."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def exit_code(error: CloudlessError) -> int:
    """Returns the exit status for this error."""
    if error.reason == "PortInUse":
        return EXIT_ADDRESS_IN_USE
    # A restart could succeed while the others are briefly down, and create a duplicate fabric or member.
    if error.reason in ("DataDirectoryInUse", "CoordinatorIdInUse", "OldCoordinatorsRun"):
        return EXIT_DIRECTORY_IN_USE
    if error.reason in ("MemberRemoved", "CoordinatorRemoved", "CoordinatorSuperseded"):
        return EXIT_REMOVED
    if isinstance(error, Corrupt) or error.reason == "MemberLostDisk":
        return EXIT_DAMAGED
    if isinstance(error, InvalidArgument) or error.reason == "FileNotPermitted":
        return EXIT_SETTINGS
    return EXIT_FAILED


async def _serve(config: CoordinatorConfig, clock: Clock) -> None:
    """Starts the coordinator, prints any first credentials, and stops it on SIGTERM or SIGINT."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    log.info("coordinator.starting", version=version(), pid=os.getpid(), data_dir=str(config.data_dir))
    coordinator = await _started(config, clock, stop)
    if coordinator is None:
        log.info("coordinator.stopped")
        return
    gc_tuning.prefer_latency()
    collecting = asyncio.create_task(gc_tuning.collect_old_cycles())
    trimming = asyncio.create_task(malloc_tuning.trim_when_quiet(collects=False))
    try:
        if coordinator.new_admin_context is not None:
            _say(f"The first admin's context is in {coordinator.new_admin_context}")
        if (key := coordinator.new_recovery_key) is not None:
            _say(f"The recovery key is in {config.data_dir / KEY_FILE}. Store it elsewhere, then delete that file.")
            if sys.stdout.isatty():  # any other output may be a log
                _say(f"Recovery key: {key.text}")
        await coordinator.wait(stop)
        log.info("coordinator.stopping")
    finally:
        collecting.cancel()
        trimming.cancel()
        await coordinator.stop()
    log.info("coordinator.stopped")


async def _started(config: CoordinatorConfig, clock: Clock, stop: asyncio.Event) -> Coordinator | None:
    """Starts a coordinator, or returns None if `stop` is set first; startup can take long for a joining one."""
    starting = asyncio.create_task(Coordinator.start(config, clock=clock))
    stopping = asyncio.create_task(stop.wait())
    try:
        await asyncio.wait((starting, stopping), return_when=asyncio.FIRST_COMPLETED)
        if starting.done():
            return _result_of(starting)
        log.info("coordinator.stopping")
        starting.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await (await starting).stop()  # startup finished before the cancellation
        return None
    finally:
        stopping.cancel()


def _result_of(starting: asyncio.Task[Coordinator]) -> Coordinator:
    """Returns the started coordinator, or raises its startup error, with an OSError made into a CloudlessError."""
    try:
        return starting.result()
    except OSError as error:
        raise explained(error) or Internal(
            f"startup failed: {error}", remedy="see the preceding log lines for the step that failed"
        ) from error


def _runner() -> Any:
    """Returns uvloop's runner where it is installed, else asyncio's."""
    try:
        import uvloop
    except ImportError:

        def plain(main: Coroutine[object, object, None]) -> None:
            """Runs the coroutine on asyncio's own event loop."""
            asyncio.run(main)

        return plain
    return uvloop.run


def _say(text: str) -> None:
    """Prints a message for the user on stdout; the log goes to stderr."""
    sys.stdout.write(text + "\n")
    sys.stdout.flush()
