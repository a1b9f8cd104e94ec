"""`cloudless-agent owner`: shows and changes the owner's terms, which limit how the fabric uses this device.

It only writes the owner's files. The agent picks up a change within a second and needs no coordinator for it.

Exit codes: 0 success; 1 failure (a file cannot be written; for `show`, the terms are invalid); 2 usage error or invalid
value.
"""

import argparse
import contextlib
import dataclasses
import json
import os
import sys
import time
import typing
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, tzinfo
from pathlib import Path
from typing import Any, Final

from cloudless.agent.cli import owner_status, subsystems_file
from cloudless.agent.core.owner import DeviceDefaults, Terms, Verdict, with_defaults
from cloudless.agent.device import System, android, host_report, power
from cloudless.agent.offline.terms import offline_refusal
from cloudless.agent.owner import contribution, device_defaults, terms_file
from cloudless.agent.owner.watcher import SETTINGS, STATE_FILE, local_time
from cloudless.agent.runtime.process import consent
from cloudless.config import AgentConfig, OwnerTermsConfig, leaves, load
from cloudless.core.syntax import hours, quantity
from cloudless.errors import CloudlessError, Corrupt, InvalidArgument, PermissionDenied
from cloudless.findings import AWAITED_RUNTIME

PROGRAM: Final = "cloudless-agent owner"
EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2
_APPLY_TIMEOUT_S: Final = 5.0
_POLL_S: Final = 0.1

_ABOUT: Final = "Show or change how the fabric may use this device. Changes apply within a second, even offline."
_EXAMPLES: Final = """examples:
  cloudless-agent owner status
  cloudless-agent owner show
  cloudless-agent owner set --power any --memory 12Gi
  cloudless-agent owner set --share 0.5 --hours '22:00-06:00,Sat-Sun 00:00-24:00'
  cloudless-agent owner set --idle 10m --when-idle sleep
  cloudless-agent owner set --battery-floor-percent 40 --allow-metered false
  cloudless-agent owner set --disk 100Gi --object-disk 200Gi
  cloudless-agent owner set --host-paths /srv/media:ro,/srv/backup --devices '/dev/ttyUSB*'
  cloudless-agent owner set --dedicated true --keep-secrets sealed
  cloudless-agent owner set --allow-upgrades false
  cloudless-agent owner set --unset hours
  cloudless-agent owner pause --for 2h
  cloudless-agent owner resume

Pass the agent's --config FILE or --data-dir DIR, before or after the command.
Exit codes: 0 success; 1 failure (show: the terms are invalid); 2 usage error or invalid value."""


def main(argv: Sequence[str]) -> int:
    """Runs one command and returns the exit code; exits with 2 on wrong usage, as argparse does."""
    given = _parser().parse_args(list(argv))
    flags = [f"--{name}={value}" for name in ("config", "data-dir", "owner-file") if (value := _flag(given, name))]
    try:
        config = _with_running_settings(load(AgentConfig, PROGRAM, flags, os.environ))
        _check_access(config)
        command: Callable[[AgentConfig, argparse.Namespace], int] = given.command
        return command(config, given)
    except CloudlessError as error:
        sys.stderr.write(f"{PROGRAM}: {error.reason}: {error}\n")
        return EXIT_USAGE if isinstance(error, InvalidArgument) else EXIT_FAILED
    except OSError as error:
        sys.stderr.write(f"{PROGRAM}: {error}\n")
        return EXIT_FAILED


def _check_access(config: AgentConfig) -> None:
    """Raises PermissionDenied if the agent's state and terms are unreadable, which would look like a stopped agent."""
    directory = config.data_dir
    if directory.exists() and not os.access(directory, os.X_OK) and terms_file.terms_file(config).parent == directory:
        raise PermissionDenied(f"{directory} belongs to another user", remedy="run this command with sudo")


def _with_running_settings(config: AgentConfig) -> AgentConfig:
    """Returns the config with the running agent's owner settings, which may come from its flags or environment."""
    state = _state(config)
    running = state.get("settings")
    if state.get("hostReportFile"):
        config = dataclasses.replace(config, host_report_file=Path(state["hostReportFile"]))
    if not isinstance(running, dict):
        return config
    known: dict[str, Any] = {
        name: tuple(running[name]) if isinstance(running[name], list) else running[name]
        for name in SETTINGS
        if name in running
    }
    return dataclasses.replace(config, owner=dataclasses.replace(config.owner, **known))


def _parser() -> argparse.ArgumentParser:
    # Also accepted after each command. A default here would overwrite a value given before the command.
    places = (("--config", "FILE"), ("--data-dir", "DIR"), ("--owner-file", "FILE"))
    common = argparse.ArgumentParser(add_help=False)
    for name, metavar in places:
        common.add_argument(name, metavar=metavar, default=argparse.SUPPRESS, help="Same as the agent's flag.")
    parser = argparse.ArgumentParser(
        PROGRAM,
        description=_ABOUT,
        epilog=_EXAMPLES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
        parents=[common],
    )
    commands = parser.add_subparsers(metavar="COMMAND", required=True)

    def command(name: str, run: Callable[[AgentConfig, argparse.Namespace], int], about: str) -> Any:
        """Adds a subcommand that calls `run`, and returns its parser."""
        made = commands.add_parser(name, help=about, description=about, allow_abbrev=False, parents=[common])
        made.set_defaults(command=run)
        return made

    status = command("status", _status, "Show what runs on this device, for whom, and what it has contributed.")
    status.add_argument("-o", "--output", choices=("text", "json"), default="text")
    show = command("show", _show, "Show the owner's terms, the current state and its reason.")
    show.add_argument("-o", "--output", choices=("text", "json"), default="text")
    change = command(
        "set", _set_terms, "Change the given terms and keep the others. Comments in the file are not preserved."
    )
    for leaf in leaves(OwnerTermsConfig):
        doc = leaf.doc.replace("%", "%%")
        change.add_argument(leaf.flag, dest=f"set_{leaf.path[0]}", metavar=leaf.kind.metavar, help=doc)
    names = [leaf.flag.removeprefix("--") for leaf in leaves(OwnerTermsConfig)]
    change.add_argument(
        "--unset",
        metavar="NAME",
        action="append",
        default=[],
        type=lambda name: name.replace("_", "-"),  # the key in the file is accepted too
        choices=names,
        help="Revert a term to the agent's setting.",
    )
    pause = command("pause", _pause, "Freeze the fabric's batch work on this device, and stop its other workloads.")
    pause.add_argument(
        "--for", dest="duration", metavar="DURATION", default="", help="Length of the pause: 2h, 30m, 1h30m."
    )
    command("resume", _resume, "End the pause.")
    return parser


def _flag(given: argparse.Namespace, name: str) -> str:
    """Returns the value of a command-line option as a string, or an empty one."""
    return str(getattr(given, name.replace("-", "_"), ""))


def _set_terms(config: AgentConfig, given: argparse.Namespace) -> int:
    """Writes the set and unset terms to the owner's file, prints the terms in effect, and returns 0."""
    path = terms_file.terms_file(config)
    stated = terms_file.stated_in(path)
    wanted = {leaf.path[0]: leaf for leaf in leaves(OwnerTermsConfig)}
    changed = False
    unset = [name.replace("-", "_") for name in given.unset]
    for name in unset:
        changed = stated.pop(name, None) is not None or changed
    for name, leaf in wanted.items():
        text = getattr(given, f"set_{name}")
        if text is None:
            continue
        if name in unset:
            raise InvalidArgument(f"{leaf.flag} is both set and unset", reason="BadUsage")
        changed = True
        if typing.get_origin(leaf.hint) is tuple:
            stated[name] = [part.strip() for part in text.split(",") if part.strip()]
        else:
            stated[name] = text
    if not changed and not given.unset:
        raise InvalidArgument("no change was specified", reason="BadUsage", remedy=f"see: {PROGRAM} set --help")
    _make_parent_directory(path)
    floor_before = _floor_percent(config)
    terms = terms_file.write_terms(config.owner, path, stated)
    if config.data_dir.exists() and config.data_dir.stat().st_uid not in (0, path.stat().st_uid):
        warning = f"the agent runs as another user, and ignores these terms until it may read {path}"
        sys.stderr.write(f"{PROGRAM}: warning: {warning}\n")
    if floor_before and given.set_power and not given.set_battery_floor_percent and not _floor_percent(config):
        warning = f"--power also ends the default battery floor; to keep it, add --battery-floor-percent {floor_before}"
        sys.stderr.write(f"{PROGRAM}: warning: {warning}\n")
    if given.set_allow_unsandboxed is not None and (config.data_dir / "process").exists():
        consent.require_from_now_on(config.data_dir)
        path.touch()  # so that the agent looks again
    _print(_describe_terms(config, _in_effect(config, terms)))
    for name, switch in (("disk", "--allow-volumes"), ("object_disk", "--allow-objects")):
        if (text := getattr(given, f"set_{name}")) and not quantity.parse_bytes(text):
            warning = f"{wanted[name].flag} 0 selects the default size; to lend no space, use {switch} false"
            sys.stderr.write(f"{PROGRAM}: warning: {warning}\n")
    return 0


def _floor_percent(config: AgentConfig) -> int:
    """Returns the battery floor in effect, or 0 if the terms cannot be read."""
    try:
        return _in_effect(
            config, terms_file.read_terms(config.owner, terms_file.terms_file(config))
        ).battery_floor_percent
    except InvalidArgument:
        return 0


def _pause(config: AgentConfig, given: argparse.Namespace) -> int:
    """Writes the pause file, optionally with an end time, and prints the agent's reaction."""
    until_ms = None
    if given.duration:
        try:
            lasts_ms = quantity.parse_duration(given.duration)
        except ValueError as error:
            raise InvalidArgument(f"--for: {error}", reason="BadUsage") from None
        if lasts_ms <= 0:
            raise InvalidArgument("--for: must be longer than 0", reason="BadUsage")
        until_ms = int(time.time() * 1000) + lasts_ms
    path = terms_file.pause_file(config)
    _make_parent_directory(path)
    terms_file.write_pause(path, until_ms=until_ms)
    shown = "until it is resumed" if until_ms is None else f"until {_format_time(until_ms)}"
    _print([("paused", f"{shown}; {_wait_for_agent(config, lambda state: state.get('reason') == 'Paused')}")])
    return 0


def _resume(config: AgentConfig, _given: argparse.Namespace) -> int:
    """Deletes the pause file, waits for the agent to notice, prints its state, and returns 0."""
    path = terms_file.pause_file(config)
    was = path.exists()
    path.unlink(missing_ok=True)
    shown = _wait_for_agent(config, lambda state: state.get("reason") != "Paused")
    _print([("resumed", shown if was else f"it was not paused; {shown}")])
    return 0


def _in_effect(config: AgentConfig, stated: Terms) -> Terms:
    """Returns the terms with the device's defaults. It prefers the running agent's, which may come from its flags."""
    state = _state(config)
    if not state:
        return with_defaults(stated, device_defaults.of_device(config))
    return with_defaults(stated, DeviceDefaults(**state["defaults"]) if state.get("defaults") else None)


def _status(config: AgentConfig, given: argparse.Namespace) -> int:
    """Prints what runs on the device and what it has contributed, as text or JSON."""
    try:
        ledger, state = contribution.read(config.data_dir), _state(config)
    except ValueError as error:
        raise Corrupt(str(error), remedy="restart the agent, which then begins a new file") from None
    if given.output == "json":
        sys.stdout.write(json.dumps(owner_status.document(ledger, state), indent=2) + "\n")
        return 0
    lines = [("now", _now(state)), *_warnings(state), ("fabric", ledger.fabric), ("priority", ledger.priority)]
    if ledger.since_ms:
        lines.append(("contributed", f"{owner_status.total(ledger)} since {_format_time(ledger.since_ms)}"))
    _print([(name, text) for name, text in lines if text])
    sys.stdout.write(owner_status.tables(ledger, now_ms=int(time.time() * 1000), agent_running=bool(state)))
    return 0


def _show(config: AgentConfig, given: argparse.Namespace) -> int:
    """Prints the owner's terms, the pause and the agent's state; fails if the terms are invalid."""
    problem = ""
    path = terms_file.terms_file(config)
    terms: Terms | None = None
    try:
        terms = _in_effect(config, terms_file.read_terms(config.owner, path))
    except InvalidArgument as error:
        problem = error.message
    pause = terms_file.read_pause(terms_file.pause_file(config))
    paused = pause is not None and pause.holds(int(time.time() * 1000))
    state = _state(config)
    if given.output == "json":
        document = {
            "file": str(path),
            "problem": problem,
            "terms": None if terms is None else _as_json(terms),
            "paused": paused,
            "pausedUntilMs": pause.until_ms if pause is not None and paused else None,
            "agent": state or None,
        }
        sys.stdout.write(json.dumps(document, indent=2) + "\n")
        return EXIT_FAILED if problem else 0
    lines = [("now", _now(state)), *_warnings(state)]
    if pause is not None and paused:
        lines.append(
            ("paused", "until it is resumed" if pause.until_ms is None else f"until {_format_time(pause.until_ms)}")
        )
    if terms is not None:
        lines += _describe_terms(config, terms)
    place = f"{path}" if path.exists() else f"{path} (not found: the agent's settings apply)"
    lines.append(("file", f"{path}: INVALID, the last valid terms apply: {problem}" if problem else place))
    _print(lines)
    return EXIT_FAILED if problem else 0


def _as_json(terms: Terms) -> dict[str, object]:
    """Returns the terms as a dictionary with camelCase keys."""
    return {
        "share": terms.share,
        "cpuMillis": terms.cpu_millis,
        "memoryBytes": terms.memory_bytes,
        "hours": terms.hours,
        "timeZone": terms.time_zone,
        "idleMs": terms.idle_ms,
        "whenIdle": "stay-awake" if terms.when_idle == "stay-awake" else "sleep",
        "batteryFloorPercent": terms.battery_floor_percent,
        "batteryResumePercent": terms.battery_resume_percent,
        "power": "mains" if terms.power == "mains" else "any",
        "whenHot": "pause" if terms.when_hot == "pause" else "continue",
        "whenBusy": "pause" if terms.yields_to_host else "continue",
        "allowMetered": terms.allow_metered,
        "namespaces": terms.namespaces,
        "allowPrivileged": terms.allow_privileged,
        "allowUnsandboxed": terms.allow_unsandboxed,
        "allowVolumes": terms.allow_volumes,
        "diskBytes": terms.disk_bytes,
        "allowObjects": terms.allow_objects,
        "objectDiskBytes": terms.object_disk_bytes,
        "recoveryDiskBytes": terms.recovery_disk_bytes,
        "cacheDiskBytes": terms.cache_disk_bytes,
        "hostPaths": terms.host_paths,
        "devices": terms.devices,
        "dedicated": terms.dedicated,
        "keepSecrets": terms.keep_secrets,
        "allowUpgrades": terms.allow_upgrades,  # the updater reads this
    }


def _now(state: dict[str, Any]) -> str:
    """Describes whether the agent accepts work now, and why not."""
    if not state:
        return "the agent is not running, so no new work is accepted"
    if state["accepting"]:
        return f"accepting work since {_format_time(state['sinceMs'])}"
    running = "running replicas continue"
    if Verdict(False, state["reason"], evicting=state["evicting"]).freezing:
        running = f"batch work is frozen and other replicas {'are stopped' if state['evicting'] else 'continue'}"
    return (
        f"not accepting work ({state['reason']}: {state['message']}), {running}, since {_format_time(state['sinceMs'])}"
    )


def _warnings(state: dict[str, object]) -> list[tuple[str, str]]:
    return [("warning", text) for text in owner_status.warnings(state)]


def _describe_terms(config: AgentConfig, terms: Terms) -> list[tuple[str, str]]:
    """Returns a (label, description) row for each of the owner's terms."""
    share = [f"{terms.share:.0%} of CPU and memory"]
    if terms.cpu_millis:
        share.append(f"at most {quantity.format_cpu(terms.cpu_millis)} CPUs")
    if terms.memory_bytes:
        share.append(f"at most {quantity.format_bytes(terms.memory_bytes)} of memory")
    battery = "no floor"
    if terms.battery_floor_percent:
        battery = f"replicas stop below {terms.battery_floor_percent} % and resume at {terms.battery_resume_percent} %"
    return [
        ("share", ", ".join(share)),
        ("hours", _describe_hours(config, terms)),
        ("in use", _describe_idle_term(terms)),
        ("when idle", _describe_when_idle(config, terms)),
        ("battery", battery),
        ("power", "works only on mains power" if terms.power == "mains" else "works on mains and battery power"),
        ("when hot", "freezes batch work and takes no new work" if terms.when_hot == "pause" else "continues"),
        *_describe_when_busy(config, terms),
        ("metered link", _describe_when_metered(config, terms)),
        ("namespaces", ", ".join(terms.namespaces) or "all"),
        ("dedicated", "yes: an admin's grant is enough for host access" if terms.dedicated else "no, lent"),
        ("offline boot", f"no: {why}" if (why := offline_refusal(config, terms)) else "keeps its secrets sealed"),
        ("privileged", "allowed" if terms.allow_privileged else "not allowed"),
        ("unsandboxed", consent.summary(config.data_dir, terms)),
        ("volumes", _volumes(terms)),
        ("objects", _describe_objects(terms)),
        ("recovery", f"a copy of at most {quantity.format_bytes(terms.recovery_disk_bytes)}, if it holds objects"),
        ("cache", f"at most {quantity.format_bytes(terms.cache_disk_bytes)} of files that batches may need again"),
        ("host paths", ", ".join(terms.host_paths) or "none"),
        ("devices", ", ".join(terms.devices) or "none"),
        ("upgrades", "allowed, if signed by the pinned key" if terms.allow_upgrades else "not allowed"),
    ]


def _describe_idle_term(terms: Terms) -> str:
    if not terms.idle_ms:
        return "works also while the device is in use"
    return (
        f"freezes batch work and takes no new work until it has been idle for {quantity.format_duration(terms.idle_ms)}"
    )


def _describe_when_metered(config: AgentConfig, terms: Terms) -> str:
    if terms.allow_metered:
        return "new work is accepted"
    if power.is_android(System.here(config.power_supply_dir)):
        return "no new work on mobile data; the phone cannot recognise another phone's hotspot, so pause it there"
    return "no new work"


def _describe_when_idle(config: AgentConfig, terms: Terms) -> str:
    if power.is_android(System.here(config.power_supply_dir)):
        return "Termux's wake lock decides whether the phone sleeps"
    if terms.when_idle == "stay-awake":
        return "stays awake while batch work runs on mains power, unless its lid is closed"
    return "may fall asleep during batch work"


def _describe_when_busy(config: AgentConfig, terms: Terms) -> list[tuple[str, str]]:
    """Returns the "busy host" row, or no row unless the agent has a host report file."""
    if config.host_report_file == Path():
        return []
    return [("busy host", "freezes batch work and takes no new work" if terms.yields_to_host else "continues")]


def _volumes(terms: Terms) -> str:
    """Describes how much disk space the terms lend to volumes."""
    if not terms.allow_volumes:
        return "no new volumes"
    if terms.disk_bytes:
        return f"at most {quantity.format_bytes(terms.disk_bytes)} of disk space"
    return f"at most {terms.share / 2:.0%} of the disk space that was free at the first start"


def _describe_objects(terms: Terms) -> str:
    """Returns a phrase for how much disk space the terms lend to the object store."""
    if not terms.allow_objects:
        return "no disk space"
    if terms.object_disk_bytes:
        return f"at most {quantity.format_bytes(terms.object_disk_bytes)} of disk space"
    if terms.namespaces:
        return "no disk space, because namespaces are limited"
    return f"at most {terms.share / 4:.0%} of the disk space that was free at the first start; none on a phone"


def _describe_hours(config: AgentConfig, terms: Terms) -> str:
    """Returns "always", or the hours with whether they are open now and until when."""
    if not terms.hours:
        return "always"
    zone: tzinfo | None = terms_file.zone_of(terms)
    if zone is None and power.is_android(system := System.here(config.power_supply_dir)):
        zone = android.time_zone(system)
        if zone is None and "TZ" not in os.environ:
            return f"{', '.join(terms.hours)} (the time zone is unknown)"
    elif zone is None and config.host_report_file != Path() and (report := host_report.read(config.host_report_file)):
        zone = report.zone
    weekday, minute = local_time(int(time.time() * 1000), zone)
    change = hours.next_change(terms.windows, weekday=weekday, minute=minute)
    within = hours.inside(terms.windows, weekday=weekday, minute=minute)
    until = f" until {hours.show(*change)}" if change is not None else ""
    return f"{', '.join(terms.hours)} (it is {hours.show(weekday, minute)}: {'open' if within else 'closed'}{until})"


def _wait_for_agent(config: AgentConfig, condition: Callable[[dict[str, object]], bool]) -> str:
    """Waits briefly for the agent's state to meet the condition, and returns a sentence on the outcome."""
    deadline = time.monotonic() + _APPLY_TIMEOUT_S
    while state := _state(config):
        if condition(state):
            return "the agent has applied the change"
        if time.monotonic() > deadline:
            return f"the agent has not applied the change within {_APPLY_TIMEOUT_S:.0f} s: see its log"
        time.sleep(_POLL_S)
    return "the agent is not running; the change applies when it starts"


def _state(config: AgentConfig) -> dict[str, Any]:
    """Returns the running agent's last recorded state, or an empty dict if none is running."""
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        state = dict(json.loads((config.data_dir / STATE_FILE).read_text("utf-8")))
        if _alive(int(state["pid"])):
            if cause := subsystems_file.reasons(config.data_dir).get(AWAITED_RUNTIME):
                message = f"the agent enforces no terms while it waits for {cause}"
                state |= {"accepting": False, "evicting": False, "reason": "RuntimeUnavailable", "message": message}
            return state
    return {}


def _alive(pid: int) -> bool:
    """Returns whether a process with this pid exists, even if it is another user's."""
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True


def _make_parent_directory(path: Path) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)


def _format_time(at_ms: int) -> str:
    return datetime.fromtimestamp(at_ms / 1000, UTC).astimezone().strftime("%Y-%m-%d %H:%M %Z")


def _print(lines: Sequence[tuple[str, str]]) -> None:
    """Prints name and text pairs in two aligned columns."""
    width = max(len(name) for name, _ in lines)
    for name, text in lines:
        sys.stdout.write(f"{name:<{width}}  {text}\n")
