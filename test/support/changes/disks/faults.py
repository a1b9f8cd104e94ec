"""The faults of disks. Each may destroy a copy, also the last; nothing that follows may."""

from __future__ import annotations

import contextlib
import errno
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.model import PersistentVolume
from cloudless.testing.changes.disks.fabric import unreachable
from cloudless.testing.changes.disks.model import Model
from cloudless.testing.storage.disk_faults import rot

Fault = Callable[[Model], None]
_FILLER: Final = "films"


def _flip(copy: PersistentVolume, model: Model) -> None:
    """Never twice in one block, which after a `chown` nothing can tell from a write."""
    files = model.fabric.files_of(copy.metadata.name)
    blocks = [(copy.status.uid, name, at) for name in sorted(files) for at in range(0, len(files[name]), 4096)]
    if blocks := [each for each in blocks if each not in model.flipped]:
        model.flipped.add(chosen := model.chance.choice(blocks))
        model.log(f"  {chosen[1]} at {chosen[2]}")
        rot(model.fabric.data(copy.metadata.name) / chosen[1], chosen[2], bytes([1 << model.chance.randrange(8)]))


def _lose_file(copy: PersistentVolume, model: Model) -> None:
    """Of the volume itself, the file is its image: any other would be the application's deletion."""
    if not copy.status.copy_of:
        model.fabric.disks[copy.status.node_id].pop(copy.status.uid, None)
    elif names := sorted(model.fabric.files_of(copy.metadata.name)):
        (model.fabric.data(copy.metadata.name) / model.chance.choice(names)).unlink()


def _fail(copy: PersistentVolume, model: Model) -> None:
    """As the agent's probe reports it; `test_health.py` shuts real file systems down."""
    disk = model.fabric.disks[copy.status.node_id]
    if copy.status.uid in disk:
        disk[copy.status.uid] = replace(disk[copy.status.uid], error="Input/output error", broken=True)


def _fill(copy: PersistentVolume, model: Model) -> None:
    model.full.add(copy.status.node_id)
    with contextlib.suppress(OSError), _filler(model, copy.status.node_id).open("ab", buffering=0) as file:
        while True:
            file.write(bytes(2**22))


def _filler(model: Model, node_id: str) -> Path:
    return model.fabric.stores[node_id].root.parent / _FILLER


def _objects(model: Model) -> list[tuple[dict[str, bytes], str]]:
    """Pack names are random, so they are ordered by their snapshot and size."""
    found = [(each.stored, name) for each in model.fabric.buckets.values() for name in each.stored]
    return sorted(found, key=lambda each: (each[1][:25], len(each[0][each[1]])))


def flip_in_bucket(model: Model) -> None:
    if objects := _objects(model):
        stored, name = model.chance.choice(objects)
        data = bytearray(stored[name])
        data[int(model.chance.random() * len(data))] ^= 1
        stored[name] = bytes(data)
        model.rotten.append(stored)


def lose_file_of_bucket(model: Model) -> None:
    if objects := _objects(model):
        stored, name = model.chance.choice(objects)
        del stored[name]


def delete_in_bucket(model: Model) -> None:
    """Deletes all objects, all packs, all roots or one directory, as a user or a lifecycle rule at the provider may."""
    repositories = [each for target in model.fabric.targets.values() for each in target.repositories.values()]
    prefix = model.chance.choice(("", "packs/", "roots/"))
    if repositories and model.chance.random() < 0.4:
        repositories = [model.chance.choice(repositories)]
    for stored in (each.stored for each in repositories):
        for name in [name for name in stored if name.startswith(prefix)]:
            del stored[name]


def fail_bucket(model: Model) -> None:
    model.fabric.bucket_error, model.is_bucket_faulty = unreachable, True


def fill_bucket(model: Model) -> None:
    full = FailedPrecondition(f"the bucket is full: {errno.errorcode[errno.ENOSPC]}", reason="QuotaExceeded")
    model.fabric.bucket_error, model.is_bucket_faulty = lambda verb: full if verb == "put" else None, True


def end_outages(model: Model) -> None:
    """Frees the disks, and brings the bucket back."""
    while model.full:
        _filler(model, model.full.pop()).unlink()
    model.fabric.bucket_error, model.is_bucket_faulty = lambda verb: None, False


def _on_volume(fault: Callable[[PersistentVolume, Model], None], model: Model) -> None:
    fault(model.volume, model)


def _on_standby(fault: Callable[[PersistentVolume, Model], None], model: Model) -> None:
    if model.standby is not None:
        fault(model.standby, model)


_OF_COPIES: Final = {"flipped bit": _flip, "missing file": _lose_file, "failed file system": _fail, "full disk": _fill}
_OF_BUCKETS: Final = (flip_in_bucket, lose_file_of_bucket, fail_bucket, fill_bucket)
FAULTS: Final[dict[str, Fault]] = {
    **{f"{name} in the volume": partial(_on_volume, each) for name, each in _OF_COPIES.items()},
    **{f"{name} in the standby": partial(_on_standby, each) for name, each in _OF_COPIES.items()},
    **{f"{name} in the bucket": each for name, each in zip(_OF_COPIES, _OF_BUCKETS, strict=True)},
    "deletions in the bucket": delete_in_bucket,
}
