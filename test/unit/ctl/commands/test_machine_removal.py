"""`machine remove` and the names of new coordinators, against a real coordinator and a machine that only records."""

import asyncio
import contextlib
from dataclasses import replace
from unittest.mock import Mock

import pytest

from cloudless.api.v1.control_pb2 import NodeView
from cloudless.coordinator.fsm.apply import nodes as applied_nodes
from cloudless.coordinator.volumes.core import at_stake
from cloudless.ctl.app import App
from cloudless.ctl.commands.local.computer import Computer
from cloudless.ctl.commands.machine import command, published_ports, removal, roles
from cloudless.ctl.commands.machine.layout import Layout
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.ctl.resources.node.data import HeldVolume
from cloudless.errors import FailedPrecondition, Unavailable
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread


class Bench:
    def __init__(self, coordinator):
        self.coordinator, self.remote, self.survey = coordinator, Mock(directory="/copy"), Survey(installed="yes")
        self.remote.name, self.remote.run.return_value = "pi", ""

    async def enrol(self):
        chain = (await self.coordinator.node("pi")).chain_pem.decode()
        self.survey = replace(self.survey, node="pi", node_certificate=chain)

    async def ctl(self, line):
        return await in_thread(self.coordinator.admin_context, *line.split())

    @property
    def uninstalled(self):
        return [call.args[2:] for call in self.remote.run.call_args_list]


@pytest.fixture
async def bench(tmp_path, monkeypatch):
    async with running_coordinator(tmp_path) as coordinator:
        made = Bench(coordinator)

        def opened(*_, **__):
            return contextlib.nullcontext(Mock(remote=made.remote, machine=made.survey))

        monkeypatch.setattr(command, "_opened", opened)
        yield made


async def test_a_loss_is_listed_and_needs_a_yes(bench):
    await bench.enrol()
    await bench.ctl(f"label node pi {INGRESS_LABEL}=true")
    for flag, code in (("--dry-run", 0), ("", 1)):
        done = await bench.ctl(f"machine remove pi {flag}")
        assert (done.code, "warning: it is the only ingress node" in done.err) == (code, True), done
        assert (bench.coordinator.state.nodes["pi"].cordoned, bench.uninstalled) == (False, [])
    assert (await bench.ctl("machine remove pi --yes")).out == "machine pi removed\n"
    assert (len(bench.coordinator.state.nodes), len(bench.uninstalled)) == (0, 1)


async def test_a_device_that_another_has_replaced_leaves_that_node_and_its_own_volumes(bench):
    await bench.enrol()
    await bench.ctl("node remove pi")
    await bench.coordinator.node("pi")
    assert (await bench.ctl("machine remove pi")).code == 0
    assert (list(bench.coordinator.state.nodes), bench.uninstalled) == (["pi"], [("--uninstall", "--purge", "--yes")])


async def test_a_machine_that_does_not_answer_is_removed_as_a_node(bench, monkeypatch):
    await bench.enrol()
    monkeypatch.setattr(command, "_opened", Mock(side_effect=Unavailable("no SSH", reason="SshFailed", remedy="join")))
    done = await bench.ctl("machine remove pi")
    assert (done.code, "`cloudlessctl node remove NAME`" in done.err, "join" in done.err) == (5, True, False), done
    assert list(bench.coordinator.state.nodes) == ["pi"]


async def test_yes_does_not_destroy_the_fabric(bench):
    bench.survey = replace(bench.survey, coordinator_id="c1")
    for flag in ("--yes", "--dry-run"):
        assert "add --destroy-fabric" in (await bench.ctl(f"machine remove pi {flag}")).err
    assert bench.uninstalled == []
    assert (await bench.ctl("machine remove pi --yes --destroy-fabric")).code == 0
    assert bench.uninstalled == [("--uninstall", "--purge", "--yes")]


@pytest.mark.parametrize(("answer", "goes_on"), [("yes\n", True), ("\n", False), (None, False)])
def test_an_unanswered_question_is_a_no(monkeypatch, answer, goes_on):
    monkeypatch.setattr("sys.stdin", Mock(**{"isatty.return_value": True, "readline.return_value": answer or "yes"}))
    monkeypatch.setattr(removal.questions.select, "select", lambda ready, *_: (ready if answer else [], [], []))
    with contextlib.nullcontext() if goes_on else pytest.raises(removal.FailedPrecondition, match="not confirmed"):
        removal.confirm(Mock(), [], yes=False)


async def test_of_two_simultaneous_coordinators_the_later_takes_the_next_name(bench, monkeypatch):
    names, claims = [], roles._claims

    def overtaken(app, name):
        """The other command makes its token just after this one has looked."""
        found = claims(app, name)
        monkeypatch.setattr(roles, "_claims", claims)
        names.append(roles._reserve(app, "")[0])
        return found

    monkeypatch.setattr(roles, "_claims", overtaken)
    with contextlib.closing(App(environment={"CLOUDLESS_CONFIG": str(bench.coordinator.admin_context)})) as app:
        names.append((await asyncio.to_thread(roles._reserve, app, ""))[0])
    assert names == ["c2", "c3"]


async def test_the_volumes_of_a_stopped_agent_are_kept_and_the_ways_to_save_them_are_named(bench, monkeypatch):
    await bench.enrol()
    monkeypatch.setattr(removal, "volumes_on", lambda *_: [HeldVolume("default", "data", "Ready", 9, 1, ())])
    refused = (await bench.ctl("machine remove pi --yes")).err
    assert ("systemctl start cloudless-agent" in refused, "volume failover --node pi" in refused) == (True, True)
    assert (bench.coordinator.state.nodes["pi"].cordoned, bench.uninstalled) == (False, [])


@pytest.mark.parametrize("flag", ["--delete-volumes", "--abandon-objects"])
async def test_the_last_copy_of_a_default_snapshot_is_given_up_only_with_a_flag(bench, monkeypatch, flag):
    refusal = FailedPrecondition("it has the only copy of a snapshot", reason="NodeHoldsObjects")
    monkeypatch.setattr(at_stake, "snapshots_refusal", lambda *_, abandons_volumes: not abandons_volumes and refusal)
    await bench.enrol()
    done = await bench.ctl("machine remove pi --yes")
    assert (done.code, refusal.message in done.err, bench.uninstalled) == (1, True, []), done
    assert not bench.coordinator.state.nodes["pi"].cordoned
    assert (await bench.ctl(f"machine remove pi --yes {flag}")).code == 0
    assert not bench.coordinator.state.nodes


async def test_a_directory_volume_needs_no_flag_because_its_files_stay(bench, monkeypatch):
    def check(*_, abandon):
        if not abandon:
            raise FailedPrecondition("it holds a volume", reason="NodeHoldsVolumes")

    monkeypatch.setattr(applied_nodes, "check_node_removal", check)
    await bench.enrol()
    assert (await bench.ctl("machine remove pi --yes")).code == 0
    assert (len(bench.coordinator.state.nodes), bench.uninstalled) == (0, [("--uninstall", "--purge", "--yes")])


async def test_a_recovered_fabric_needs_a_gateway_only_if_it_has_buckets(bench):
    with contextlib.closing(App(environment={"CLOUDLESS_CONFIG": str(bench.coordinator.admin_context)})) as app:
        assert not await asyncio.to_thread(roles.has_lost_gateway, app)
        await bench.ctl("bucket create photos")
        assert await asyncio.to_thread(roles.has_lost_gateway, app)


@pytest.mark.parametrize(("machine_ids", "serves"), [((), True), (("a",), False), (("a", ""), True)])
@pytest.mark.parametrize("at_terminal", [True, False])
def test_a_recovery_asks_before_it_adds_a_further_ingress(monkeypatch, machine_ids, serves, at_terminal):
    monkeypatch.setattr("sys.stdin", Mock(**{"isatty.return_value": at_terminal}))
    monkeypatch.setattr(roles.questions, "agrees", lambda *_: False)
    views = [NodeView(machine_id=each, node={"labels": {INGRESS_LABEL: "true"}}) for each in machine_ids]
    monkeypatch.setattr(roles.rpc, "ListNodes", Mock(**{"pages.return_value": ([NodeView(), *views], 0)}))
    app = Mock()
    assert roles.confirm_ingress(app, "vps") is (serves or not at_terminal)
    assert app.note.call_args.args[0].startswith("warning: vps becomes an ingress")


@pytest.mark.parametrize("flags", [(), ("--delete-volumes",)])
async def test_files_that_a_stopped_agent_has_not_reported_are_deleted_only_on_request(bench, flags):
    await bench.enrol()
    assert (await bench.ctl(" ".join(("machine remove pi --yes", *flags)))).code == 0
    assert bench.uninstalled == [("--uninstall", "--purge", "--yes", *flags)]


async def test_a_recovery_remembers_that_the_lost_node_kept_the_ports_closed(bench, tmp_path, monkeypatch):
    monkeypatch.setattr(published_ports, "_CLOSED_MARK", str(tmp_path / "mark"))
    machine = Computer(Layout.of_user(tmp_path), has_root=False)
    await bench.enrol()
    with contextlib.closing(App(environment={"CLOUDLESS_CONFIG": str(bench.coordinator.admin_context)})) as app:
        assert not await asyncio.to_thread(published_ports.were_closed, app, machine, "pi")
        for change in ("label node pi network.cloudless.io/node-ports=false", "node remove pi --force"):
            assert (await bench.ctl(change)).code == 0
            assert await asyncio.to_thread(published_ports.were_closed, app, machine, "pi")
