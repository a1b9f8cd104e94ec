"""A fabric's only coordinator moves to another machine. test/hosts/check_move.py does that over SSH."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import os
import subprocess
from functools import partial
from pathlib import Path

import pytest

from cloudless import contexts
from cloudless.api.v1 import member_pb2
from cloudless.config import CoordinatorConfig, load
from cloudless.coordinator.cluster import move, moved_files, moved_settings
from cloudless.coordinator.usage import tiers
from cloudless.ctl.commands.machine import command
from cloudless.ctl.commands.machine.settings_file import SettingsFile
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.dev.fabric import AgentPlan
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.machine import MOVED_FILE
from cloudless.testing import usage_history
from cloudless.testing.addresses import free_port
from cloudless.testing.coordinator import coordinator_config, running_coordinators
from cloudless.testing.fabric import running_fabric
from cloudless.testing.waiting import eventually, until


class Server:
    """Stands in for an `Installation` and its `Remote`, and starts the coordinator on this machine."""

    name, address = "server", "127.0.0.1"

    def __init__(self, fabric):
        self.remote, self._fabric, self.file = self, fabric, fabric.directory / "server.yaml"
        self._listen = {name: f"127.0.0.1:{free_port()}" for name in ("api", "enroll", "member")}
        self.file.write_text(f"listen: {json.dumps(self._listen)}\n")
        self.api, self.is_interrupted = self._listen["api"], False

    @property
    def machine(self):
        admitted = self._fabric.coordinator_data("c2") / "member/id"
        own_id = admitted.read_text().strip() if admitted.exists() else ""
        return Survey(coordinator_file=base64.b64encode(self.file.read_bytes()).decode(), coordinator_id=own_id)

    def host_name(self):
        return self.address

    def forward(self, address):
        return address

    def run(self, script, path, stdin):
        self.file.write_text(stdin)

    def prepare(self, *, from_fabric):
        pass

    def offer_to_fabric(self):
        pass

    def install(self, role, flag, name, token=""):
        settings = {f"listen-{key}": address for key, address in self._listen.items()}
        if not self._fabric.alive(self._fabric.coordinator_process(name)):
            self._fabric.add_coordinator(name, token=token, settings={"config": str(self.file), **settings})
        if self.is_interrupted:
            raise Unavailable("lost the connection to server")


def test_a_batch_loses_no_result_when_the_command_is_interrupted_and_repeated(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    for number in range(6):
        Path(f"in/{number}").write_text(f"item {number}\n")
    agents = [AgentPlan("laptop", 1, runtimes=("process",))]
    with running_fabric(
        tmp_path / "f", tag="clmv", agents=agents, with_containerd=False, in_process_ctl=True
    ) as fabric:
        server = Server(fabric)
        monkeypatch.setattr(command, "_opened", lambda *_, **__: contextlib.nullcontext(server))
        environment = os.environ | {"CLOUDLESS_CONFIG": str(fabric.context_file)}
        mapping = [fabric.programs / "cloudlessctl", "map", *sorted(Path("in").iterdir()), "--results", "out"]
        # All items but the first run until the old coordinator is gone.
        waiting = 'while [ "$0" != in/0 ] && [ -e "$1" ]; do sleep 0.2; done; cat "$0"'
        script = ["--", "sh", "-c", waiting, "{}", f"/proc/{fabric.pid(fabric.coordinator_process('c1'))}"]
        with subprocess.Popen([*mapping, *script], env=environment, stderr=subprocess.PIPE, text=True) as batch:
            try:
                until(lambda: batch.poll() is not None or list(Path("out").glob("in/*/stdout")), what="a first result")
                assert len(list(Path("out").glob("in/*/stdout"))) == 1
                server.is_interrupted = True
                assert fabric.ctl("machine", "move", "server", check=False).returncode
                assert fabric.wait_ended(fabric.coordinator_process("c1")) == 6
                moved = fabric.ctl("machine", "move", "server", "-o", "json")
                said = batch.communicate(timeout=120)[1]
            finally:
                batch.kill()
        assert batch.returncode == 0, said
        assert {path.read_text() for path in Path("out").glob("in/*/stdout")} == {f"item {n}\n" for n in range(6)}
        assert json.loads(moved.stdout) == {"coordinator": "c2", "addresses": [server.api], "absentNodes": []}
        assert contexts.decode(fabric.context_file.read_bytes(), source="").contexts[0].coordinators == (server.api,)
        assert [(view.coordinator.id, view.role) for view in fabric.status("c2").coordinators] == [("c2", "leader")]
        assert (fabric.coordinator_data("c1") / MOVED_FILE).read_text() == f"{server.api}\n"
        fabric.spawn_coordinator("c1")
        assert fabric.wait_ended(fabric.coordinator_process("c1")) == 6


def write(data_dir, path, size_bytes):
    (data_dir / path).parent.mkdir(parents=True, exist_ok=True)
    (data_dir / path).write_bytes(content := os.urandom(size_bytes))
    return content


async def test_a_successor_that_cannot_dial_back_stays_a_learner_until_it_has_every_file(tmp_path, monkeypatch):
    monkeypatch.setattr(move, "NOTICE_S", 0)
    nowhere = f"127.0.0.1:{free_port()}"
    hidden = {"listen__advertise": (nowhere,), "listen__advertise_enroll": (nowhere,)}
    async with running_coordinators(tmp_path, 1) as cluster:
        await cluster.stop("c1")
        old = await cluster.start("c1", listen__advertise_member=nowhere, **hidden)
        files = {"artifacts/1-a/in/x.0": 3 * moved_files.PIECE_BYTES + 1, "releases/r/bundle": 10}
        contents = {path: write(old.config.data_dir, path, size) for path, size in files.items()}
        series = [usage_history.replica("default", "shop", "web", "web-1", "n1")]
        await old.coordinator.usage_history.run(partial(usage_history.fill, replicas=series, minutes=3))
        obstacle = tmp_path / "c2/releases"
        write(tmp_path, "c2/releases", 1)
        tunnel = {"joining__enroll": (old.enroll_address,), "joining__api": (old.api_address,)}
        await cluster.add("c2", joining__replaces="c1", **tunnel)

        async def progress():
            return await old.call("GetMove")

        await eventually(progress, lambda seen: "cannot move" in seen.problem, what="the copy to fail")
        with pytest.raises(FailedPrecondition, match="is moving"):
            await old.call("PromoteCoordinator", id="c2")
        await cluster.kill("c2")
        await old.token()  # a write, which the learner's absence does not delay
        await cluster.voters("c1")

        obstacle.unlink()
        new = await cluster.start("c2")  # without the tunnel
        with pytest.raises(FailedPrecondition, match=f"has moved to {new.api_address}"):
            await asyncio.wait_for(old.coordinator.wait(asyncio.Event()), 60)
        with pytest.raises(Unavailable):  # so a client goes on at the successor
            await old.call("AddCoordinator", id="c9")
        await cluster.stop("c1")
        await eventually(lambda: new.state.coordinators["c1"].removed, what="c1 to be retired")
        assert {path: (new.config.data_dir / path).read_bytes() for path in files} == contents
        assert all((old.config.data_dir / path).exists() for path in files)
        assert len(await new.coordinator.usage_history.run(partial(tiers.times, step=1))) == 3
        await cluster.add("c3")
        await cluster.voters("c2", "c3")


async def test_a_transfer_resumes_and_a_damaged_one_starts_again(tmp_path):
    source, target, path = tmp_path / "a", tmp_path / "b", "artifacts/s/g/x.0"
    content, sent = write(source, path, 2 * moved_files.PIECE_BYTES + 5), []
    target.mkdir()

    async def call(request):
        sent.append(len(request.file.data))
        return member_pb2.BequeathResponse(offset=moved_files.receive(target, request.file))

    async def copy(pieces):
        sent.clear()
        async with contextlib.aclosing(moved_files.send(source, path, call)) as steps:
            async for _ in steps:
                if len(sent) > pieces:
                    return

    await copy(2)
    (part,) = (target / path).parent.iterdir()
    part.write_bytes(bytes(part.stat().st_size))
    with pytest.raises(Unavailable, match="damaged"):
        await copy(9)
    await copy(2)
    assert not moved_files.listed(target)
    await copy(9)
    assert (sent, (target / path).read_bytes()) == ([0, 5], content)
    await copy(9)
    assert sent == [0]


@pytest.mark.parametrize("path", ["ca/root.key", "artifacts/../tokens.key", "/etc/x", "releases", "releases/a/\0"])
def test_only_artifacts_and_releases_are_received(tmp_path, path):
    with pytest.raises(InvalidArgument):
        moved_files.receive(tmp_path, member_pb2.FilePiece(path=path, sha256="0" * 64, size_bytes=1, data=b"x"))


def test_the_carried_settings_mean_the_same_on_the_other_machine(tmp_path):
    changed = {
        "network__replicas": "10.32.0.0/11",
        "network__own_subnets": ("10.9.0.0/16", "10.8.0.0/16"),
        "network__relay_bytes": 1234567,
        "acme__agree_to_terms": True,
        "acme__dns_domains": {"example.org": "dns"},
        "backup__recovery__nodes": 5,
        "backup__recovery__interval_ms": 90_500,
        "scheduler__weight_cost": 0.5,
    }
    config = coordinator_config(tmp_path, master_key__source="env:KEY", acme__ca_file=tmp_path / "ca", **changed)
    portable, local = moved_settings.of(config)
    file = SettingsFile("coordinator", "")
    file.propose({key: json.loads(value) for key, value in portable.items()})
    (tmp_path / "file.yaml").write_text(file.text)
    there = load(CoordinatorConfig, "test", ["--config", str(tmp_path / "file.yaml")], {}, about="")
    assert (there.network, there.backup, there.scheduler) == (config.network, config.backup, config.scheduler)
    assert (there.acme.agree_to_terms, there.acme.dns_domains) == (True, {"example.org": "dns"})
    assert (there.listen, there.data_dir) == (CoordinatorConfig().listen, CoordinatorConfig().data_dir)
    assert sorted(local) == ["acme.ca_file", "master_key.source"]
