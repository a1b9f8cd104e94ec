"""Granting directories and shares, and the directories that Compose projects share, through a real coordinator."""

import json

import pytest

from cloudless.core.model import Role
from cloudless.core.rules.security import DEDICATED_FEATURE
from cloudless.core.storage.volume_locations import FEATURE, SHARE_FEATURES
from cloudless.ctl.commands.compose import started
from cloudless.ctl.commands.volume import locations

CLAIM = """{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: media},
  spec: {resources: {requests: {storage: 1Gi}}}}"""
ON_HOST = "{apiVersion: v1, kind: PersistentVolume, metadata: {name: pv}, spec: {hostPath: {path: /mnt/media}}}"


class Home:
    """Projects side by side."""

    def __init__(self, ctl, root):
        self.ctl, self.root = ctl, root

    def run(self, *words, code=0, stdin=""):
        outcome = self.ctl(*words, stdin=stdin.encode())
        assert bool(outcome.code) == bool(code), outcome.err
        return outcome.out + outcome.err

    def up(self, directory, *mounts, code=0, **named):
        (file := self.root / directory / "compose.yaml").parent.mkdir(parents=True, exist_ok=True)
        service = {"image": "app:1", "restart": "always", "volumes": mounts}
        file.write_text(json.dumps({"services": {"main": service}, "volumes": named}))
        return self.run("compose", "-f", str(file), "up", "-d", code=code)

    def mounted(self, app):
        """The volume or host path, and the path in it, of the app's only mount."""
        spec = self.ctl.control.workloads["default", f"{app}-main"].spec
        (mount,) = spec.containers[0].volume_mounts
        (volume,) = (each for each in spec.volumes if each.name == mount.name)
        return volume.persistent.name or volume.host_path.path, mount.sub_path

    def spec(self, volume):
        return json.loads(self.run("get", "volume", volume, "-o", "json"))["items"][0]["spec"]


@pytest.fixture
def home(ctl, tmp_path, monkeypatch):
    monkeypatch.setattr(started, "wait", lambda *_, **__: None)
    monkeypatch.setattr(locations, "ANSWER_S", 0)  # scripted nodes report no volumes
    ctl.control.add_node("nas")
    with ctl.control.node("nas") as node:
        node.device.owner.accepting, node.device.owner.volume_bytes = True, 2**40
        for name in (FEATURE, DEDICATED_FEATURE, "containerd.volumes", *SHARE_FEATURES.values()):
            node.device.features.add(name=name, available=True)
    return Home(ctl, tmp_path / "home")


def test_an_admin_grants_a_directory_once_and_an_operator_mounts_it(home):
    home.run("volume", "create", "media", "--directory", "/mnt/media/", "--read-only")
    home.ctl.control.act_as("olga", (Role.OPERATOR, "default"))
    assert "only an admin" in home.run("volume", "create", "etc", "--directory", "/etc", code=1)
    home.up("player", "/mnt/media/films:/films:ro")
    assert home.mounted("player") == ("media", "films")
    assert "app grant fetcher" in home.up("fetcher", "/mnt/media:/media", code=1)

    home.run("plan", "-f", "-", stdin=CLAIM)
    home.run("apply", "-f", "-", stdin=CLAIM)
    assert home.spec("media") == {"node": "nas", "directory": {"path": "/mnt/media", "readOnly": True}}
    assert "only an admin" in home.run("apply", "-f", "-", stdin=f"{CLAIM}\n---\n{ON_HOST}", code=1)
    assert "/mnt/media (read-only); they stay" in home.run("describe", "volume", "media")


def test_up_warns_only_of_an_external_volume_that_is_missing(home):
    assert "wait until the Volume media exists" in home.up("early", "media:/media", media={"external": True})
    home.run("volume", "create", "media", "--directory", "/mnt/media")
    assert "wait until" not in home.up("player", "media:/media:ro", media={"external": True})


def test_a_drain_and_an_export_leave_a_directory_where_it_is(home):
    home.run("volume", "create", "media", "--directory", "/mnt/media")
    home.up("player", "/mnt/media:/media")
    said = home.run("app", "export", "player", str(home.root / "exported"), "--data")
    assert "the files in /mnt/media (volume/media) are not exported" in said
    assert "stays on nas: its files are not" in home.run("drain", "nas")


def test_a_service_that_runs_with_a_host_path_keeps_it(home):
    home.run("app", "grant", "player", "--node", "nas", "--host-path", "/mnt/media")
    home.up("player", "/mnt/media:/media")
    home.run("volume", "create", "media", "--directory", "/mnt/media")
    home.up("player", "/mnt/media:/media")
    assert home.mounted("player") == ("/mnt/media", "")


def test_a_share_of_a_compose_file_needs_an_admin_once_and_shows_its_password_nowhere(home):
    films = {"driver_opts": {"type": "cifs", "device": "//nas/films", "o": "username=me,password=hunter2"}}
    said = home.up("player", "films:/films", films=films)
    for kind in ("volumes", "workloads", "apps", "events", "secrets"):
        said += home.run("get", kind, "-o", "json")
    assert ("player-films-login" in said, "hunter2" in said + repr(home.ctl.control.first.store.snapshot.state)) == (
        True,
        False,
    )
    home.ctl.control.act_as("olga", (Role.OPERATOR, "default"))
    home.up("player", "films:/films", films=films)
    assert "--share smb://nas/films --secret" in home.up("other", "films:/films", films=films, code=1)


def test_a_claim_of_an_earlier_release_keeps_its_data(home):
    home.run("volume", "create", "media", "--size", "1Gi", "--node", "nas")
    said = home.run("apply", "-f", "-", stdin=f"{CLAIM}\n---\n{ON_HOST}")
    assert "does not use the PersistentVolume pv" in said
    assert home.spec("media") == {"size": "1Gi", "node": "nas"}


@pytest.mark.parametrize(
    ("first", "second", "below"),
    [("../media", "../media", ""), ("../media", "../media/films", "films"), ("./done", "../fetcher/done", "")],
)
def test_two_projects_share_a_local_directory(home, first, second, below):
    home.up("fetcher", f"{first}:/out")
    assert "is shared with the project fetcher" in home.up("player", f"{second}:/media:ro")
    assert home.mounted("player") == (home.mounted("fetcher")[0], below)
    home.root = home.root.rename(home.root.with_name("moved"))  # as another checkout
    home.up("player", f"{second}:/media:ro")
    assert home.mounted("player") == (home.mounted("fetcher")[0], below)


def test_a_writer_names_the_projects_that_have_their_own_copy(home):
    home.up("player", "../data/media:/media:ro")
    home.up("fetcher", "../data/downloads:/out")
    said = home.up("sorter", "../data:/data")
    assert "run `cloudlessctl compose up` again in player" in said
    assert "in fetcher, mount it as a volume with {external: true, name: sorter-" in said
    home.up("player", "../data/media:/media:ro")
    assert home.mounted("player") == (home.mounted("sorter")[0], "media")
    assert "is not shared with the project sorter" in home.up("fetcher", "../data/downloads:/out")


def test_projects_in_one_directory_keep_their_own_data(home):
    home.up("shop", "./db:/db")
    home.run("compose", "-f", str(home.root / "shop/compose.yaml"), "-p", "staging", "up", "-d")
    assert home.mounted("shop") != home.mounted("staging")


@pytest.mark.parametrize(
    ("address", "share"),
    [
        ("nfs://nas/a/b", {"type": "nfs", "server": "nas", "path": "/a/b"}),
        ("[fd00::1]:/a", {"type": "nfs", "server": "fd00::1", "path": "/a"}),
        ("//nas/a", {"type": "smb", "server": "nas", "path": "/a"}),
    ],
)
def test_a_share_is_written_as_a_url_or_as_for_mount(home, address, share):
    home.run("volume", "create", "films", "--share", address)
    assert home.spec("films") == {"share": share}


@pytest.mark.parametrize(
    "flags", [("--share", "smb://me:hunter2@nas/a"), ("--share", "//nas/a", "--options", "password=hunter2")]
)
def test_a_password_on_the_command_line_is_refused(home, flags):
    said = home.run("volume", "create", "films", *flags, code=1)
    assert ("ecret" in said, "hunter2" in said) == (True, False)
