"""Runs the random sequence of one seed."""

from __future__ import annotations

import contextlib
import random
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from cloudless.resources.volume.model import VolumeSpec
from cloudless.resources.volume.policy import SnapshotPolicy
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.testing.changes.disks import commands, faults, offsite
from cloudless.testing.changes.disks.fabric import VOLUME_BYTES, disk_fabric
from cloudless.testing.changes.disks.model import DAY_MS, NAME, Breach, Model
from cloudless.testing.changes.sequence import SequenceFailed

STEPS: Final = 30
_WITHOUT_TARGET_EVERY: Final = 4  # one seed in so many begins without an off-site target
_FAULTS: Final = 0.3  # the share of the steps


@contextlib.contextmanager
def prepared(directory: Path, seed: int = 0, log: Callable[[str], None] = lambda line: None) -> Iterator[Model]:
    """A service whose volume on node a has files, a standby on b, and two daily snapshots."""
    with disk_fabric(directory) as fabric, contextlib.ExitStack() as stack:
        model = Model(fabric, random.Random(seed), log)
        fabric.copied = model.note_copy
        fabric.log_task = lambda line: log(f"    {line}")
        fabric.declare(NAME, VolumeSpec(VOLUME_BYTES, "a"))
        stack.enter_context(offsite.leader(model, directory))
        offsite.deploy(model)
        fabric.settle()
        while len(model.files) < 3:
            commands.write(model)
        policy = SnapshotPolicy("@daily", keep=2)
        fabric.declare(NAME, VolumeSpec(VOLUME_BYTES, snapshots=policy, standby=StandbyPolicy("b", DAY_MS)))
        yield model


def step(model: Model, command: Callable[[Model], None]) -> None:
    """Raises Breach."""
    before = {(name, model.files[name]): places for name, places in model.good_copies().items() if places}
    command(model)
    model.fabric.settle()
    after = model.good_copies()
    for (name, data), places in before.items():
        if model.files.get(name) == data and not after[name]:
            raise Breach(f"Data: the last good copy of {name} is gone; it was in {places}")
    is_fresh = command is commands.scrub and model.is_up and not model.full
    if is_fresh and (false := (model.reported() - model.damaged()) & model.files.keys()):
        raise Breach(f"Truth: {sorted(false)} are reported as damaged, and are not")


def run(directory: Path, seed: int, *, steps: int = STEPS, trace: Callable[[str], None] | None = None) -> Counter[str]:
    """Returns how often each fault and command occurred. Raises SequenceFailed."""
    lines: list[str] = []

    def log(line: str) -> None:
        lines.append(line)
        if trace:
            trace(line)

    with prepared(directory, seed, log) as model:
        if seed % _WITHOUT_TARGET_EVERY:
            offsite.change_target(model)
        for number in range(1, steps + 1):
            model.chance.seed(f"{seed} {number}")
            try:
                _next_step(model, number)
                if number == steps:
                    faults.end_outages(model)
                    offsite.restore_elsewhere(model)
            except Exception as error:
                raise SequenceFailed("\n".join((f"seed {seed}, step {number}: {error}", *lines))) from error
        return model.counts


def _next_step(model: Model, number: int) -> None:
    chance = model.chance
    if model.is_up and chance.random() < _FAULTS:
        names = sorted(faults.FAULTS)
        (name,) = chance.choices(names, [4 if "flipped" in each or "deletions" in each else 1 for each in names])
        model.log(f"{number}. {name}")
        faults.FAULTS[name](model)
        step(model, lambda _: None)
    else:
        weights = commands.COMMANDS | offsite.COMMANDS | {commands.fail_over: 0 if model.is_up else 20}
        weights[faults.end_outages] = 5 if model.full or model.is_bucket_faulty else 0
        (command,) = chance.choices(list(weights), list(weights.values()))
        model.log(f"{number}. {(name := command.__name__)}")
        step(model, command)
    model.counts[name] += 1
