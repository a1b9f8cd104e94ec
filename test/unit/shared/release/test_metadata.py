import json
import stat
import subprocess

import pytest

from cloudless.errors import CloudlessError
from cloudless.release import metadata, signing
from cloudless.testing.releases import new_key, tiny_release


@pytest.fixture
def key(tmp_path):
    return new_key(tmp_path)


def reason(call, *arguments, **keywords):
    with pytest.raises(CloudlessError) as caught:
        call(*arguments, **keywords)
    assert caught.value.remedy
    return caught.value.reason


def edited(release, change):
    document = json.loads(release.targets)
    change(document)
    return metadata.parse(root=release.root, targets=json.dumps(document).encode())


def test_a_signed_release_verifies_and_sha256sum_agrees(tmp_path, key):
    signed = tiny_release(tmp_path / "r", key, "1.2.3", architectures=["arm64"])
    release = metadata.load(tmp_path / "r")
    assert release == signed
    assert release.verify(key.root) == key.root
    assert set(release.files) == {"install", "cloudless-1.2.3-linux-arm64.tar.gz"}
    release.check_file(tmp_path / "r" / release.bundle("arm64").name)
    assert reason(release.bundle, "amd64") == "ReleaseWrongArchitecture"
    subprocess.run(["sha256sum", "--quiet", "-c", "SHA256SUMS"], cwd=tmp_path / "r", check=True)


def test_unsigned_foreign_and_altered_metadata_is_refused(tmp_path, key):
    release = tiny_release(tmp_path / "r", key)
    assert reason(metadata.load, tmp_path) == "ReleaseUnsigned"
    assert reason(edited(release, lambda d: d["signatures"].clear()).verify, key.root) == "ReleaseUnsigned"
    assert reason(release.verify, new_key(tmp_path, "other").root) == "ReleaseForeignKey"
    for change in (
        lambda d: d["signed"].update(version=2**40),
        lambda d: d["signed"][metadata.FIELD].update(downgrade=True),
        lambda d: d["signed"]["targets"]["install"]["hashes"].update(sha256="0" * 64),
        lambda d: d["signatures"][0].update(sig="00"),
    ):
        assert reason(edited(release, change).verify, key.root) == "ReleaseAltered"


@pytest.mark.parametrize("damage", [lambda b: b[:-1], lambda b: b + b"\n", lambda b: b"x" + b[1:]])
def test_an_altered_file_is_refused(tmp_path, key, damage):
    release = tiny_release(tmp_path / "r", key)
    path = tmp_path / "r/install"
    path.write_bytes(damage(path.read_bytes()))
    assert reason(release.check_file, path) == "ReleaseAltered"
    assert reason(signing.sign_downgrade, tmp_path / "r", key) == "ReleaseAltered"
    assert reason(release.check_file, path, "other") == "ReleaseUnsigned"
    path.unlink()
    assert reason(release.check_file, path) == "ReleaseIncomplete"


@pytest.mark.parametrize(
    "change",
    [
        lambda s: s["targets"].update({"../install": s["targets"]["install"]}),
        lambda s: s["targets"].update({"root.json": s["targets"]["install"]}),
        lambda s: s["targets"].update({f"f{n}": s["targets"]["install"] for n in range(40)}),
        lambda s: s["targets"]["install"].update(length=2**40),
        lambda s: s["targets"]["install"].update(length=1.5),
        lambda s: s["targets"]["install"].update(hashes={"md5": "0"}),
        lambda s: s[metadata.FIELD].update(version="../1"),
        lambda s: s[metadata.FIELD].update(build="\x1b[2J"),
        lambda s: s[metadata.FIELD].update(roots=[1]),
        lambda s: s.update(version=True),
        lambda s: s.update(padding="x" * 2**18),
        lambda s: s.pop(metadata.FIELD),
        lambda s: s.clear(),
    ],
)
def test_malformed_metadata_is_refused(tmp_path, key, change):
    assert reason(edited, tiny_release(tmp_path / "r", key), lambda d: change(d["signed"])) == "ReleaseMalformed"


@pytest.mark.parametrize(
    ("installed", "offered", "accepted"),
    [
        (("0.9.0", 5, False), ("0.10.0", 4, False), True),
        (("0.2.0", 5, False), ("0.2.0", 6, False), True),
        (("0.2.0", 5, False), ("0.2.0", 5, False), True),
        (("0.2.0", 5, False), ("0.2.0", 4, False), False),
        (("0.3.0rc1", 5, False), ("0.3.0", 4, False), True),
        (("0.3.0", 5, False), ("0.3.0rc1", 6, False), False),
        (("0.3.0", 5, False), ("0.2.0", 6, False), False),
        (("0.3.0", 5, False), ("0.2.0", 6, True), True),
        (("0.3.1", 7, False), ("0.2.0", 6, True), False),  # a downgrade cannot be replayed
        (("0.2.0", 6, True), ("0.3.0", 5, False), False),  # nor can the release that it withdrew
        (("0.2.0", 6, True), ("0.3.1", 7, False), True),
    ],
)
def test_order(tmp_path, key, installed, offered, accepted):
    old, new = (
        tiny_release(tmp_path / name, key, version, serial=serial, downgrade=downgrade, architectures=[])
        for name, (version, serial, downgrade) in {"old": installed, "new": offered}.items()
    )
    assert new.may_replace(old) == accepted
    if not accepted:
        assert reason(new.check_order, old) == "ReleaseOlder"


def test_only_the_keys_holder_signs_a_downgrade(tmp_path, key):
    tiny_release(tmp_path / "old", key, "1.0.0")
    new = tiny_release(tmp_path / "new", key, "2.0.0")
    assert reason(signing.sign_downgrade, tmp_path / "old", new_key(tmp_path, "other")) == "ReleaseForeignKey"
    rotated = signing.rotate_key(key.path)
    downgrade = signing.sign_downgrade(tmp_path / "old", rotated)
    assert downgrade.verify(key.root) == rotated.root
    assert downgrade.may_replace(new)


def test_a_device_follows_rotations_that_it_missed_and_then_refuses_the_old_key(tmp_path, key):
    for _ in range(3):
        newest = signing.rotate_key(key.path)
    release = tiny_release(tmp_path / "new", newest)
    assert {release.verify(root) for root in newest.roots} == {newest.root}
    assert reason(tiny_release(tmp_path / "old", key, "9.0.0").verify, newest.root) == "ReleaseForeignKey"


def test_a_rotation_needs_the_previous_key(tmp_path, key):
    foreign = signing.rotate_key(new_key(tmp_path, "other").path)
    assert reason(tiny_release(tmp_path / "r", foreign).verify, key.root) == "ReleaseForeignKey"


def test_serials_grow_when_the_clock_goes_back(tmp_path, key, monkeypatch):
    first = tiny_release(tmp_path / "a", key)
    monkeypatch.setattr(signing.time, "time", lambda: 0)
    assert tiny_release(tmp_path / "b", key).serial == first.serial + 1


def test_the_key_is_made_once_is_private_and_is_in_no_release(tmp_path):
    path = signing.key_path({"XDG_CONFIG_HOME": str(tmp_path), "CLOUDLESS_CONFIG": "/project/config.yaml"})
    assert path == tmp_path / "cloudless/release-key.json"
    assert reason(signing.load_key, path) == "NoReleaseKey"
    key = signing.ensure_key(path)
    assert signing.ensure_key(path).root == key.root
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    tiny_release(tmp_path / "r", key)
    secret = key.signer.private_bytes.splitlines()[1]
    assert not any(secret in each.read_bytes() for each in (tmp_path / "r").iterdir())
    path.write_text("{}")
    assert reason(signing.ensure_key, path) == "BadReleaseKey"
    assert path.read_text() == "{}"
