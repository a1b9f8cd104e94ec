"""The on-disk tables on real coordinators. `make bench ONLY=tables` does the same with a million records."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.testing.load import audit_growth

pytestmark = [pytest.mark.xdist_group("tables"), pytest.mark.timeout(600)]


@pytest.mark.soak
def test_audit_records_survive_kill_9_catching_up_backup_and_restore(tmp_path: Path) -> None:
    figures = audit_growth.run(tmp_path / "fabric", records=3000, timeout_s=120)
    assert max(figures.growth_mib.values()) < 50
