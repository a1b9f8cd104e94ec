"""`cloudless-agent doctor`: checks this device and reports each problem with its remedy.

It changes nothing, and works without a running agent or a reachable coordinator.

Exit codes: 0 no problems (warnings do not count); 1 a problem; 2 usage error or invalid settings.
"""

import argparse
import asyncio
import ctypes
import fcntl
import json
import os
import shutil
import socket
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import grpc.aio

from cloudless.agent.cli import subsystems_file
from cloudless.agent.cli.doctor_containers import containerd_features, rootless_findings
from cloudless.agent.cli.doctor_logs import log_push_findings
from cloudless.agent.cli.doctor_storage import storage_findings
from cloudless.agent.cli.doctor_upgrades import upgrade_findings
from cloudless.agent.core.pressure import Limits, Reading, disk
from cloudless.agent.device import System
from cloudless.agent.device.features import device_features
from cloudless.agent.device.power import is_android
from cloudless.agent.identity import enrollment
from cloudless.agent.rootless import mode
from cloudless.agent.state.journal import journaled_coordinators
from cloudless.agent.supervisor.eviction import volumes
from cloudless.config import AgentConfig, load
from cloudless.core.model import Feature, RuntimeInfo
from cloudless.errors import CloudlessError, NotFound
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis, exit_code, in_words, missed
from cloudless.identity import credentials as stored
from cloudless.identity.channel import error_from_rpc, open_channel
from cloudless.identity.credentials import Credentials

PROGRAM: Final = "cloudless-agent doctor"
EXIT_SETTINGS: Final = 2
_ABOUT: Final = "Check this device for problems that affect the agent, and show how to fix them."
_TIMEOUT_S: Final = 5.0
_TIME_ERROR: Final = 5  # adjtimex(2): the clock is not synchronised


def main(argv: Sequence[str]) -> int:
    """Runs the checks, prints them and returns the exit code. Exits with status 2 on a usage error, as argparse
    does."""
    parser = argparse.ArgumentParser(PROGRAM, description=_ABOUT, allow_abbrev=False)
    parser.add_argument("--config", metavar="FILE", help="Same as the agent's flag.")
    parser.add_argument("--data-dir", metavar="DIR", help="Same as the agent's flag.")
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    given = parser.parse_args(list(argv))
    flags = {"--config": given.config, "--data-dir": given.data_dir}
    try:
        config = load(AgentConfig, PROGRAM, [f"{name}={value}" for name, value in flags.items() if value], os.environ)
    except CloudlessError as error:
        sys.stderr.write(f"{PROGRAM}: {error.reason}: {error}\n")
        return EXIT_SETTINGS
    findings = list(examine(config))
    if given.output == "json":
        sys.stdout.write(json.dumps([vars(finding) for finding in findings], indent=2) + "\n")
    else:
        sys.stdout.writelines(f"{line}\n" for line in in_words(findings))
    return exit_code(findings)


def examine(config: AgentConfig) -> Iterator[Diagnosis]:
    """Runs every check, in a fixed order. May block for a few seconds."""
    agent = _check_agent(config)
    yield agent
    if os.path.exists(config.data_dir) and not os.access(config.data_dir, os.X_OK):
        return  # the other checks would take the unreadable state for a missing one
    if agent.level != OK:
        yield from _port(config)
    yield _clock()
    yield from _fabric(config)
    yield from _abilities(config)
    yield _disk(config)
    yield from storage_findings(config)
    yield from log_push_findings(config)
    yield from upgrade_findings(config)


def _check_agent(config: AgentConfig) -> Diagnosis:
    """Reports whether an agent is running, judged by the lock of its data directory."""
    user = "" if os.geteuid() == 0 else " --user"
    remedy = (
        f"run `systemctl{user} start cloudless-agent`; to see why it stopped, run `journalctl{user} -u cloudless-agent`"
    )
    if user and (service := Path(os.environ.get("HOME", "/"), ".local/lib/cloudless-agent/service")).exists():
        remedy = f"run `{service} start`; its log is ~/.local/state/cloudless-agent/agent.log"
    try:
        with open(config.data_dir / "lock") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return Diagnosis(OK, "agent", f"running, with data directory {config.data_dir}")
    except PermissionError:
        return Diagnosis(
            PROBLEM, "agent", f"this user cannot access {config.data_dir}", "run this as the agent's user, or with sudo"
        )
    except OSError:
        return Diagnosis(
            PROBLEM,
            "agent",
            f"no agent has run in {config.data_dir}",
            "start the agent, or pass its --config to this command",
        )
    return Diagnosis(PROBLEM, "agent", "not running", remedy)


def _port(config: AgentConfig) -> Iterator[Diagnosis]:
    """Checks the only port that must be free for an agent to start."""
    host, _, port = config.metrics.listen.rpartition(":")
    if not port:
        return
    try:
        family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
        socket.create_server((host.strip("[]"), int(port)), family=family).close()
    except OSError as error:
        text = f"metrics.listen, {config.metrics.listen}: {error.strerror}"
        yield Diagnosis(PROBLEM, "port", text, "stop the program that uses the address, or change metrics.listen")


def _clock() -> Diagnosis:
    """Reports whether the kernel's clock is synchronized. Coordinators check the actual skew (`cloudlessctl
    doctor`)."""
    state = ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(512))  # a struct timex without modes only queries
    if state == _TIME_ERROR:
        text = "not synchronised; an offset of a few minutes makes certificate validation fail"
        return Diagnosis(WARNING, "clock", text, "timedatectl set-ntp true")
    return Diagnosis(
        OK, "clock", "synchronised" if state >= 0 else "the system does not report whether it is synchronised"
    )


def _fabric(config: AgentConfig) -> Iterator[Diagnosis]:
    """Yields findings on this node's identity, and on whether the coordinators answer it."""
    try:
        known = stored.load(enrollment.identity_directory(config))
    except NotFound:
        remedy = "run the command that `cloudlessctl join` prints"
        if enrollment.has_token(config):
            remedy = f"check the agent's log: journalctl -u cloudless-agent. For a new token, {remedy}"
        yield Diagnosis(PROBLEM, "identity", "this device is not enrolled", remedy)
        return
    except (CloudlessError, OSError) as error:
        yield Diagnosis(PROBLEM, "identity", str(error))
        return
    left_ms = known.expires_at_ms - int(time.time() * 1000)
    if left_ms <= 0:
        remedy = (
            "the agent replaces it once it reaches a coordinator; if its log shows ApprovalNeeded, ask an "
            "administrator to run: cloudlessctl node approve "
            f"{known.spiffe_id.name}"
        )
        yield Diagnosis(PROBLEM, "identity", f"the certificate of {known.spiffe_id.name} has expired", remedy)
    else:
        text = (
            f"{known.spiffe_id.name} of {known.trust_domain}, certificate valid for another {left_ms / 3_600_000:.1f} h"
        )
        yield Diagnosis(OK, "identity", text)
    addresses = known_addresses(config)
    if not addresses:
        yield Diagnosis(PROBLEM, "coordinators", "no address is known", "set coordinators to a coordinator's address")
        return
    refusals = asyncio.run(ask_all(addresses, known))
    answered = [address for address, refusal in refusals.items() if refusal is None]
    if answered:
        yield Diagnosis(OK, "coordinators", f"{', '.join(answered)} respond{'s' if len(answered) == 1 else ''}")
    for address, refusal in refusals.items():
        if refusal is not None:
            level = WARNING if answered else PROBLEM
            remedy = (
                refusal.remedy or "check that the coordinator is running and that this device can connect to its port"
            )
            yield Diagnosis(level, "coordinators", f"{address}: {refusal.message}", remedy)


def known_addresses(config: AgentConfig) -> tuple[str, ...]:
    """Returns the coordinator addresses from the settings, and from the journal or else the enrollment."""
    told = journaled_coordinators(config.data_dir / "journal") or enrollment.load_addresses(
        enrollment.identity_directory(config)
    )
    return tuple(dict.fromkeys([*config.coordinators, *told]))


async def ask_all(addresses: Sequence[str], known: Credentials) -> dict[str, CloudlessError | None]:
    """Calls each coordinator's health check, and returns its error, or None if it answers."""
    return dict(
        zip(addresses, await asyncio.gather(*(_check_health(address, known) for address in addresses)), strict=True)
    )


async def _check_health(address: str, known: Credentials) -> CloudlessError | None:
    """Calls a coordinator's gRPC health check, and returns the error or None."""
    async with open_channel(address, known) as channel:
        # Call the health service with raw bytes, so that its package is not needed.
        check = channel.unary_unary(
            "/grpc.health.v1.Health/Check", request_serializer=bytes, response_deserializer=bytes
        )
        try:
            await check(b"", timeout=_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            return error_from_rpc(error, credentials=known, now_ms=int(time.time() * 1000))
    return None


def _abilities(config: AgentConfig) -> Iterator[Diagnosis]:
    """Reports missing kernel features and programs that workloads need."""
    system = System.here(config.power_supply_dir)
    found: list[Feature | RuntimeInfo] = [*device_features(system)]
    found += (Feature(name, False, reason) for name, reason in subsystems_file.reasons(config.data_dir).items())
    if os.geteuid() != 0 and "containerd" in config.runtime.names and not _uses_system_containerd(config):
        if not is_android(system):  # which has no user namespaces, whatever is installed
            found += yield from rootless_findings(config)
    elif "containerd" in config.runtime.names:
        why_not = _why_no_containerd(config.runtime.containerd_address)
        found.append(RuntimeInfo("containerd", available=not why_not, detail=why_not))
        if not why_not:
            found += containerd_features(config)
    warnings = missed(found)
    yield from warnings or [Diagnosis(OK, "kernel", f"{system.kernel} has the features that workloads need")]


def _uses_system_containerd(config: AgentConfig) -> bool:
    return not mode.is_chosen(config) and os.access(config.runtime.containerd_address, os.W_OK)


def _why_no_containerd(address: str) -> str:
    """Returns why containerd is unusable (no runc, or its socket is unreachable), or else ""."""
    if shutil.which("runc") is None:
        return "runc is not installed"
    try:
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(_TIMEOUT_S)
            client.connect(address)
    except OSError as error:
        return f"{address}: {error.strerror or error}"
    return ""


def _disk(config: AgentConfig) -> Diagnosis:
    """Reports whether the agent would evict replicas for lack of disk space."""
    folders = [config.data_dir, *map(Path, config.pressure.folders)]
    file_systems = volumes(folders, System.here())
    limits = Limits(disk_bytes=config.pressure.disk_bytes, inodes_percent=config.pressure.inodes_percent)
    measure = disk(Reading(0, 0, volumes=file_systems), limits)
    if measure.low:
        return Diagnosis(
            PROBLEM, "disk", f"{measure.detail}: replicas are evicted", "free disk space, or lower pressure.disk"
        )
    return Diagnosis(
        OK, "disk", ", ".join(f"{fs.free_bytes / 2**30:.1f} GiB free for {fs.where}" for fs in file_systems)
    )
