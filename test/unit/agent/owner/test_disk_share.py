"""The disk space that an owner lends for volumes, as the coordinators are told."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from cloudless.agent.owner import terms_file
from cloudless.agent.session import fingerprint
from cloudless.agent.session.fingerprint import DeviceWatch
from cloudless.agent.volumes.disk.filesystems import FEATURE
from cloudless.aio.clock import SystemClock
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.core.model import DeviceInfo, Feature, OwnerTerms
from cloudless.core.spec import ResourceAmounts

GI = 2**30


@pytest.mark.parametrize(
    ("stated", "possible", "lent"),
    [("", True, 50 * GI), ("disk: 7Gi", True, 7 * GI), ("allow_volumes: false", True, 0), ("disk: 7Gi", False, 0)],
)
async def test_lent_disk_space(tmp_path: Path, monkeypatch, stated: str, possible: bool, lent: int) -> None:
    (tmp_path / "owner.yaml").write_text(stated)
    owner: Any = SimpleNamespace(
        terms=terms_file.read_terms(OwnerConfig(), tmp_path / "owner.yaml"), reported=OwnerTerms(), limits=OwnerConfig()
    )
    found = DeviceInfo(capacity=ResourceAmounts(storage_bytes=100 * GI), features=(Feature(FEATURE, possible),))
    monkeypatch.setattr(fingerprint, "detect", lambda *_, clock: found)
    device = DeviceWatch(
        AgentConfig(), SystemClock(), owner=owner, runtimes=AsyncMock(), features=lambda _: (), changed=lambda: None
    )
    await device.detect()
    assert device.known.owner == OwnerTerms(volume_bytes=lent)
