"""Settings, the owner's terms and contexts are read as typed; `--check-config` reports mistakes without starting."""

import json
from operator import attrgetter
from pathlib import Path

import pytest

from cloudless import config, contexts
from cloudless.agent import main as agent
from cloudless.agent.owner import terms_file
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.coordinator import main as coordinator
from cloudless.errors import InvalidArgument


def written(directory: Path, text: str, name: str = "settings.yaml") -> Path:
    (directory / name).write_text(text)
    return directory / name


def loaded(directory: Path, text: str) -> AgentConfig:
    return config.load(AgentConfig, "p", ["--config", str(written(directory, text))], {})


@pytest.mark.parametrize("typed", ["1.10", "010", "yes", "off", "true", "1_000", "0x1F", "1e3", "2026-01-02", "null"])
def test_a_label_stays_as_typed(tmp_path, typed):
    assert loaded(tmp_path, f"labels:\n  a: {typed}\n  {typed}: b").labels == {"a": typed, typed: "b"}


@pytest.mark.parametrize(
    ("text", "attribute", "expected"),
    [
        ("node_name: 007", "node_name", "007"),
        ("node_name: no", "node_name", "no"),
        ("owner: {namespaces: [no, 010]}", "owner.namespaces", ("no", "010")),
        ("owner: {battery_floor_percent: 020}", "owner.battery_floor_percent", 20),
        ("labels:\n  spare:", "labels", {"spare": ""}),
        ("join_token_file:", "join_token_file", Path()),
        ("coordinators:", "coordinators", ()),
        ("labels:", "labels", {}),
        ("owner:\n  # share: 0.5", "owner", OwnerConfig()),
    ],
)
def test_values_are_parsed_as_written(tmp_path, text, attribute, expected):
    assert attrgetter(attribute)(loaded(tmp_path, text)) == expected


@pytest.mark.parametrize(
    ("text", "attribute", "expected"),
    [
        ("owner: {allow_metered: yes}", "owner.allow_metered", True),
        ("mesh: {open_port: Off}", "mesh.open_port", False),
        ("mesh: {mtu: 0x578}", "mesh.mtu", 1400),
        ("mesh: {mtu: !!int 1400}", "mesh.mtu", 1400),
        ("mesh: !!map {stun: !!seq ['a:1']}", "mesh.stun", ("a:1",)),
        ("owner: {memory: 1_000_000_000}", "owner.memory_bytes", 10**9),
        ("owner: {cpu: .5}", "owner.cpu_millis", 500),
        ("owner: {share: 2.5e-1}", "owner.share", 0.25),
        ("owner: {<<: {share: 0.1, cpu: 1}, share: 0.2}", "owner.share", 0.2),
        ("coordinators: &all ['a:1']\nmesh: {stun: *all}", "mesh.stun", ("a:1",)),
        ("coordinators: a:1, b:2", "coordinators", ("a:1", "b:2")),
        ("labels: [a=b, c=d]", "labels", {"a": "b", "c": "d"}),
        ("registries: {mirrors: {docker.io: [a.lan, b.lan]}}", "registries.mirrors", {"docker.io": "a.lan b.lan"}),
        ('metrics: {listen: ""}', "metrics.listen", ""),
        ("\ufeff---\r\nnode_name: pi\r\n...\r\n", "node_name", "pi"),
        ("# nothing\n", "node_name", ""),
    ],
)
def test_unambiguous_spellings_of_yaml_1_1_are_accepted(tmp_path, text, attribute, expected):
    assert attrgetter(attribute)(loaded(tmp_path, text)) == expected


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("owner: {share: 0.2}\nowner: {cpu: 1}", ":2: the key 'owner' is already set in line 1"),
        ("labels:\n  a: b\n  a: c", ":3: the key 'a' is already set in line 2"),
        ("data_dir:", ":1: data_dir: no value; write one, or remove the line for the default (/var/lib/cloudless/"),
        ("data_dir: ''", ":1: data_dir: no value"),
        ("metrics:\n  listen:", ":2: metrics.listen: no value"),
        ("data_dir: [/a, /b]", ":1: data_dir: takes one value, not a list"),
        ("data_dir: {a: b}", ":1: data_dir: expected a value, found a mapping"),
        ("owner:\n  namespaces:\n  -", ":2: owner.namespaces: an item of the list has no value"),
        ("mesh: {mtu: 23:20}", ":1: mesh.mtu: '23:20' is not a whole number"),
        ("owner:\n  shares: 0.2", ":2: unknown setting owner.shares; did you mean share?"),
        ("node_name: a\n---\nnode_name: b", ":3: a second document begins here"),
        ("node_name: !!binary cGk=", ":1: the tag 'tag:yaml.org,2002:binary' is not supported"),
    ],
)
def test_a_mistake_is_refused_with_its_line(tmp_path, text, says):
    with pytest.raises(InvalidArgument) as refused:
        loaded(tmp_path, text)
    assert refused.value.reason == "BadSetting"
    assert refused.value.message.startswith(f"{tmp_path}/settings.yaml{says}")


def test_an_oversized_file_is_refused(tmp_path):
    with (tmp_path / "large.yaml").open("wb") as file:
        file.truncate(17 * 2**20)
    with pytest.raises(InvalidArgument, match="larger than 16 MiB"):
        config.load(AgentConfig, "p", ["--config", str(tmp_path / "large.yaml")], {})


def test_the_owners_file_may_not_set_a_key_twice(tmp_path):
    with pytest.raises(InvalidArgument, match="'share' is already set in line 1"):
        terms_file.read_terms(OwnerConfig(), written(tmp_path, "share: 0.2\nshare: 1"))


def test_owner_set_keeps_the_other_terms_and_show_prints_them_as_json(tmp_path, capsys):
    path = written(tmp_path, "namespaces: [no, 010]\nallow_metered: yes\nmemory: 1Gi\n", "owner.yaml")
    assert agent.main(["owner", "--data-dir", str(tmp_path), "set", "--share", "0.2"]) == 0
    assert "share: 0.2\n" in path.read_text()
    capsys.readouterr()
    assert agent.main(["owner", "--data-dir", str(tmp_path), "show", "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["terms"] == {
        "share": 0.2,
        "cpuMillis": 0,
        "memoryBytes": 2**30,
        "hours": [],
        "timeZone": "",
        "batteryFloorPercent": 0,
        "batteryResumePercent": 0,
        "allowVolumes": True,
        "diskBytes": 0,
        "power": "any",
        "whenHot": "continue",
        "whenBusy": "pause",
        "whenIdle": "sleep",
        "idleMs": 0,
        "keepSecrets": "auto",
        "allowMetered": True,
        "namespaces": ["010", "no"],
        "allowPrivileged": False,
        "allowUnsandboxed": False,
        "allowObjects": True,
        "objectDiskBytes": 0,
        "recoveryDiskBytes": 4 * 2**30,
        "cacheDiskBytes": 20 * 2**30,
        "hostPaths": [],
        "devices": [],
        "dedicated": False,
        "allowUpgrades": True,
    }
    path.write_text("share: much")
    assert agent.main(["owner", "--data-dir", str(tmp_path), "show", "-o", "json"]) == 1
    assert json.loads(capsys.readouterr().out)["terms"] is None


def test_contexts_are_read_as_typed():
    found = contexts.decode(b"current-context: no\ncontexts: [{name: no, namespace: 010, user: 1.10}]", source="f")
    assert (found.current, found.get().namespace, found.get().user) == ("no", "010", "1.10")


def test_a_second_list_of_contexts_does_not_replace_the_first():
    with pytest.raises(InvalidArgument, match="f:2: the key 'contexts' is already set in line 1"):
        contexts.decode(b"contexts: [{name: a}]\ncontexts: [{name: b}]", source="f")


def check(program, directory: Path, text: str, *flags: str) -> int:
    arguments = ["--check-config", f"--config={written(directory, text)}", f"--data-dir={directory / 'data'}", *flags]
    try:
        return agent.main(arguments) if program is agent else coordinator.run(arguments, {})
    except SystemExit as ended:
        return int(ended.code)


@pytest.mark.parametrize("program", [agent, coordinator])
def test_check_config_accepts_the_example_and_creates_nothing(tmp_path, capsys, program):
    example = config.example(AgentConfig if program is agent else config.CoordinatorConfig)
    assert check(program, tmp_path, example) == 0
    assert "the settings are valid" in capsys.readouterr().out
    assert [path.name for path in tmp_path.iterdir()] == ["settings.yaml"]


@pytest.mark.parametrize(
    ("program", "text", "says"),
    [
        (agent, "log: {level: loud}", "settings.yaml:1: log.level"),  # although the flag overrides it
        (agent, "owner: {time_zone: Mars/Olympus}", "not a known time zone"),
        (coordinator, "id: a\nid: b", "settings.yaml:2: the key 'id'"),
        (coordinator, "store: {engine: etcd, etcd: {username: me}}", "username and password_file"),
        (coordinator, "store: {engine: etcd, etcd: {prefix: ''}}", "store.etcd.prefix"),
    ],
)
def test_check_config_exits_with_2_and_names_the_mistake(tmp_path, capsys, program, text, says):
    assert check(program, tmp_path, text, "--log-level=info") == 2
    assert says in "".join(capsys.readouterr())


def test_check_config_reads_the_owners_file(tmp_path, capsys):
    assert check(agent, tmp_path, f"owner: {{file: {written(tmp_path, 'share: 2', 'owner.yaml')}}}") == 2
    assert "owner.yaml:1: share" in capsys.readouterr().err
