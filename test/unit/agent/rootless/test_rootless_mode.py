"""Which nodes become rootless, and which addresses are relayed for them."""

from pathlib import Path

import pytest

from cloudless.agent.rootless import host, mode, prerequisites
from cloudless.config import AgentConfig, RuntimeConfig
from cloudless.errors import FailedPrecondition

ROOTLESS, ENROLLED = "rootless/containerd", "identity/credentials.json"


def node(directory: Path, *files: str, **runtime: object) -> AgentConfig:
    for name in files:
        (directory / name).mkdir(parents=True)
    settings = {"containerd_address": str(directory / "system.sock"), **runtime}
    return AgentConfig(data_dir=directory, runtime=RuntimeConfig(**settings))


@pytest.mark.parametrize(
    ("uid", "files", "runtime", "outcome"),
    [
        (1000, (), {}, "tries"),
        (1000, (ENROLLED,), {}, "no"),
        (1000, ("system.sock",), {}, "no"),
        (1000, (ENROLLED, ROOTLESS), {}, "is"),
        (1000, (ENROLLED,), {"rootless": "always"}, "is"),
        (1000, (ROOTLESS,), {"rootless": "never"}, "no"),
        (1000, (), {"names": ("process",)}, "no"),
        (0, (), {"rootless": "always"}, "no"),
    ],
)
def test_only_a_new_node_chooses_by_itself(tmp_path, monkeypatch, uid, files, runtime, outcome) -> None:
    monkeypatch.setattr(mode.os, "geteuid", lambda: uid)
    config = node(tmp_path, *files, **runtime)
    assert ("is" if mode.is_chosen(config) else "tries" if mode.would_choose(config) else "no") == outcome


def test_a_missing_prerequisite_stops_only_a_node_that_is_rootless(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(mode.os, "geteuid", lambda: 1000)
    monkeypatch.setattr(prerequisites, "missing", lambda: [prerequisites.Unmet("no ids", "add them")])
    new = node(tmp_path)
    assert mode.start(new) == new
    assert not mode.has_state(new)
    with pytest.raises(FailedPrecondition, match="no ids") as caught:
        mode.start(node(tmp_path, ENROLLED, ROOTLESS))
    assert "add them" in caught.value.remedy


def test_a_node_that_stops_being_rootless_does_not_wait_for_containerd(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(mode.os, "geteuid", lambda: 1000)
    (tmp_path / "runtimes").write_text("containerd\nprocess\n")
    mode.start(node(tmp_path, ROOTLESS, rootless="never"))
    assert (tmp_path / "runtimes").read_text() == "process\n"


@pytest.mark.parametrize(
    ("address", "target"),
    [
        ("127.0.0.1:8443", ("127.0.0.1", 8443)),
        ("[::1]:8443", ("::1", 8443)),
        ("http://user:secret@localhost/push", ("127.0.0.1", 80)),
        ("192.0.2.1:8443", None),
        ("example.org:8443", None),
        ("127.0.0.1:99999", None),
        ("", None),
    ],
)
def test_only_loopback_addresses_are_relayed(address, target) -> None:
    assert host.loopback_target(address) == target
