"""The installer trusts the first release's key, and afterwards only that key and no older release."""

from pathlib import Path

import pytest

from cloudless.release import metadata, pinning
from cloudless.testing.releases import new_key, tiny_release


@pytest.mark.parametrize(
    ("installed", "signer", "version", "flags", "refusal"),
    [
        (False, "other", "1.0.0", [], ""),
        (True, "own", "2.1.0", [], ""),
        (True, "own", "1.0.0", [], "add --downgrade"),
        (True, "own", "1.0.0", ["--downgrade"], ""),
        (True, "other", "2.1.0", ["--downgrade"], "add --replace-key"),
        (True, "other", "2.1.0", ["--replace-key"], ""),
        (True, "other", "1.0.0", ["--replace-key"], "add --downgrade"),
    ],
)
def test_key_and_order(tmp_path: Path, capsysbinary, installed, signer, version, flags, refusal) -> None:
    if installed:
        (tmp_path / "pin").write_bytes(tiny_release(tmp_path / "current", new_key(tmp_path, "own"), "2.0.0").root)
    release = tiny_release(tmp_path / "new", new_key(tmp_path, signer), version)
    code = pinning.main([f"{tmp_path}/new", f"--installed={tmp_path}/current", f"--pinned={tmp_path}/pin", *flags])
    out, err = capsysbinary.readouterr()
    assert (code, out) == ((1, b"") if refusal else (0, release.root))
    assert refusal.encode() in err


def test_an_altered_bundle_is_refused(tmp_path: Path, capsys) -> None:
    new = tmp_path / "new"
    bundle = new / tiny_release(new, new_key(tmp_path)).bundle(metadata.this_architecture()).name
    bundle.write_bytes(bundle.read_bytes() + b"\0")
    assert pinning.main([str(new), f"--installed={tmp_path}/a", f"--pinned={tmp_path}/b", f"--file={bundle}"]) == 1
    assert "altered or damaged" in capsys.readouterr().err
