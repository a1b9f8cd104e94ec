"""What `backup schedule` changes and says, with a real coordinator."""

import json
import re
import shlex

import pytest

from cloudless.api.v1 import volume_pb2
from cloudless.core.storage.volume_locations import FEATURE
from cloudless.ctl.commands.volume import locations
from cloudless.problems.unprotected import gap_of
from cloudless.testing.fakes import s3


@pytest.fixture
def run(ctl, monkeypatch):
    def run(*words):
        outcome = ctl(*words)
        assert outcome.code == 0, outcome
        return outcome.out + outcome.err

    monkeypatch.setattr(locations, "ANSWER_S", 0)  # scripted nodes report no volumes
    ctl.control.add_node("nas")
    with ctl.control.node("nas") as node:
        node.device.owner.accepting, node.device.owner.volume_bytes = True, 2**40
        node.device.features.add(name=FEATURE, available=True)
    run("backup", "defaults", "on")
    run("volume", "create", "media", "--directory", "/mnt/media")
    run("volume", "create", "data")
    return run


@pytest.fixture
def set_target(run, tmp_path):
    file = tmp_path / "s3.env"
    file.write_text(f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY={s3.SECRET_KEY}\nPASSWORD={'p' * 16}")
    with s3.served(s3.MemoryObjects()) as at:
        yield lambda *more: run(
            "backup", "target", "s3://backups", "--endpoint", at.endpoint, "--credentials-file", str(file), *more
        )


def test_the_advice_for_a_directory_changes_only_that_volume_and_says_where_it_goes(run, set_target):
    media = volume_pb2.PersistentVolume(
        metadata={"namespace": "default", "name": "media"}, spec={"directory": {"path": "/mnt/media"}}
    )
    advice = shlex.split(re.search("`cloudlessctl (.*?)`", gap_of(media, {}).next_step)[1])
    assert "media go to the fabric's object store" in run(*advice)
    set_target()
    assert re.search(r"media go off-site, to http://\S+/backups", said := run(*advice))
    assert "warning" not in said
    assert "the fabric's default" in run("describe", "volume", "data")
    assert "/backups" in run("describe", "volume", "media")
    assert json.loads(run("get", "snapshotschedules", "-o", "json"))["items"] == []


@pytest.mark.parametrize(("words", "kept"), [(["@hourly"], 96), (["@hourly", "--volume", "data"], 96), (["@daily"], 7)])
def test_it_keeps_the_span_of_the_default_history(run, words, kept):
    said = run("backup", "schedule", *words)
    assert (f"keeps {kept} snapshots" in said, "shortens" in said) == (True, False)


def test_describe_states_the_days_that_are_kept(run, set_target):
    assert "keeps 3, and one of each of 4 days" in run("describe", "volume", "data")
    for flags, days in (((), 14), (("--keep-days", "30"), 30)):
        set_target(*flags)
        assert f"keeps 6, and one of each of {days} days" in run("describe", "volume", "data")


def test_the_schedule_of_one_volume_keeps_its_destination_and_survives_a_deployment(run, tmp_path):
    (file := tmp_path / "in.yaml").write_text(
        "{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: own}, spec: {}}"
    )
    run("app", "apply", "shop", "-f", str(file))
    run("backup", "schedule", "@daily", "--to", "s3://far", "--endpoint", "http://127.0.0.1:9", "--secret", "s3")
    assert "own go off-site, to http://127.0.0.1:9/far" in run("backup", "schedule", "@weekly", "--volume", "own")
    run("app", "apply", "shop", "-f", str(file))
    assert "@weekly" in run("describe", "volume", "own")


def test_a_schedule_without_a_destination_does_not_claim_to_stay_in_the_fabric(run):
    run("backup", "schedule", "@daily")
    assert re.search(r"@daily +default ", run("get", "snapshotschedules"))


@pytest.mark.parametrize("scope", [["--volume", "data"], []])
def test_a_more_frequent_schedule_shortens_the_history_only_with_keep(ctl, run, scope):
    run("backup", "schedule", "@daily", "--keep", "30", *scope)
    assert "keeps 120 snapshots" in run("backup", "schedule", "0 */6 * * *", *scope)
    refused = ctl("backup", "schedule", "@hourly", *scope)
    assert (refused.code, "reach back 30 days" in refused.err) == (1, True)
    assert "0 */6 * * *" in run("describe", "volume", "data")
    assert "from 30 days to about 24 hours" in run("backup", "schedule", "@hourly", "--keep", "24", *scope)


def test_a_wrong_schedule_is_named(ctl, run):
    assert "spec.snapshots.schedule" in ctl("backup", "schedule", "often", "--volume", "data").err
