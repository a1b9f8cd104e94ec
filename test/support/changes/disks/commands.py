"""What the application, the user and time do. None of it asks for the loss of a good version."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from typing import Final

from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.volumes.snapshots.scrubs import BeginVolumeScrub
from cloudless.core.replacing import replace
from cloudless.core.storage.volume_damage import ScrubAction
from cloudless.errors import CloudlessError
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.testing.changes.disks.fabric import NODES
from cloudless.testing.changes.disks.model import DAY_MS, NAME, Breach, Model
from cloudless.testing.fakes.fabric_model import NAMESPACE


def write(model: Model) -> None:
    """A new file, or a new version of one. While its node's disk is full, the node could not record it."""
    if model.is_up and model.volume.status.node_id not in model.full:
        name = f"file-{model.chance.randrange(5)}"
        model.files[name] = model.chance.randbytes(model.chance.choice((4200, 9000, 20_000)))
        (model.fabric.data(NAME) / name).write_bytes(model.files[name])


def chown(model: Model) -> None:
    """As the entry points of many images do at each start."""
    for each in model.fabric.data(NAME).iterdir() if model.is_up else ():
        os.chown(each, model.chance.randrange(3), 0)


def rename(model: Model) -> None:
    """Whether or not the file is damaged."""
    if model.is_up and (names := sorted(model.files.keys() & model.fabric.files_of(NAME).keys())):
        old, new = model.chance.choice(names), f"renamed-{model.chance.randrange(10**6)}"
        (model.fabric.data(NAME) / old).rename(model.fabric.data(NAME) / new)
        model.files[new] = model.files.pop(old)
        model.flipped |= {(uid, new, at) for uid, name, at in model.flipped if name == old}


def reboot(model: Model) -> None:
    model.fabric.boots += 1


def wait_a_day(model: Model) -> None:
    _wait(model, 1)


def wait_a_week(model: Model) -> None:
    _wait(model, 8)


def _wait(model: Model, days: int) -> None:
    """A task that keeps failing is retried all day, so an outage ends before much time passes."""
    if model.full or model.is_bucket_faulty:
        model.fabric.advance(60_000)
    else:
        model.fabric.advance(days * DAY_MS)


def snapshot(model: Model) -> None:
    if model.is_up:
        model.fabric.snapshot(NAME, name := f"manual-{model.fabric.index}")
        model.log(f"  {model.fabric.snapshots()[name].status.phase}")


def scrub(model: Model) -> None:
    """Afterwards the status names every damaged file that has a good copy, and the standby has the others."""
    if not _ask(model, ScrubAction.SCRUB) or model.full:
        return
    good = model.good_copies()
    missed, damage = {name for name in model.damaged() - model.reported() if good[name]}, model.volume.status.damage
    if any("which it has left" in each for each in model.fabric.told("volume.damaged")):
        missed = set()  # the user was told which snapshot has them
    if damage is not None and damage.report.missing:  # their names are not known
        missed &= model.fabric.files_of(NAME).keys()
    if missed:
        raise Breach(f"Truth: the scrub did not find the damage of {sorted(missed)}")
    if (standby := model.standby) is not None:
        found, expected = model.fabric.files_of(standby.metadata.name), model.held[standby.status.uid]
        wanted = (name for name in model.files.keys() - model.damaged() if expected.get(name) == model.files[name])
        if bad := sorted(name for name in wanted if found.get(name) != model.files[name]):
            raise Breach(f"Data: the scrub did not mend {bad} in the standby")


def repair(model: Model) -> None:
    """Tries the sources in the order of `volume repair`."""
    if (damage := model.volume.status.damage) is None:
        return
    good, found = model.good_copies(), model.reported()
    standby = [model.standby.metadata.name] if model.standby else []
    sources = [*damage.standbys, *standby, *reversed(damage.snapshots), *model.snapshots()[-1:]]
    asked = [each for each in sources if model.reported() and _ask(model, ScrubAction.REPAIR, each)]
    left = {name for name in found & model.damaged() if set(good[name]) & set(asked)}
    if left and not model.full and not model.is_bucket_faulty:
        raise Breach(f"Data: {sorted(left)} were not repaired, although {asked} have good versions")
    model.counts["files repaired"] += len(found - model.damaged())


def _ask(model: Model, action: ScrubAction, source: str = "") -> bool:
    accepted = model.fabric.apply(
        BeginVolumeScrub(NAMESPACE, NAME, action, True, source, confirmed=True)
    ).result.accepted
    model.fabric.settle()
    return accepted


def move(model: Model) -> None:
    with contextlib.suppress(CloudlessError):
        model.fabric.ask(TransferKind.MOVE, NAME, to_node=model.chance.choice(NODES))
        model.log(f"  {model.fabric.transfer(NAME).phase}: {model.fabric.transfer(NAME).message}")
        model.counts[f"moves {model.fabric.transfer(NAME).phase}".lower()] += 1


def drain(model: Model) -> None:
    """Of the volume's node, or of its standby's."""
    node_id = model.chance.choice([each.status.node_id for each in (model.volume, model.standby) if each])
    model.fabric.drain(node_id)
    model.fabric.advance(10_000)
    model.fabric.do(UpdateNode(node_id, draining=False))


def move_standby(model: Model) -> None:
    if model.is_up:
        spec = model.volume.spec
        model.fabric.declare(NAME, replace(spec, node="", standby=StandbyPolicy(model.chance.choice(NODES), DAY_MS)))


def fail_over(model: Model) -> None:
    """Asks for the loss of what was written since the copy."""
    if model.is_up:
        return
    before = model.volume.status.uid
    with contextlib.suppress(CloudlessError):
        model.fabric.ask(TransferKind.FAILOVER, NAME, now=True)
    if (status := model.volume.status).uid != before:
        model.counts["failovers"] += 1
        fill = None if model.fabric.transfer(NAME).direct else status.fill
        origin, set_aside = model.held[fill.snapshot_id if fill else status.uid], fill.damaged_paths if fill else ()
        model.files = {name: data for name, data in origin.items() if name not in set_aside}


COMMANDS: Final[dict[Callable[[Model], None], float]] = {
    write: 4,
    chown: 1,
    rename: 1,
    reboot: 1,
    wait_a_day: 4,
    wait_a_week: 1,
    snapshot: 0.5,
    scrub: 2,
    repair: 1.5,
    move: 1.5,
    drain: 0.7,
    move_standby: 1,
}
