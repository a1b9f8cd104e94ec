"""The control plane's copies at an off-site target: which stay, who opens them, and which one a restore takes."""

import json

import pytest

from cloudless.backups.control_plane import file_format, remote, target_copies
from cloudless.backups.control_plane.histories import REVISION_GAP
from cloudless.backups.control_plane.target_copies import Copy
from cloudless.coordinator.apps.offsite import copying
from cloudless.errors import Corrupt
from cloudless.testing.fakes import s3
from cloudless.testing.waiting import until

pytestmark = pytest.mark.slow

PASSWORD = "correct horse battery staple"


@pytest.fixture
def bucket():
    return s3.MemoryObjects()


@pytest.fixture
def backup(ctl, bucket, tmp_path, monkeypatch):
    monkeypatch.setattr(copying, "PERIOD_S", 0.02)
    monkeypatch.setattr("cloudless.ctl.commands.backup.copies._POLL_S", 0.02)
    with s3.served(bucket) as location:

        def run(verb, *arguments, url="s3://backups/home", password=PASSWORD):
            file = tmp_path / "s3.env"
            file.write_text(
                f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}\nPASSWORD='{password}'"
            )
            access = ("--endpoint", location.endpoint, "--credentials-file", str(file))
            return ctl("backup", verb, url, *map(str, arguments), *access)

        yield run


def test_retention_spares_other_fabrics_and_the_copies_from_before_a_restore():
    def copies(fabric, first):
        return [
            Copy(first + 2 * day + late, f"202601{day:02}T0{late}0000Z", fabric)
            for day in range(1, 11)
            for late in (0, 1)
        ]

    own = copies("a" * 8, REVISION_GAP)
    deleted = target_copies.surplus([*copies("a" * 8, 0), *own, *copies("b" * 8, REVISION_GAP)], own[-1])
    assert set(deleted) == set(own) - {*own[-3:], *own[6::2]}


def test_an_earlier_target_takes_on_more_only_when_asked(ctl, backup, bucket):
    assert "full control" not in backup("target", "--cover", "apps", "--wait").err
    said = backup("target", "--wait").out
    assert "backup target --cover all" in said
    assert "control plane: the target covers only apps and volumes" in said
    assert not bucket.stored
    assert "no copy of a control plane" in backup("restore-fabric", "--check").err

    outcome = ctl("backup", "target", "--cover", "all", "--wait")
    assert "from apps and volumes to everything" in outcome.out
    assert "full control of the fabric" in outcome.err
    assert "It also covers" in ctl("backup", "target", "--keep-days", "30").out  # its request has no `cover_all`
    (data, *_) = bucket.stored.values()
    assert b"PRIVATE KEY" not in data
    with pytest.raises(Corrupt):
        list(remote.decrypt([data], s3.SECRET_KEY))


def test_a_secret_with_the_same_password_is_named(ctl, backup, tmp_path):
    (tmp_path / "old.env").write_text(f"PASSWORD={PASSWORD}")
    assert ctl("secret", "create", "generic", "old", "--from-env-file", str(tmp_path / "old.env")).code == 0
    assert "the password is also in the secret default/old" in backup("target").err


def test_a_revocation_gets_a_new_copy_and_so_does_an_emptied_bucket(ctl, control, backup, bucket):
    def index():
        until(lambda: "Not copied yet" not in ctl("backup", "target").out, what="the copy")
        return json.loads(backup("restore-fabric", "--check", "-o", "json").out)["index"]

    assert ctl("user", "invite", "ann").code == 0
    backup("target")
    first = index()
    assert index() == first
    assert ctl("user", "remove", "ann").code == 0
    assert index() > first
    bucket.stored.clear()
    assert ctl("backup", "target", "--wait").code == 0
    assert bucket.stored
    bucket.stored.clear()
    control.advance(copying.RECHECK_MS)
    until(lambda: bucket.stored, what="a new copy")


def test_a_restore_takes_no_other_copy_than_the_newest_unasked(ctl, backup, bucket, tmp_path):
    backup("target", "--wait")
    assert "the password opens no copy" in backup("restore-fabric", "--check", password="x" * 16).err
    for _ in ("an attempt", "another"):
        assert backup("restore-fabric", "--data-dir", tmp_path / "new").code == 0
    assert {each.name for each in (tmp_path / "new").iterdir()} == {file_format.REQUEST_FILE, target_copies.MARKER_FILE}
    assert "is in use" in backup("restore-fabric", "--data-dir", tmp_path).err

    ctl("backup", "target", "--remove")
    name = max(bucket.stored)
    real = target_copies.parse(name.removeprefix("home/"))
    bucket.stored[f"home/{real._replace(entry=10**6).name}"] = bucket.stored[name]
    said = backup("restore-fabric", "--check").err
    assert ("written under another name" in said, f"name the older copy s3://backups/{name}" in said) == (True, True)
    assert backup("restore-fabric", "--check", url=f"s3://backups/{name}").code == 0
    backup("target", "--wait")
    assert "several fabrics have used" in backup("restore-fabric", "--check").err
