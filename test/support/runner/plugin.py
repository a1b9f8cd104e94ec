"""The pytest plugin that isolates each worker, selects and orders the tests, and records the results."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import signal
from collections.abc import Generator
from pathlib import Path
from typing import Any

import psutil
import pytest

from cloudless.testing import namespaces, scheduling
from cloudless.testing.runner.gate import FAST, SIMULATED
from cloudless.testing.runner.results import Results


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("cloudless")
    group.addoption("--host-network", action="store_true", help="stay in the host's network and mount namespaces")
    group.addoption("--shard", metavar="N/COUNT", help="run one share of the files and groups, such as 2/6")
    group.addoption("--results", type=Path, metavar="FILE", help="save the results for the summary of scripts/test")


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    if config.pluginmanager.has_plugin("dsession"):  # xdist's controller runs no test
        return
    if hasattr(config, "workerinput"):
        # The kernel divides the processors between sessions (autogroup), and each daemon of a fabric has its own.
        # In one session, all workers together would get no more than one daemon.
        os.setsid()
    # The check_*.py files download packages, and the console's kept fabric runs on the host.
    needs_host = os.environ.get("CONSOLE_FABRIC") or any(Path(each).name.startswith("check_") for each in config.args)
    if not (needs_host or config.getoption("host_network")):
        namespaces.isolate()


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """Ctrl-C does not reach the workers' sessions. They get it from here, with time to remove their fabrics."""
    try:
        return (yield)
    except KeyboardInterrupt as error:
        # pytest and xdist raise subclasses when they stop gracefully, as for --exitfirst.
        if type(error) is KeyboardInterrupt and (controller := session.config.pluginmanager.get_plugin("dsession")):
            for worker in psutil.Process().children():
                with contextlib.suppress(psutil.Error):
                    worker.send_signal(signal.SIGINT)
            for node in controller.sched.nodes if controller.sched else ():
                with contextlib.suppress(Exception):
                    node.channel.waitclose(50)
        raise


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, object, object]:
    result = yield
    is_last = nextitem and nextitem.path != item.path and scheduling.scope(nextitem) != scheduling.scope(item)
    if is_last and not item.nodeid.startswith((*FAST, *SIMULATED)):
        namespaces.reset_network()
    return result


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for item in items:
        if not item.nodeid.startswith(FAST):
            item.add_marker(pytest.mark.slow)
        if item.nodeid.startswith("test/browser/"):
            item.add_marker(pytest.mark.xdist_group("browser"))
            item.add_marker(pytest.mark.timeout(900))  # whichever comes first also starts and seeds the fabric
    chosen = [item for item in items if os.environ.get("SOAK") or not item.get_closest_marker("soak")]
    if shard := config.getoption("shard"):
        if not (numbers := re.fullmatch(r"(\d+)/(\d+)", shard)) or not 0 < int(numbers[1]) <= int(numbers[2]):
            raise pytest.UsageError(f"--shard={shard}: give a number and a count, such as 2/6")
        chosen = scheduling.shard(chosen, int(numbers[1]), int(numbers[2]))
    if left_out := set(items).difference(chosen):
        config.hook.pytest_deselected(items=list(left_out))
    items[:] = sorted(chosen, key=scheduling.rank) if hasattr(config, "workerinput") else chosen


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> scheduling.FileScheduling | None:
    return scheduling.FileScheduling(config, log) if config.getoption("dist") == "loadgroup" else None


def pytest_sessionfinish(session: pytest.Session) -> None:
    config = session.config
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    if (file := config.getoption("results")) and reporter and not hasattr(config, "workerinput"):
        Results.of(reporter.stats, os.environ, collected=session.testscollected).save(file)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.getoption("durations") is not None:
        _show_slowest_files(terminalreporter)


def _show_slowest_files(reporter: pytest.TerminalReporter) -> None:
    """Most of a file's time is often in its fixtures and many tests, which `--durations` does not add up."""
    seconds = dict[str, float]()
    for report in itertools.chain.from_iterable(reporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[report.fspath] = seconds.get(report.fspath, 0) + report.duration
    reporter.section("slowest 10 files")
    for file in sorted(seconds, key=seconds.__getitem__, reverse=True)[:10]:
        reporter.line(f"{seconds[file]:7.1f}s {file}")
