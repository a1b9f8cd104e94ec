"""Fixtures for the tests of image pulls."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.testing.identity import Fabric


@pytest.fixture(scope="session")
def unrelated_authority(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return Fabric(tmp_path_factory.mktemp("authority") / "ca").directory / "root.pem"


@pytest.fixture(autouse=True)
def small_trust_store(unrelated_authority: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each registry client parses the system's trust store, which takes longer than most of these tests."""
    monkeypatch.setenv("SSL_CERT_FILE", str(unrelated_authority))
