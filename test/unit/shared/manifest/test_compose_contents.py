"""Whether a mounted directory is data or settings."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from cloudless.core.syntax.labels import COMPOSE_CONTENT
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.foreign.compose.storage.contents import EXAMINED_MAX
from cloudless.manifest.workstation import Workstation
from cloudless.resources.volume.manifest import VolumeManifest

LARGE = "x" * 2**20


@dataclass(frozen=True, slots=True)
class Machine(Workstation):
    """`private` belongs to another user, `locked` cannot be read, and `endless` has no last file."""

    def status(self, path: Path) -> os.stat_result | None:
        if "locked" in path.parent.parts:
            raise PermissionError(13, "Permission denied", str(path))
        status = Workstation.status(self, path)
        return os.stat_result((*status[:4], 999, *status[5:])) if status and path.name == "private" else status

    def files_below(self, directory: Path) -> Iterator[tuple[Path, os.stat_result | None]]:
        if directory.name == "locked":
            raise PermissionError(13, "Permission denied", str(directory))
        for number in count() if directory.name == "endless" else ():
            assert number <= EXAMINED_MAX
            yield directory / str(number), (directory / "a").stat()
        yield from Workstation.files_below(self, directory)


def read(
    home: Path, mount: str, file: str, text: str, *, command: str, recorded: str | None = None, **own: Any
) -> Parsed:
    directory = home / mount.partition(":")[0]
    directory.mkdir(parents=True, exist_ok=True)
    if file:
        (directory / file).write_text(text)
    service = {"image": "a", "volumes": [f"./{mount}"], "x-cloudless": own}
    ask = None if command == "offline" else lambda name: recorded
    machine = Machine(
        home,
        settings=ComposeSettings(app=command.startswith("up"), import_data="--import-data" in command),
        volume_content=ask,
    )
    source = Source("compose.yaml", json.dumps({"name": "shop", "services": {"web": service}}))
    return parse([source], namespace="default", workstation=machine)


def outcome(parsed: Parsed) -> tuple[str, list[str], bool]:
    """The record on the volume, what the CLI does, and whether the manifests have the files."""
    assert parsed.problems == ()
    (volume,) = parsed.of(VolumeManifest)
    is_carried = any(each.persistent and each.persistent.copy_from for each in parsed.manifests[0].spec.volumes)
    return volume.metadata.annotations.get(COMPOSE_CONTENT, ""), [each.holds for each in parsed.uploads], is_carried


DATA, LARGE_SETTINGS, SETTINGS = (
    ("data", ["data"], False),
    ("settings", ["settings"], False),
    ("settings", ["settings"], True),
)
LARGE_MERGED, MERGED = ("merged", ["merged"], False), ("merged", ["merged"], True)


@pytest.mark.parametrize(
    ("mount", "file", "text", "wanted"),
    [
        ("conf:/c", "a", "1", MERGED),
        ("conf:/c", "a", LARGE, LARGE_MERGED),
        ("data:/c:ro", "a.db", LARGE, LARGE_SETTINGS),
        ("endless:/c:ro", "a", "1", LARGE_SETTINGS),
        ("endless:/c", "a", "1", LARGE_MERGED),
        ("data:/c", "a", "1", MERGED),
        ("pgdata:/c", "PG_VERSION", "1", DATA),
        ("conf:/c", "db.sqlite3", "1", DATA),
        ("private:/c", "a", "1", DATA),
        ("locked:/c", "a", "1", DATA),
        ("locked:/c:ro", "a", "1", DATA),
        ("locked/below:/c", "a", "1", DATA),
        ("data:/c", "", "", ("undecided", [], False)),
        ("private:/c", "", "", ("undecided", ["undecided"], False)),
    ],
    ids=lambda value: str(value)[:16],
)
def test_the_rule(tmp_path: Path, mount: str, file: str, text: str, wanted: object) -> None:
    assert outcome(read(tmp_path, mount, file, text, command="up")) == wanted


def test_imported_data_gets_later_edits_unless_the_file_lists_it_as_data(tmp_path: Path) -> None:
    for own, is_followed in (({}, True), ({"data": ["/c"]}, False)):
        (upload,) = read(tmp_path, "site:/c", "a.db", "1", command="up", recorded="data", **own).uploads
        assert (upload.holds, upload.is_followed) == ("data", is_followed)


def test_the_first_answer_stays_until_the_file_states_another(tmp_path: Path) -> None:
    assert outcome(read(tmp_path, "conf:/c:ro", "a", "1", command="up", recorded="settings")) == SETTINGS
    assert outcome(read(tmp_path, "conf:/c", "a", "1", command="apply", recorded="data")) == DATA
    assert outcome(read(tmp_path, "conf:/c", "a", "1", command="up", recorded="settings", data=["/c/"])) == DATA
    assert outcome(read(tmp_path, "conf:/c", "a.db", LARGE, command="up", recorded="merged")) == LARGE_MERGED
    assert outcome(read(tmp_path, "conf:/c", "a", "1", command="up", recorded="data", settings="/c")) == LARGE_SETTINGS


@pytest.mark.parametrize(
    ("name", "text"), [("data", "1"), ("conf", "1"), ("data", LARGE)], ids=["data", "conf", "large"]
)
def test_the_workload_of_an_earlier_apply_does_not_change(tmp_path: Path, name: str, text: str) -> None:
    def spec(command: str) -> Any:
        found = read(tmp_path, f"{name}:/c", "a", text, command=command, recorded="").manifests[0].spec
        return found.volumes, found.replica_annotations, found.rollout

    assert spec("offline") == spec("apply") == spec("up")


def test_a_large_directory_that_an_earlier_release_copied_once_is_not_mirrored(tmp_path: Path) -> None:
    assert outcome(read(tmp_path, "photos:/c", "a", LARGE, command="up", recorded="")) == DATA


def test_apply_follows_a_small_data_directory_without_deletions(tmp_path: Path) -> None:
    assert outcome(read(tmp_path, "data:/c", "a.db", "1", command="apply")) == ("", [""], True)
    assert outcome(read(tmp_path, "data:/c", "a", "1", command="offline")) == ("", [], True)


@pytest.mark.parametrize(
    ("own", "message"),
    [({"data": ["/typo"]}, "no local path is mounted at '/typo'"), ({"data": "/c", "settings": "/c"}, "both as data")],
)
def test_a_wrong_override_is_refused(tmp_path: Path, own: dict[str, Any], message: str) -> None:
    (problem,) = read(tmp_path, "conf:/c", "a", "1", command="up", **own).problems
    assert message in str(problem)


@pytest.mark.parametrize("recorded", [None, "", "undecided", "merged", "settings", "data"])
@pytest.mark.parametrize("command", ["up", "up --import-data", "apply", "offline"])
def test_a_writable_directory_is_never_settings_on_a_guess(tmp_path: Path, command: str, recorded: str | None) -> None:
    for text in ("1", LARGE):
        record, copies, _ = outcome(read(tmp_path, "uploads:/c", "a", text, command=command, recorded=recorded))
        assert "settings" not in (record, *copies)


@pytest.mark.parametrize("command", ["up --import-data", "apply --import-data"])
def test_import_data_covers_every_new_writable_directory_but_the_project(tmp_path: Path, command: str) -> None:
    assert outcome(read(tmp_path, "uploads:/c", "a", "1", command=command)) == DATA
    assert outcome(read(tmp_path, "uploads:/c", "a", "1", command=command, recorded="settings")) == MERGED
    assert outcome(read(tmp_path, ":/c", "a", "1", command=command)) == MERGED


def test_a_named_volume_and_a_directory_state_their_snapshots(tmp_path: Path) -> None:
    to = {"endpoint": "https://s3.example.com", "bucket": "backups", "secret": "s3"}
    own = {"snapshots": {"schedule": "@daily", "keep": 3, "destination": to}}
    named = {"services": {"db": {"image": "a", "volumes": ["rows:/c"]}}, "volumes": {"rows": {"x-cloudless": own}}}
    for parsed in (
        parse([Source("compose.yaml", json.dumps(named))], namespace="default"),
        read(tmp_path, "data:/c", "", "", command="up", volumes={"/c": own}),
    ):
        policy: Any = parsed.of(VolumeManifest)[0].spec.snapshots
        assert (policy.schedule, policy.keep, policy.destination.bucket) == ("@daily", 3, "backups")
    for wrong in ({"/typo": own}, {"/c": {"snapshot": {}}}, {"/c": {"snapshots": {"schedule": "often"}}}):
        assert len(read(tmp_path, "data:/c", "", "", command="up", volumes=wrong).problems) == 1
