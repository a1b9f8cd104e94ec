"""The CA's directory during a rotation."""

from __future__ import annotations

import shutil
from dataclasses import replace

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.core.access.authority import ISSUING, STABLE, Authority
from cloudless.errors import Corrupt
from cloudless.identity import ca_files
from cloudless.identity.ca import CertificateAuthority


@pytest.fixture
def issuing(tmp_path) -> Authority:
    old = CertificateAuthority.create(tmp_path / "ca", "fabric.example", SystemClock())
    new = old.next_root(holder="c1")
    return Authority((old.public, new), ISSUING, new.sha256, old.root_sha256, step=2)


@pytest.mark.parametrize("writes", range(4))
def test_a_crash_while_the_old_files_are_replaced_is_repaired(tmp_path, issuing, monkeypatch, writes):
    directory, write, left = tmp_path / "ca", ca_files.write_private, iter(range(writes))
    ca_files.write_rotation(directory, replace(issuing, phase=STABLE, other="", step=3))

    def crashing(path, data):
        if next(left, None) is None:
            raise OSError("power cut")
        write(path, data)

    with monkeypatch.context() as patch:
        patch.setattr(ca_files, "write_private", crashing)
        with pytest.raises(OSError, match="power cut"):
            CertificateAuthority.load(directory, SystemClock())
    assert CertificateAuthority.load(directory, SystemClock(), renew=False).root_sha256 == issuing.signing
    assert CertificateAuthority.load(directory, SystemClock()).root_sha256 == issuing.signing
    assert (directory / "root.pem").read_text() == issuing.roots[1].root_pem
    assert ca_files.is_key_of(ca_files.read_key(directory / "root.key"), issuing.roots[1].root_pem)
    assert not list(directory.glob("next-*"))


def test_a_repeated_start_keeps_the_keys_of_the_first(tmp_path, issuing):
    CertificateAuthority.load(tmp_path / "ca", SystemClock()).next_root(holder="c1")
    assert ca_files.holds(tmp_path / "ca", issuing.roots[1])


def test_only_the_keys_of_the_wanted_root_are_taken_from_a_peer(tmp_path, issuing):
    peer = shutil.copytree(tmp_path / "ca", tmp_path / "peer")
    for path in (tmp_path / "ca").glob("next-*"):
        path.unlink()
    files = {f"ca/{path.name}": path.read_bytes() for path in peer.iterdir()}
    stale = {name: data for name, data in files.items() if "next-" not in name}
    assert not ca_files.store_fetched(tmp_path / "ca", issuing.roots[1], stale)
    assert ca_files.store_fetched(tmp_path / "ca", issuing.roots[1], files)
    assert ca_files.holds(tmp_path / "ca", issuing.roots[1])


@pytest.mark.parametrize("text", ["", "[]", '{"version": 2}', '{"version": 1, "roots": [3]}'])
def test_a_damaged_file_is_named(tmp_path, text):
    (tmp_path / ca_files.ROTATION).write_text(text)
    with pytest.raises(Corrupt, match=r"rotation\.json"):
        ca_files.read_rotation(tmp_path)
