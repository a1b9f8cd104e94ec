"""Evaluates the owner's terms against the device's current conditions."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum

from cloudless.core import batch
from cloudless.core.model import OwnerTerms
from cloudless.core.rules.host_access import device_entries, host_path_entries
from cloudless.core.syntax.hours import Window, inside, parse
from cloudless.core.syntax.quantity import format_duration

_RESUME_ABOVE_FLOOR_PERCENT = 10
_DEFAULT_FLOOR_PERCENT = 20
_COOL_MARGIN_C = 3  # a hot device is cool again this far below its limit
_COOLING_MS = 60_000  # a chip cools within seconds of a freeze, and the case much later
_BUSY_PERCENT = 25  # of a host's cores, as in BOINC
_CALM_PERCENT = 15
_BUSY_AFTER_MS = 3_000  # a program that only starts is no reason to freeze
_CALM_AFTER_MS = 15_000
_BETWEEN_ITEMS_MS = 5_000  # a desktop whose timer has run out falls asleep in the first gap
_HOW_TO_TELL_IDLENESS = {
    "phone": "this Android does not tell apps whether its screen is on",
    "guest": "this virtual machine does not learn whether its host is in use",
    "computer": "its desktop does not tell (lock the screen, install xprintidle for X11, or run the agent as root)",
}
_HOST_SILENT = (
    "the Cloudless program on the Mac or Windows PC sends no valid reports, so its battery and load are unknown; "
    "log in there, or run the join line again"
)


class Reason(StrEnum):
    """Lists the reasons why the device takes no work, in order of precedence."""

    PAUSED = "Paused"
    OUTSIDE_HOURS = "OutsideHours"
    BATTERY_LOW = "BatteryLow"
    TERMS_UNREADABLE = "OwnerTermsUnreadable"
    REMOVED = "NodeRemoved"
    HOST_SILENT = batch.HOST_SILENT
    ON_BATTERY = batch.ON_BATTERY
    POWER_UNKNOWN = batch.POWER_UNKNOWN
    HOT = batch.HOT
    HOST_BUSY = batch.HOST_BUSY
    TIME_ZONE_UNKNOWN = batch.TIME_ZONE_UNKNOWN
    IDLE_TIME_UNKNOWN = batch.IDLE_TIME_UNKNOWN
    IN_USE = batch.IN_USE
    LINK_UNKNOWN = batch.LINK_UNKNOWN
    METERED = "Metered"


@dataclass(frozen=True, slots=True)
class Terms:
    """Holds the owner's terms. `windows` is the parsed `hours`; empty means always. A percentage of 0 is unset."""

    share: float = 1.0
    cpu_millis: int = 0
    memory_bytes: int = 0
    hours: tuple[str, ...] = ()
    windows: tuple[Window, ...] = ()
    time_zone: str = ""
    idle_ms: int = 0
    battery_floor_percent: int = 0
    battery_resume_percent: int = 0
    power: str = "auto"  # mains, any; auto is any unless `with_defaults` decides it
    when_hot: str = "auto"  # pause, continue; likewise
    when_busy: str = "auto"  # pause, continue; auto is pause unless the device is dedicated
    when_idle: str = "auto"  # stay-awake, sleep; auto is sleep unless `with_defaults` decides it
    allow_metered: bool = False
    namespaces: tuple[str, ...] = ()
    allow_privileged: bool = False
    allow_volumes: bool = True
    disk_bytes: int = 0
    host_paths: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    allow_objects: bool = True
    object_disk_bytes: int = 0
    dedicated: bool = False
    allow_upgrades: bool = True
    recovery_disk_bytes: int = 4 * 2**30
    cache_disk_bytes: int = 20 * 2**30
    allow_unsandboxed: bool = False
    keep_secrets: str = "auto"  # sealed, never; see `core.nodes.offline_boot`

    @property
    def limits_capacity(self) -> bool:
        return self.share < 1 or bool(self.cpu_millis or self.memory_bytes)

    @property
    def yields_to_host(self) -> bool:
        """Returns whether work pauses while the host's own programs are busy."""
        return self.when_busy == "pause" or (self.when_busy == "auto" and not self.dedicated)

    def volume_bytes(self, *, offered_bytes: int) -> int:
        """Returns the disk space lent for volumes. `offered_bytes` is the owner's share of the disk. Unless the owner
        states an amount, half of that share is left for images and replicas."""
        return (self.disk_bytes or offered_bytes // 2 // 2**20 * 2**20) if self.allow_volumes else 0

    def object_bytes(self, *, offered_bytes: int, phone: bool) -> int:
        """Returns the disk space lent for chunks. The default is a quarter of `offered_bytes`, and at most half of the
        space not lent for volumes. It is 0 on phones, and if the owner lists namespaces, as a chunk's namespace is
        unknown."""
        if not self.allow_objects or self.object_disk_bytes:
            return self.object_disk_bytes if self.allow_objects else 0
        if phone or self.namespaces:
            return 0
        left = offered_bytes - self.volume_bytes(offered_bytes=offered_bytes)
        return max(0, min(offered_bytes // 4, left // 2)) // 2**20 * 2**20

    def cache_bytes(self, *, offered_bytes: int) -> int:
        """Returns the disk space lent for the files of finished batches, which comes out of that for images and
        replicas."""
        return min(self.cache_disk_bytes, offered_bytes // 8)

    def allows_namespace(self, namespace: str) -> bool:
        return not self.namespaces or namespace in self.namespaces


@dataclass(frozen=True, slots=True)
class DeviceDefaults:
    """Holds the default terms of a phone, laptop or desktop that has joined with a release that has such terms.

    A desktop is not portable, so it gets no defaults for power, heat or memory.
    """

    memory_bytes: int
    is_portable: bool = True
    stays_awake: bool = False
    keeps_floor: bool = False  # whatever the term `power` says; nodes that joined with 0.3 have it only with `auto`


@dataclass(frozen=True, slots=True)
class DeviceConditions:
    """Holds the device's current conditions. `weekday` (0: Monday) and `minute` are in local time."""

    weekday: int
    minute: int
    paused: bool = False
    power_source: str = "mains"  # mains, battery, unknown
    battery_percent: int = -1  # -1: no battery, or its level is unknown
    metered: bool = False
    hot: bool = False
    removed: bool = False  # a coordinator has answered that the node is not a member
    host_silent: bool = False  # this is a guest whose host should report, and does not
    host_busy: bool = False
    kind: str = "computer"  # phone, guest
    idle_ms: float | None = None  # since the last input; None: unknown
    zone_unknown: bool = False  # `weekday` and `minute` then mean nothing
    link_unknown: bool = False


@dataclass(frozen=True, slots=True)
class HostLoad:
    """Records whether the programs of a guest's host are busy. `turning_since_ms` is when the load began to differ."""

    busy: bool = False
    turning_since_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Verdict:
    """Holds the decision whether the device accepts work. `evicting`: nothing may run. `battery_low` is passed to the
    next `decide`, for hysteresis."""

    accepting: bool = True
    reason: str = ""
    message: str = ""
    evicting: bool = False
    battery_low: bool = False

    @property
    def freezing(self) -> bool:
        """Returns whether batch work is frozen."""
        return self.evicting or self.reason in (Reason.REMOVED, *batch.FREEZING)


@dataclass(frozen=True, slots=True)
class Claim:
    """Holds the resources that one replica reserves on the device. `since_ms` is when it arrived."""

    replica_id: str
    system: bool
    priority: int
    since_ms: int
    cpu_millis: int
    memory_bytes: int
    batch: bool = False  # it is the warm container of a batch


def surplus(claims: Iterable[Claim], *, cpu_millis: int, memory_bytes: int) -> tuple[str, ...]:
    """Returns the replicas to evict so that the rest fit this capacity: batches, then by lowest priority, then the
    youngest. Other system replicas go last."""
    order = sorted(claims, key=lambda c: (not c.batch, c.system, c.priority, -c.since_ms, c.replica_id))
    cpu, memory = sum(claim.cpu_millis for claim in order), sum(claim.memory_bytes for claim in order)
    gone: list[str] = []
    for claim in order:
        if cpu <= cpu_millis and memory <= memory_bytes:
            break
        gone.append(claim.replica_id)
        cpu, memory = cpu - claim.cpu_millis, memory - claim.memory_bytes
    return tuple(gone)


def validated(stated: Terms) -> Terms:
    """Returns the terms in canonical form, with `windows` and the default resume level. Raises ValueError for invalid
    hours, paths or devices, and a resume level below the floor."""
    floor, resume = stated.battery_floor_percent, stated.battery_resume_percent
    if floor and not resume:
        resume = min(100, floor + _RESUME_ABOVE_FLOOR_PERCENT)
    if resume < floor:
        raise ValueError(f"battery_resume_percent {resume} is below battery_floor_percent {floor}")
    return replace(
        stated,
        windows=tuple(parse(text) for text in stated.hours),
        battery_resume_percent=resume if floor else 0,
        namespaces=tuple(sorted(set(stated.namespaces))),
        host_paths=host_path_entries(stated.host_paths),
        devices=device_entries(stated.devices),
    )


def with_defaults(stated: Terms, defaults: DeviceDefaults | None) -> Terms:
    """Returns the terms with the device's defaults for those that the owner has left open. The only default of a
    dedicated device is to stay awake."""
    if defaults is not None and defaults.stays_awake and stated.when_idle == "auto":
        stated = replace(stated, when_idle="stay-awake")
    if defaults is None or stated.dedicated or not defaults.is_portable:
        return stated
    if stated.power == "auto" or defaults.keeps_floor:
        floor = stated.battery_floor_percent or _DEFAULT_FLOOR_PERCENT
        power = "mains" if stated.power == "auto" else stated.power
        stated = validated(replace(stated, power=power, battery_floor_percent=floor))
    return replace(
        stated,
        when_hot="pause" if stated.when_hot == "auto" else stated.when_hot,
        memory_bytes=stated.memory_bytes or (defaults.memory_bytes if stated.share >= 1 else 0),
    )


def hot_at_ms(before_ms: int | None, margin_c: float | None, *, now_ms: int) -> int | None:
    """Returns when the device was last at its temperature limit, or None once it has cooled down. `margin_c`: the
    degrees that it is below the limit; None: unknown."""
    if margin_c is not None and margin_c <= 0:
        return now_ms
    is_warm = margin_c is not None and margin_c < _COOL_MARGIN_C
    return before_ms if before_ms is not None and (is_warm or now_ms - before_ms < _COOLING_MS) else None


def host_load(before: HostLoad, busy_percent: float | None, *, now_ms: int) -> HostLoad:
    """Returns the load after a report. It turns only once it has stayed beyond the threshold for a while."""
    percent = busy_percent or 0
    is_turning = percent < _CALM_PERCENT if before.busy else percent >= _BUSY_PERCENT
    if not is_turning:
        return HostLoad(before.busy)
    since_ms = now_ms if before.turning_since_ms is None else before.turning_since_ms
    if now_ms - since_ms >= (_CALM_AFTER_MS if before.busy else _BUSY_AFTER_MS):
        return HostLoad(not before.busy)
    return HostLoad(before.busy, since_ms)


def decide(stated: Terms | None, now: DeviceConditions, *, battery_low: bool) -> Verdict:
    """Decides whether the device accepts work now.

    If `stated` is None, the terms are unreadable: no new work is accepted, and running replicas continue. `battery_low`
    comes from the previous verdict. The battery is low from when it falls below the floor until it reaches the resume
    level, and never on mains power. If its level is unknown, the previous value is kept.
    """
    low = _battery_low(stated, now, before=battery_low)
    if now.paused:
        return Verdict(False, Reason.PAUSED, "the owner has paused this device", evicting=True, battery_low=low)
    if stated is None and now.host_silent:
        return Verdict(False, Reason.HOST_SILENT, _HOST_SILENT, battery_low=low)
    if stated is None:
        message = "the owner's terms cannot be read"
        return Verdict(False, Reason.TERMS_UNREADABLE, message, evicting=False, battery_low=low)
    if not now.zone_unknown and not inside(stated.windows, weekday=now.weekday, minute=now.minute):
        message = f"outside the owner's allowed hours: {', '.join(stated.hours)}"
        return Verdict(False, Reason.OUTSIDE_HOURS, message, evicting=True, battery_low=low)
    if low:
        level = f"at {now.battery_percent} %" if now.battery_percent >= 0 else "was low and its level is now unknown"
        message = (
            f"battery {level}, floor {stated.battery_floor_percent} %: work resumes at {stated.battery_resume_percent} "
            "% or on mains power"
        )
        return Verdict(False, Reason.BATTERY_LOW, message, evicting=True, battery_low=True)
    if now.removed:
        message = "the fabric has removed this device; uninstall the agent, or join it again with a new token"
        return Verdict(False, Reason.REMOVED, message)
    if now.host_silent:
        return Verdict(False, Reason.HOST_SILENT, _HOST_SILENT)
    if (obstacle := _obstacle(stated, now)) is not None:
        reason, cause = obstacle
        return Verdict(False, reason, f"{cause}; `{batch.REMEDIES[reason]}` changes that")
    if now.metered and not stated.allow_metered:
        return Verdict(False, Reason.METERED, "the link is metered: no new work", evicting=False)
    return Verdict()


def _obstacle(stated: Terms, now: DeviceConditions) -> tuple[Reason, str] | None:
    """Returns the first condition that the owner can override with a term, and its cause. The unknown counts as one."""
    if stated.power == "mains" and now.power_source == "battery":
        return Reason.ON_BATTERY, "the device is on battery power, and it works only on mains power"
    if stated.power == "mains" and now.power_source != "mains":
        hint = " (on Android, install Termux:API and its app)" if now.kind == "phone" else ""
        return Reason.POWER_UNKNOWN, f"the power source cannot be read{hint}, and it works only on mains power"
    if stated.when_hot == "pause" and now.hot:
        return Reason.HOT, "the device is hot, and works again when it has cooled"
    if stated.yields_to_host and now.host_busy:
        return Reason.HOST_BUSY, "the host's own programs are busy"
    if stated.windows and now.zone_unknown:
        return Reason.TIME_ZONE_UNKNOWN, "Android's time zone cannot be read, so the allowed hours cannot be kept"
    if stated.idle_ms and now.idle_ms is None:
        return Reason.IDLE_TIME_UNKNOWN, f"the device works only while idle, and {_HOW_TO_TELL_IDLENESS[now.kind]}"
    if now.idle_ms is not None and now.idle_ms < stated.idle_ms:
        return Reason.IN_USE, f"the device works once nobody has used it for {format_duration(stated.idle_ms)}"
    if now.link_unknown and not stated.allow_metered:
        return Reason.LINK_UNKNOWN, "the phone may be on mobile data: it is behind a VPN or has no known link"
    return None


def keeps_awake(stated: Terms | None, power_source: str, *, worked_at_ms: int | None, now_ms: int) -> bool:
    """Decides whether the device is kept from falling asleep. `worked_at_ms` is when batch work last ran unfrozen."""
    if stated is None or stated.when_idle != "stay-awake" or power_source != "mains":
        return False
    return worked_at_ms is not None and now_ms - worked_at_ms < _BETWEEN_ITEMS_MS


def reported(stated: Terms | None, verdict: Verdict) -> OwnerTerms:
    """Returns the terms and verdict as they are reported to the coordinator."""
    known = stated or Terms()
    return OwnerTerms(
        share_percent=round(known.share * 100),
        hours=known.hours,
        battery_floor_percent=known.battery_floor_percent,
        battery_resume_percent=known.battery_resume_percent,
        allow_metered=known.allow_metered,
        namespaces=known.namespaces,
        accepting=verdict.accepting,
        not_accepting_reason=verdict.reason,
        evicting=verdict.evicting,
        host_paths=known.host_paths,
        devices=known.devices,
    )


def _battery_low(stated: Terms | None, now: DeviceConditions, *, before: bool) -> bool:
    """Returns whether the battery is below its floor, or below the resume level if it was low before."""
    if now.power_source == "mains":
        return False
    if stated is None or now.battery_percent < 0:
        return before and (stated is None or stated.battery_floor_percent > 0)
    return now.battery_percent < (stated.battery_resume_percent if before else stated.battery_floor_percent)
