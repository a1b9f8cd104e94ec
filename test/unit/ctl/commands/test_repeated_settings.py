"""Repeating a command with fewer flags keeps the other settings and prints them, and a flag can reset each."""

import json
import shlex
from typing import NamedTuple

import pytest


class Case(NamedTuple):
    first: str
    again: str
    shown: str  # the command that shows the stored settings
    kept: tuple[str, ...]  # in the output of `shown`
    printed: tuple[str, ...]
    reset: str = ""  # added to `again`


SECRET = "secret create generic db --from-file password=-"
REGISTRY = "secret create registry hub --password-stdin"
FOLLOW = "app follow shop --no-wait --token-file -"
CASES = {
    "secret": Case(
        f"{SECRET} --audience billing --label team=red --expires 2999-01-01T00:00:00Z",
        SECRET,
        "get secret db",
        ("billing", "red", "2999"),
        ("billing", "team=red", "expires in"),
        "--audience '' --label team- --expires never",
    ),
    "registry": Case(
        f"{REGISTRY} --server registry.example.org:5000 --username robot --label team=red",
        REGISTRY,
        "get secret hub",
        ("red", '"sizeBytes": 25'),
        ("team=red", "server and username"),
        "--label team- --server docker.io",
    ),
    "configmap": Case(
        "configmap create web --from-literal a=1 --label team=red",
        "configmap create web --from-literal a=2",
        "get configmap web",
        ("red",),
        ("team=red",),
        "--label team-",
    ),
    "invitation": Case(
        "user invite ann --role operator@shop", "user invite ann", "user list", ("shop",), ("operator",), "--role ''"
    ),
    "schedule": Case(
        "backup schedule @daily --keep 93 --time-zone Asia/Tokyo --to s3://vault "
        "--endpoint https://s3.example --secret s",
        "backup schedule @hourly",
        "get snapshotschedules",
        ('"keep": 93', "Asia/Tokyo", "vault"),
        ("@hourly", "keeps 93", "Asia/Tokyo", "vault"),
        "--keep 7 --time-zone UTC --to ''",
    ),
    "follow": Case(
        f"{FOLLOW} https://git.example/shop.git --branch stable --path deploy -f prod.yaml --profile extra",
        FOLLOW,
        "get app shop",
        ("stable", "deploy", "prod.yaml", "extra"),
        ("stable", "deploy", "prod.yaml", "extra"),
        "--branch '' --path '' -f '' --profile ''",
    ),
    "channel": Case(
        "notify add phone ntfys://ntfy.example/topic --severity critical --only shop",
        "notify set phone --workflows billing",
        "notify list",
        ("critical", "shop"),
        ("critical", "shop"),
        "--severity warning --only '*'",
    ),
    "log archive": Case(
        "log-archive enable --retention 30d",
        "log-archive enable --quota 5Gi",
        "log-archive status",
        (str(30 * 86_400_000),),
        ("30d",),
        "--retention 7d",
    ),
}


@pytest.fixture
def run(ctl):
    def run(line, stdin="token"):
        outcome = ctl(*shlex.split(line), stdin=stdin.encode())
        assert outcome.code == 0, outcome
        return outcome

    return run


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_a_repeat_changes_only_what_its_flags_name(run, case):
    def stored():
        return json.dumps(json.loads(run(f"{case.shown} -o json").out))

    run(case.first, stdin="first")
    again = run(case.again)
    assert [each for each in case.kept if each not in stored()] == []
    assert [each for each in case.printed if each not in again.out + again.err] == []
    run(f"{case.again} {case.reset}")
    assert [each for each in case.kept if each in stored()] == []


@pytest.mark.parametrize("create", ["secret create generic", "configmap create"])
def test_new_values_name_the_keys_that_they_keep_or_drop(run, create):
    run(f"{create} db --from-env-file -", stdin="USER=a\nPASSWORD=b\n")
    assert "it keeps USER" in run(f"{create} db --from-env-file -", stdin="PASSWORD=c\n").out
    assert "no longer has USER" in run(f"{create} db --from-env-file - --replace", stdin="PASSWORD=d\n").out


def test_a_new_token_does_not_drop_its_username_unasked(run, ctl):
    run(f"{FOLLOW} https://git.example/shop.git --username robot")
    refused = ctl(*FOLLOW.split(), stdin=b"new")
    assert (refused.code, "--username" in refused.err) == (2, True)
    run(f"{FOLLOW} --username ''")
    run(FOLLOW)
