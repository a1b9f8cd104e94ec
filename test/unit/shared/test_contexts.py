"""The contexts file is private and merged by name, and its errors name the problem."""

import dataclasses
import re
import stat

import pytest

from cloudless import contexts as module
from cloudless.contexts import Context, Contexts, default_path, load
from cloudless.errors import AlreadyExists, InvalidArgument, NotFound

PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
HOME = Context("home", ("192.0.2.1:8443", "[::1]:8443"), "fabric.example", "default", "alice", PEM, PEM, PEM)
WORK = dataclasses.replace(HOME, name="work", namespace="team")


def test_contexts_round_trip_in_a_private_file(tmp_path):
    path = tmp_path / "new" / "config.yaml"
    Contexts().merge(HOME).merge(WORK).save(path)
    assert load(path) == Contexts("home", (HOME, WORK))
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
    assert "key: |" in path.read_text()


def test_saving_makes_a_permissive_file_private(tmp_path):
    path = tmp_path / "config.yaml"
    Contexts().merge(HOME).save(path)
    path.chmod(0o644)
    loose = load(path)
    assert "0644" in loose.warning
    assert f"chmod 600 {path}" in loose.warning
    loose.save(path)
    assert load(path).warning == ""


def test_only_an_older_context_of_the_same_user_and_fabric_is_replaced():
    other_root = PEM.replace("AAAA", "BBBB")
    newer = dataclasses.replace(HOME, certificate=other_root, bundle=PEM + other_root)
    assert Contexts().add(HOME).add(newer).contexts == (newer,)
    assert Contexts().add(HOME).name_for(newer) == "home"
    elsewhere, bob = dataclasses.replace(HOME, bundle=other_root), dataclasses.replace(HOME, user="bob")
    for other, whose in ((elsewhere, "fabric"), (bob, "user (alice)")):
        known = Contexts().add(HOME)
        with pytest.raises(AlreadyExists, match=re.escape(f"'home' already exists for another {whose}")):
            known.add(other)
        assert known.name_for(other) == "home-2"
        both = known.add(dataclasses.replace(other, name="home-2"))
        assert both.name_for(other) == "home-2"
        assert both.name_for(dataclasses.replace(other, user="eve")) == "home-3"
        assert both.current == "home"


def test_missing_file_gives_no_contexts(tmp_path):
    assert load(tmp_path / "none") == Contexts()
    (tmp_path / "empty").write_text("")
    (tmp_path / "empty").chmod(0o600)
    assert load(tmp_path / "empty") == Contexts()


def test_merge_use_delete():
    both = Contexts().merge(HOME).merge(WORK)
    assert both.current == "home"
    assert both.merge(WORK, make_current=True).current == "work"
    moved = dataclasses.replace(HOME, namespace="x")
    assert both.merge(moved).contexts == (moved, WORK)
    assert both.use("work").get() == WORK
    assert both.get("work") == WORK
    assert both.delete("work") == Contexts("home", (HOME,))
    assert both.delete("home") == Contexts("", (WORK,))
    for wrong in (both.use, both.delete, both.get):
        with pytest.raises(NotFound) as caught:
            wrong("nowhere")
        assert caught.value.reason == "ContextNotFound"
        assert "home, work" in caught.value.remedy
    with pytest.raises(NotFound) as caught:
        Contexts().get()
    assert caught.value.reason == "NoContext"


def test_credentials_of_a_context():
    held = HOME.credentials()
    assert (str(held.spiffe_id), held.expires_at_ms) == ("spiffe://fabric.example/user/alice", 0)
    for broken in ({"key": ""}, {"certificate": "x"}, {"bundle": "-----BEGIN é"}, {"user": ""}, {"trust_domain": "A"}):
        with pytest.raises(InvalidArgument):
            dataclasses.replace(HOME, **broken).credentials()


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("contexts: [", "this is not YAML"),
        ("- a", "must be a mapping"),
        ("contexts: {a: b}", "contexts must be a list"),
        ("contexts: [a]", "contexts[0] must be a mapping"),
        ("contexts: [{}]", "contexts[0] has no name"),
        ("contexts: [{name: a, nam: b}]", "unknown field 'nam'"),
        ("contexts: [{name: a, key: [1]}]", "contexts[0].key must be a string"),
        ("contexts: [{name: a, coordinators: x}]", "must be a list of addresses"),
        ("contexts: [{name: a}, {name: a}]", "two contexts are named 'a'"),
        ("current-context: b\ncontexts: [{name: a}]", "'b' is not among"),
        ("current-context: [b]", "current-context must be a string"),
        ("users: []", "unknown field 'users'"),
        ("x: !!python/object:os.system {}", "is not supported"),
        ("[" * 100_000, "nested deeper than 64 levels"),
        ("2000-99-99", "must be a mapping"),
        ("a" * (module.MAX_BYTES + 1), "longer than"),
        ("\xff", "must be a mapping"),
    ],
)
def test_each_mistake_is_named(tmp_path, text, says):
    path = tmp_path / "config.yaml"
    path.write_text(text)
    with pytest.raises(InvalidArgument) as caught:
        load(path)
    assert says in caught.value.message
    assert str(path) in caught.value.message


def test_an_unreadable_file_is_named(tmp_path):
    with pytest.raises(InvalidArgument, match="cannot read"):
        load(tmp_path)


def test_contexts_file_location(tmp_path):
    assert default_path({"CLOUDLESS_CONFIG": str(tmp_path / "x")}) == tmp_path / "x"
    assert default_path({"XDG_CONFIG_HOME": "/c"}).as_posix() == "/c/cloudless/config.yaml"
    assert default_path({}).as_posix().endswith("/.config/cloudless/config.yaml")
