"""The programs' external behaviour: exit statuses, systemd's reaction to them, and a log that has only JSON."""

from __future__ import annotations

import configparser
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.agent import main as agent
from cloudless.coordinator import main as coordinator
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    Corrupt,
    FailedPrecondition,
    InvalidArgument,
    PermissionDenied,
    TokenRefused,
    Unauthenticated,
    Unavailable,
)

UNITS = Path(__file__).parents[3] / "deployments" / "systemd"


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (InvalidArgument("x", reason="BadSetting"), agent.EXIT_SETTINGS),
        (FailedPrecondition("x", reason="PortInUse"), agent.EXIT_ADDRESS_IN_USE),
        (FailedPrecondition("x", reason="AlreadyRunning"), agent.EXIT_DIRECTORY_IN_USE),
        (Corrupt("x"), agent.EXIT_DAMAGED),
        (FailedPrecondition("x", reason="NotEnrolled"), agent.EXIT_NOT_ADMITTED),
        (TokenRefused("x", reason="TokenUsedUp"), agent.EXIT_NOT_ADMITTED),
        (Unauthenticated("x", reason="RootPinMismatch"), agent.EXIT_NOT_ADMITTED),
        (AlreadyExists("x", reason="NodeKeyMismatch"), agent.EXIT_NOT_ADMITTED),
        (PermissionDenied("x"), agent.EXIT_NOT_ADMITTED),
        (FailedPrecondition("x", reason="DataFolderUnusable"), agent.EXIT_FAILED),
        (Unavailable("x"), agent.EXIT_FAILED),
    ],
)
def test_each_kind_of_failure_has_its_exit_code(error: CloudlessError, code: int) -> None:
    assert agent.exit_code(error) == code


@pytest.mark.parametrize(
    ("program", "final"),
    [
        (
            agent,
            {agent.EXIT_SETTINGS, agent.EXIT_DIRECTORY_IN_USE, agent.EXIT_DAMAGED, agent.EXIT_NOT_ADMITTED},
        ),
        (
            coordinator,
            {
                coordinator.EXIT_SETTINGS,
                coordinator.EXIT_DIRECTORY_IN_USE,
                coordinator.EXIT_DAMAGED,
                coordinator.EXIT_REMOVED,
            },
        ),
    ],
)
def test_systemd_restarts_only_on_recoverable_failures(program, final: set[int]) -> None:
    unit = configparser.ConfigParser(strict=False, interpolation=None)
    unit.optionxform = str  # type: ignore[assignment, method-assign]
    unit.read(UNITS / f"{program.PROGRAM}.service")
    assert set(map(int, unit["Service"]["RestartPreventExitStatus"].split())) == final
    assert "Documentation" not in unit["Unit"], "no page is installed with the programs"
    reload = "/bin/kill -HUP $MAINPID" if program is agent else ""  # SIGHUP would terminate a coordinator
    assert unit["Service"].get("ExecReload", "") == reload


@pytest.mark.slow
@pytest.mark.parametrize("module", ["cloudless.agent.main", "cloudless.coordinator.main"])
@pytest.mark.parametrize(("given", "expected"), [(None, "NONE"), ("DEBUG", "DEBUG")])
def test_grpc_log_lines_are_omitted_unless_requested(module: str, given: str | None, expected: str) -> None:
    environment = {key: value for key, value in os.environ.items() if key != "GRPC_VERBOSITY"}
    if given is not None:
        environment["GRPC_VERBOSITY"] = given
    code = (
        "import sys, os, importlib.abc\n"
        "class Seen(importlib.abc.MetaPathFinder):\n"
        "    def find_spec(self, name, path, target=None):\n"
        "        if name == 'grpc': print(os.environ.get('GRPC_VERBOSITY')); sys.stdout.flush(); os._exit(0)\n"
        "sys.meta_path.insert(0, Seen())\n"
        f"import {module}\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True, timeout=60
    )
    assert done.stdout.strip() == expected


@pytest.mark.slow
@pytest.mark.parametrize("module", ["cloudless.agent.main", "cloudless.coordinator.main"])
def test_grpc_starts_no_threads_in_a_forked_child_of_a_daemon(module: str) -> None:
    code = (
        f"import {module}, grpc.aio, asyncio, os\n"
        "async def main():\n"
        "    server = grpc.aio.server()\n"
        "    port = server.add_insecure_port('127.0.0.1:0')\n"
        "    await server.start()\n"
        "    async with grpc.aio.insecure_channel(f'127.0.0.1:{port}') as channel:\n"
        "        await channel.channel_ready()\n"
        "        if not (child := os.fork()):\n"
        "            os._exit(len(os.listdir('/proc/self/task')))\n"
        "        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))\n"
        "    await server.stop(None)\n"
        "asyncio.run(main())\n"
    )
    environment = {key: value for key, value in os.environ.items() if not key.startswith("GRPC_")}
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True, timeout=60
    )
    assert done.stdout.strip() == "1"


@pytest.mark.slow
def test_the_installed_grpc_has_the_listener_that_the_coordinator_asks_for() -> None:
    code = "import cloudless.coordinator.main, grpc; print(grpc.server(None).add_insecure_port('127.0.0.1:0'))"
    environment = {key: value for key, value in os.environ.items() if not key.startswith("GRPC_")}
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True, timeout=60
    )
    assert int(done.stdout) > 0
    assert "Unknown experiment" not in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "argument"),
    [("cloudless.agent.main", "--runtime-subnet=nonsense"), ("cloudless.coordinator.main", "--listen-api=nonsense")],
)
def test_bad_settings_leave_nothing_behind(tmp_path: Path, module: str, argument: str) -> None:
    code = f"import sys; from {module} import main; sys.exit(main())"
    done = subprocess.run(
        [sys.executable, "-c", code, f"--data-dir={tmp_path / 'data'}", argument],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 2
    assert argument.split("=")[0] in done.stdout + done.stderr
    assert list(tmp_path.iterdir()) == []


def test_an_agent_whose_token_file_is_missing_names_it(tmp_path: Path) -> None:
    code = "import sys; from cloudless.agent.main import main; sys.exit(main())"
    token = tmp_path / "jion.token"
    done = subprocess.run(
        [sys.executable, "-c", code, f"--data-dir={tmp_path / 'data'}", f"--join-token-file={token}"],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == agent.EXIT_NOT_ADMITTED
    assert f"this node is not enrolled, and there is no file {token}" in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("module", ["cloudless.agent.main", "cloudless.coordinator.main", "cloudless.ctl.main"])
def test_an_interrupt_while_a_program_loads_shows_no_traceback(module: str) -> None:
    code = (
        "import sys, importlib.abc\n"
        "class Impatient(importlib.abc.MetaPathFinder):\n"
        "    def find_spec(self, name, path, target=None):\n"
        "        if name in ('typer', 'grpc'): raise KeyboardInterrupt\n"
        "sys.meta_path.insert(0, Impatient())\n"
        f"import {module}\n"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (-signal.SIGINT, "", "")
