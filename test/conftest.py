"""Fixtures and hooks of the whole suite."""

from __future__ import annotations

import gc
import os
import re
import shutil
import signal
import ssl
import tempfile
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any

import hypothesis
import pytest
import structlog
from hypothesis.internal.conjecture import providers

from cloudless.dev.fabric import LocalFabric
from cloudless.testing import fork_server, namespaces
from cloudless.testing.addresses import free_port
from cloudless.testing.soak import repetitions

pytest_plugins = ["cloudless.testing.runner.plugin"]

# Tests that spend much of their time in fsync but do not test the disk: their `tmp_path` is on a tmpfs.
IN_MEMORY = {
    "integration/test_builtin_tasks.py",
    "integration/test_*_ctl.py",
    "integration/test_access_matrix.py",
    "integration/test_agent_enrolling.py",
    "integration/test_api_tokens.py",
    "integration/test_second_factor.py",
    "integration/test_approval_links.py",
    "integration/test_apps_api.py",
    "integration/test_audiences.py",
    "integration/test_audit_log.py",
    "integration/test_authz.py",
    "integration/test_ca_rotation_steps.py",
    "integration/test_camunda.py",
    "integration/test_cluster_rpc.py",
    "integration/test_console_server.py",
    "integration/test_credentials.py",
    "integration/test_delete_replica.py",
    "integration/test_enrollment.py",
    "integration/test_enrollment_limits.py",
    "integration/test_event_log.py",
    "integration/test_http_gateway.py",
    "integration/test_issuing_certificate.py",
    "integration/test_joining.py",
    "integration/test_lost_answers.py",
    "integration/test_lost_coordinators.py",
    "integration/test_policies.py",
    "integration/test_readmission.py",
    "integration/test_repeated_writes.py",
    "integration/test_rolling_upgrade.py",
    "integration/test_rpc_interactive.py",
    "integration/test_rpc_workloads.py",
    "integration/test_scheduled_backups.py",
    "integration/test_scraping.py",
    "integration/test_secrets.py",
    "integration/test_sessions_grpc.py",
    "integration/test_several_coordinators.py",
    "integration/test_stored_defaults.py",
    "integration/test_three_coordinators.py",
    "unit/coordinator/backup/*.py",
    "unit/coordinator/storage/bucket/test_bucket_api.py",
    "unit/coordinator/workflows/stepjob/test_step_controller.py",
    "integration/test_workflow_api.py",
}
# `compose up` and `volume import` ask Docker. Tests that want an engine start their own, and never reach the user's.
os.environ["DOCKER_HOST"] = "unix:///dev/null/docker.sock"
# No test announces itself on this machine's network, or looks for a coordinator at an address that it did not set up.
os.environ["CLOUDLESS_DISCOVERY_METHODS"] = "calls"
# Default copies cost CPU, so only their own tests turn them on. Older releases would refuse a flag.
os.environ.setdefault("CLOUDLESS_BACKUP_DEFAULT_PROTECTION", "false")
SOAK = bool(os.environ.get("SOAK"))
_TMPFS = "/dev/shm"
_WARNING = re.compile(r'"level": "(warning|error|critical)"')


def pytest_configure() -> None:
    """Hypothesis draws constants from the source of all imported modules. Parsing them takes 15 s, and the examples
    then depend on which tests ran before. Only the long runs search that way."""
    if not SOAK:
        providers._get_local_constants = lambda: providers._local_constants


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    """A container may have only 64 MiB in /dev/shm; then the tests stay on the disk."""
    chosen = any(request.path.match(pattern) for pattern in IN_MEMORY)
    if chosen and os.access(_TMPFS, os.W_OK) and shutil.disk_usage(_TMPFS).free > 2**30:
        with tempfile.TemporaryDirectory(prefix="cloudless-test-", dir=_TMPFS) as directory:
            yield Path(directory)
    else:
        yield tmp_path


# pytest-asyncio's fixtures of these names return ephemeral ports, which any other socket may get before they are used.
@pytest.fixture
def unused_tcp_port() -> int:
    return free_port()


@pytest.fixture
def unused_udp_port() -> int:
    return free_port()


@pytest.fixture
def unused_tcp_port_factory() -> Callable[[], int]:
    return free_port


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the last warnings of a fabric's processes to a failure, because CI does not keep their logs."""
    report = yield
    if report.failed:
        values = (getattr(item, "funcargs", None) or {}).values()
        values = [each for value in values for each in (value if isinstance(value, tuple) else (value,))]
        for directory in {value.directory for value in values if isinstance(value, LocalFabric)}:
            for log in sorted(directory.glob("logs/*.log")):
                lines = [line[:300] for line in log.read_text(errors="replace").splitlines() if _WARNING.search(line)]
                if lines:
                    report.sections.append((f"Last warnings of {log.stem}", "\n".join(lines[-8:])))
    return report


@pytest.fixture(scope="session", autouse=True)
def default_signals() -> None:
    """`nohup` ignores SIGHUP, a shell's background job SIGINT and SIGQUIT, and every child process inherits that. A
    handler is not inherited: with one that does nothing, the run survives as before and children get the default."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    for number in (signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM, signal.SIGTSTP, signal.SIGUSR1, signal.SIGUSR2):
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda *_: None)
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # tests of Ctrl-C expect KeyboardInterrupt in this process
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def waits_without_hold() -> Iterator[None]:
    """`--wait` watches new containers for 5 s, which hundreds of tests would spend."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CLOUDLESS_WAIT_STABLE", "0")
        yield


@pytest.fixture(scope="session", autouse=True)
def small_trust_store() -> Iterator[None]:
    """Each HTTP client parses the system's bundle of CAs, which takes longer than most tests. So it gets only one of
    them, except as root on the host's network, where some tests download packages."""
    directory = ssl.get_default_verify_paths().capath
    authority = min(Path(directory).glob("*Root*.pem"), default=None) if directory else None
    with pytest.MonkeyPatch.context() as patch:
        if authority and (namespaces.is_isolated() or os.geteuid() != 0):
            patch.setenv("SSL_CERT_FILE", str(authority))
        yield


@pytest.fixture(scope="session", autouse=True)
def forked_programs() -> Iterator[None]:
    """The long runs execute each program instead, as a user does."""
    with fork_server.enabled(not SOAK):
        yield


@pytest.fixture(autouse=True)
def plain_tracebacks() -> None:
    """Unconfigured, structlog draws each logged exception with Rich, which stalls the event loop for 0.2 s or more."""
    for processor in structlog.get_config()["processors"]:
        if isinstance(processor, structlog.dev.ConsoleRenderer):
            processor.exception_formatter = structlog.dev.plain_traceback


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Thousands of tests and their modules stay to the end: the garbage collector need not look through them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(10_000)  # with the default of 700, collections take a seventh of a simulation
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    functions = {item.function for item in items if isinstance(item, pytest.Function)}
    for test in filter(hypothesis.is_hypothesis_test, functions):
        _scale_examples(test)


def _scale_examples(test: Any) -> None:
    """A Hypothesis profile cannot do this, because a test's own `max_examples` overrides the profile.
    It also removes the limits on time, which fail a correct test on a busy machine, and fixes the seed."""
    full = test._hypothesis_internal_use_settings
    count = repetitions(full.max_examples, at_least=10)
    test._hypothesis_internal_use_settings = hypothesis.settings(
        full,
        max_examples=count,
        deadline=None,
        **({} if SOAK else {"derandomize": True, "database": None}),
        suppress_health_check={*full.suppress_health_check, hypothesis.HealthCheck.too_slow},
    )
