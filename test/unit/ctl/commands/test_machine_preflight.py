"""What `machine init` and `add` conclude from a survey, and how they change a settings file."""

import base64
import socket

import pytest
import yaml

from cloudless.api.v1 import control_pb2, ingress_pb2, types_pb2
from cloudless.config import AgentConfig, CoordinatorConfig, load
from cloudless.ctl.commands.doctor import from_outside, shared_settings
from cloudless.ctl.commands.machine import ports, preflight
from cloudless.ctl.commands.machine.settings_file import SettingsFile
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.errors import FailedPrecondition


def listening(**ports_by_program):
    line = 'LISTEN 0 511 0.0.0.0:{} 0.0.0.0:* users:(("{}",pid=7,fd=5))'
    return "\n".join(line.format(port, program) for program, port in ports_by_program.items())


def first_machine(*, http_port=0, **survey):
    plan = preflight.Plan.of(Survey(**survey), now_s=1000)
    plan.add_coordinator(shared=preflight.ranges_for(plan.machine), console=True, is_first=True)
    plan.add_node()
    plan.add_gateway(hosts=["vps.example.org"])
    plan.add_ingress(http_port=http_port, https_port=0)
    return plan


def loaded(cls, file, directory):
    (directory / "settings.yaml").write_text(file.text)
    return load(cls, "test", ["--config", str(directory / "settings.yaml")], {})


@pytest.mark.parametrize(
    ("survey", "level", "words"),
    [
        ({"listening": listening(nginx=80)}, "problem", "nginx listens on port 80"),
        ({"listening": listening(java=8443)}, "problem", "java listens on port 8443"),
        ({"listening": listening(dnsmasq=53)}, "problem", "dnsmasq listens on port 53 of all addresses"),
        ({"listening": listening(java=8441)}, "warning", "there is no console"),
        ({"listening": listening(cockpit=9090)}, "warning", "metrics are on port 19090"),
        ({"clock_s": "1"}, "problem", "behind this computer's"),
        ({"clock_s": "1060"}, "warning", "ahead of this computer's"),
        ({"programs_free_kib": "204800"}, "problem", "/opt has 200 MiB free"),
        ({"state_free_kib": "1048576"}, "warning", "only 1024 MiB free"),
    ],
)
def test_what_is_in_the_way_is_named(survey, level, words):
    (finding,) = first_machine(**survey).findings
    assert (finding.level, words in finding.text) == (level, True)


def test_a_tidy_machine_gets_a_console_and_keeps_the_default_ranges(tmp_path):
    plan = first_machine(
        routes="default via 10.160.0.1 dev ens4\n10.160.0.0/20 dev ens4",
        clock_s="1002",
        listening="LISTEN 0 4096 127.0.0.53%lo:53 0.0.0.0:*",
    )
    assert plan.findings == []
    assert yaml.safe_load(plan.coordinator.text) == {"listen": {"http": "0.0.0.0:8441"}}
    assert loaded(AgentConfig, plan.agent, tmp_path).storage.s3_advertise == ("vps.example.org",)
    assert sorted(port.number for port in plan.ports) == [80, 443, 8441, 8442, 8443, 8447]


def test_the_settings_adapt_to_the_machine(tmp_path):
    plan = first_machine(routes="10.192.0.0/24 dev eth0", listening=listening(nginx=80, kafka=9092), http_port=8080)
    assert [each.level for each in plan.findings] == ["warning"]
    assert not loaded(CoordinatorConfig, plan.coordinator, tmp_path).network.services.startswith("10.192.")
    agent = loaded(AgentConfig, plan.agent, tmp_path)
    assert (agent.ingress.listen, agent.metrics.listen) == ("[::]:8080", "127.0.0.1:19092")


def test_a_repeated_command_does_not_take_its_own_programs_for_others():
    agent_file = base64.b64encode(b"ingress: {listen: '[::]:8080'}").decode()
    own = listening(haproxy=8080, coordinator=8443, agent=9092, nginx=80)
    plan = first_machine(node="vps", coordinator_roots="PEM", listening=own, agent_file=agent_file, http_port=8080)
    assert (plan.findings, yaml.safe_load(plan.coordinator.text)) == ([], {"listen": {"http": "0.0.0.0:8441"}})
    not_enrolled = first_machine(listening=listening(coordinator=8443, agent=9092), own_processes="0 7")
    assert not_enrolled.findings == []


@pytest.mark.parametrize(
    "text",
    [
        "",
        "id: c1",
        "\ufeff# mine\r\nlisten:   # kept\r\n    # why\r\n    api: ':7443'\r\n\r\nid: c1\r\n",
        "listen: {api: ':7443'} # mine\nid: c1\n",
        "listen:\n#  api: ':7443'\nid: c1\n",
        "listen:\n  http: ':1'\nmetrics:\n  http: other\n",
    ],
)
def test_a_setting_is_added_and_the_rest_of_the_file_stays(text):
    file, before = SettingsFile("coordinator", text), yaml.safe_load(text) or {}
    file.set("listen.http", "[::]:8441")
    assert yaml.safe_load(file.text) == before | {"listen": {**(before.get("listen") or {}), "http": "[::]:8441"}}
    assert all(line.partition("#")[2] in file.text for line in text.splitlines())
    file.propose({"listen.http": "other"})
    assert file.get("listen.http") == "[::]:8441"


@pytest.mark.parametrize("text", ["a: [secret", "- secret", '{"listen": {"api": "secret"}}'])
def test_a_file_that_cannot_be_changed_is_named_and_not_quoted(text):
    with pytest.raises(FailedPrecondition, match=r"/etc/cloudless/agent\.yaml") as raised:
        SettingsFile("agent", text).set("listen.http", "x")
    assert "secret" not in str(raised.value)


def test_a_refused_port_is_open_in_the_firewall_and_a_dropped_one_is_not(monkeypatch):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        wanted = [preflight.Port(unused.getsockname()[1], "HTTP"), preflight.Port(8447, "buckets", needed=False)]
        assert list(ports.filtered(["127.0.0.1"], wanted[:1], Survey())) == []
    monkeypatch.setattr(from_outside, "_state", lambda _: from_outside.FILTERED)
    for some, level in ((wanted, "problem"), (wanted[1:], "warning")):
        (finding,) = ports.filtered(["vps.test"], some, Survey(ufw="yes"))
        assert (finding.level, "sudo ufw allow 8447/tcp" in finding.remedy) == (level, True)


def test_doctor_tries_the_public_ingresses_from_here(monkeypatch):
    monkeypatch.setattr(from_outside, "_state", lambda at: "open" if at.endswith(":443") else "filtered")
    status = {"addresses": ["vps.test:80", "127.0.0.1:80"], "https_addresses": ["vps.test:443"]}
    (finding,) = from_outside.of_ingresses([ingress_pb2.Ingress(status=status)])
    assert ("at vps.test:80, so" in finding.text, "open 80/tcp" in finding.remedy) == (True, True)
    assert not list(from_outside.of_ingresses([ingress_pb2.Ingress(status=status, spec={"private": True})]))


def test_doctor_finds_a_coordinator_that_lacks_the_ranges_of_the_fabric():
    one, two = (
        control_pb2.GetStatusResponse(coordinator_id=name, shared_settings={"network.replicas": network})
        for name, network in (("c1", "10.32.0.0/11"), ("c2", "10.160.0.0/11"))
    )
    nodes = [types_pb2.Node(id="pi", network={"subnets": ["10.32.1.0/24"]})]
    assert list(shared_settings.compare([one], nodes)) == []
    assert ["c2 has 10.160.0.0/11" in each.text for each in shared_settings.compare([one, two], nodes)] == [True]
    assert ["pi, 10.32.1.0/24, is outside" in each.text for each in shared_settings.compare([two], nodes)] == [True]
