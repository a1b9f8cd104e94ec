"""Prints the plan, the progress and the result of an upgrade."""

import time
from collections import Counter
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import upgrade_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.errors import DeadlineExceeded, FailedPrecondition, Unavailable

IN_PROGRESS: Final = (pb.UPGRADE_PHASE_BACKING_UP, pb.UPGRADE_PHASE_RUNNING)
_POLL_S: Final = 1.0
_BUSY: Final = ("Transferring", "Installing")


def read(app: App) -> Any:
    """Returns the status of the last upgrade, or None if there was none."""
    answer = rpc.GetUpgrade(app.client, pb.GetUpgradeRequest())
    return answer.status if answer.HasField("status") else None


def show(app: App, status: pb.UpgradeStatus, format: str, *lines: str) -> None:
    """Prints a table of the machines followed by the lines, or only the status in a data format."""
    if format != "table":
        formats.print_data(app, format, formats.plain(status))
        return
    rows = [(item.machine, item.version, item.state, _note(item)) for item in status.machines]
    formats.print_list(app, format, (), ("MACHINE", "VERSION", "STATE", "NOTE"), rows)
    app.print_lines(lines)


def _note(machine: pb.MachineUpgrade) -> str:
    """Returns a machine's reason and the first line of its message, for the NOTE column."""
    return f"{machine.reason}: {machine.message.strip().splitlines()[0]}" if machine.message.strip() else machine.reason


def steps(status: pb.UpgradeStatus) -> list[str]:
    """Returns the upgrade's plan as numbered lines."""
    kinds = Counter(
        item.machine.partition("/")[0] for item in status.machines if item.state not in ("Done", "Excluded")
    )
    members = sum(item.machine.startswith("coordinator/") for item in status.machines)
    found = []
    if kinds["coordinator"]:
        pause = "; the API pauses during a restart" if members < 3 else ", the leader last"
        found += ["Take a backup.", f"Upgrade the coordinators one at a time{pause}."]
    if kinds["node"]:
        found.append("Upgrade one node, then the others in batches. Waiting nodes follow later. Replicas keep running.")
    found.append("Install this release on new devices.")
    return [f"Plan for release {status.upgrade.release}:", *(f"  {n}. {step}" for n, step in enumerate(found, 1))]


def summary(status: pb.UpgradeStatus) -> list[str]:
    """Returns lines with the upgrade's phase and machine counts, what it waits for, and its backup."""
    upgrade, states = status.upgrade, Counter(item.state.lower() for item in status.machines)
    counts = ", ".join(f"{count} {state}" for state, count in states.items())
    lines = [f"upgrade to {upgrade.release}: {formats.field_word(upgrade, 'phase')} ({counts})"]
    lines += [f"waiting for {status.waiting_for}"] if status.waiting_for else []
    return [*lines, f"backup: {upgrade.backup}"] if upgrade.backup else lines


def follow(app: App, status: pb.UpgradeStatus, *, timeout_ms: int) -> pb.UpgradeStatus:
    """Notes each change, and returns the status when the upgrade is no longer in progress. It outlasts the restarts
    of the coordinators. Raises DeadlineExceeded, and FailedPrecondition if another upgrade replaces it."""
    end_ms, release = app.clock.monotonic_ms() + timeout_ms, status.upgrade.release
    seen, activity = {item.machine: item.state for item in status.machines} | {"": ""}, "starting"
    with Progress(app) as line:
        while status.upgrade.phase in IN_PROGRESS:
            if app.clock.monotonic_ms() >= end_ms:
                remedy = "it continues; see `cloudlessctl upgrade --status`"
                raise DeadlineExceeded(f"the upgrade is not finished: {activity}", remedy=remedy)
            line.show(activity)
            time.sleep(_POLL_S)
            try:
                status = read(app)
            except Unavailable, DeadlineExceeded:
                activity = "waiting for a coordinator to respond"
                continue
            if status is None or status.upgrade.release != release:
                raise FailedPrecondition(f"the upgrade to {release} was replaced by another", reason="UpgradeCancelled")
            line.clear()
            _note_changes(app, status, seen)
            activity = _activity(status)
    return status


def _note_changes(app: App, status: pb.UpgradeStatus, seen: dict[str, str]) -> None:
    """Prints the machine states and the wait reason that changed, and updates `seen`."""
    for item in status.machines:
        if seen.get(item.machine) != item.state and item.state in (*_BUSY, "Done"):
            app.note(f"{item.machine}: {item.state.lower()}")
        seen[item.machine] = item.state
    if status.waiting_for not in ("", seen[""]):
        app.note(f"waiting for {status.waiting_for}")
    seen[""] = status.waiting_for


def _activity(status: pb.UpgradeStatus) -> str:
    """Returns a progress line: the machines done, and the busy ones or the wait reason."""
    if status.upgrade.phase == pb.UPGRADE_PHASE_BACKING_UP:
        return "taking a backup"
    busy = ", ".join(f"{item.machine} {item.state.lower()}" for item in status.machines if item.state in _BUSY)
    done = sum(item.state == "Done" for item in status.machines)
    return f"{done} of {len(status.machines)} done; {busy or 'waiting for ' + (status.waiting_for or 'the next turn')}"


def raise_failure(status: pb.UpgradeStatus) -> None:
    """Raises FailedPrecondition (UpgradeStopped, UpgradeCancelled) if the upgrade has stopped or was cancelled."""
    upgrade = status.upgrade
    if upgrade.phase == pb.UPGRADE_PHASE_CANCELLED:
        raise FailedPrecondition(upgrade.stop.message, reason="UpgradeCancelled")
    if upgrade.phase == pb.UPGRADE_PHASE_STOPPED:
        kind, _, name = upgrade.stop.machine.partition("/")
        skip = f"; --retry --skip {name} goes on without that node" if kind == "node" else ""
        raise FailedPrecondition(
            f"the upgrade to {upgrade.release} stopped: {upgrade.stop.message}",
            reason="UpgradeStopped",
            remedy=f"upgrade to a fixed release, or fix the cause and run `cloudlessctl upgrade --retry`{skip}",
        )
