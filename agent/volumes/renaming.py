"""Gives the volumes of a cloned disk uids of their own, so that the fabric lists them beside the originals."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import pool
from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.records import Records
from cloudless.agent.volumes.store import VolumeStore
from cloudless.host.files import sync_directory, write_private

PLAN_FILE: Final = "renamed-volumes.json"


def rename_all(store: VolumeStore, *, plan_directory: Path, salt: bytes) -> list[str]:
    """Gives each volume a new uid, and returns the volumes' names. The agent must not be running. A saved plan lets a
    repeated call finish an interrupted one. An image on another disk keeps its path. Blocks. Raises OSError."""
    path = plan_directory / PLAN_FILE
    if not path.exists():
        new = {uid: hashlib.sha256(salt + uid.encode()).hexdigest()[:32] for uid in store.uids()}
        write_private(path, json.dumps(new).encode())
    plan: dict[str, str] = json.loads(path.read_bytes())
    records, shared = Records(store.root), pool.Pool(store.root / pool.DIRECTORY, lambda capacity_bytes: 0)
    try:
        for old, new_uid in plan.items():
            if not records.directory(old).exists():
                continue
            # Without an epoch, it never counts as the newest copy.
            records.write(old, record := replace(records.get(old), epoch=0))
            if record.filesystem == filesystems.POOL:
                shared.rename(old, new_uid)
            records.directory(old).rename(records.directory(new_uid))
            sync_directory(store.root)
    finally:
        if shared.directory.exists():
            shared.close()
    return [store.describe(uid) for uid in store.uids()]
