"""Recovering admin access without a valid certificate, with a context made from the coordinator's data directory."""

from __future__ import annotations

import asyncio
import stat
import sys
from pathlib import Path

from cloudless import admin_context, contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator.cluster import join
from cloudless.core.model import Role
from cloudless.testing import fork_server
from cloudless.testing.addresses import free_port
from cloudless.testing.coordinator import RunningCoordinator, coordinator_config, running_coordinator
from cloudless.testing.ctl import Outcome

DAY_MS = 24 * 3_600_000


class LongAway(SystemClock):
    """The clock of a fabric whose first admin was inactive for a month."""

    def now_ms(self) -> int:
        return super().now_ms() - 40 * DAY_MS


async def ctl(folder: Path, *arguments: str, stdin: str = "") -> Outcome:
    """Runs cloudlessctl on a machine that has no context yet."""
    done = await asyncio.to_thread(
        fork_server.run,
        [str(Path(sys.executable).with_name("cloudlessctl")), *arguments],
        stdin.encode(),
        env={"CLOUDLESS_CONFIG": str(folder / "config.yaml"), "PATH": "/bin"},
    )
    return Outcome(done.returncode, done.stdout.decode(), done.stderr.decode())


async def revoke(c: RunningCoordinator, name: str) -> None:
    async with c.channel() as channel:
        await control_pb2_grpc.UserServiceStub(channel).RevokeUser(control_pb2.RevokeUserRequest(name=name))


async def test_owner_with_an_expired_certificate_regains_access(tmp_path: Path) -> None:
    api = f"127.0.0.1:{free_port()}"
    async with running_coordinator(tmp_path, clock=LongAway(), listen__api=api) as c:
        data = c.config.data_dir
    before = {path: path.stat().st_mtime_ns for path in data.rglob("*")}
    made = tmp_path / "admin.yaml"
    command = ("cluster", "admin-context", "--data-dir", str(data), "--output", str(made))
    # Without a running coordinator.
    shown = await ctl(tmp_path, *command)
    assert (shown.code, shown.out) == (0, f"{made}: context 'fabric.example' of user/admin\n"), shown.err
    assert "# not verified, because no coordinator answers" in shown.err
    assert stat.S_IMODE(made.stat().st_mode) == 0o600
    assert {path: path.stat().st_mtime_ns for path in data.rglob("*")} == before, "the directory is unchanged"
    assert (await ctl(tmp_path, *command)).err.startswith(f"error: {made} already exists\n")

    async with running_coordinator(tmp_path, listen__api=api, identity__user_readmission_window_ms=0):
        old = await ctl(tmp_path, "--config", str(data / "admin.yaml"), "user", "whoami")
        assert old.err.splitlines()[0] == "error: the certificate of spiffe://fabric.example/user/admin has expired"
        assert "cloudlessctl user restore-access" in old.err
        assert (await ctl(tmp_path, "config", "import", str(made))).code == 0
        shown = await ctl(tmp_path, "user", "whoami")
        assert (shown.code, shown.out.splitlines()[:2]) == (
            0,
            ["spiffe://fabric.example/user/admin", "roles: admin"],
        ), shown.err


async def test_admin_context_grants_no_roles(tmp_path: Path) -> None:
    made = tmp_path / "made.yaml"
    async with running_coordinator(tmp_path) as c:
        command = ("cluster", "admin-context", "--data-dir", str(c.config.data_dir), "--output", str(made))
        stranger = await ctl(tmp_path, *command, "--user", "nobody")
        assert stranger.err.startswith("error: user nobody is not known here\nhint: no context was issued")
        await c.user("ann", (Role.ADMIN, "*"))
        await revoke(c, "admin")
        revoked = await ctl(tmp_path, *command, "--user", "admin")
        assert revoked.err.startswith("error: user admin has been revoked\nhint: no context was issued")
        assert (stranger.code, revoked.code, made.exists()) == (1, 1, False)
        # To stdout, for a pipe into `config import -`. The addresses are those that the coordinator advertises.
        shown = await ctl(tmp_path, *command[:-1], "-", "--user", "ann", "--ttl", "1h")
        context = contexts.decode(shown.out.encode(), source="stdout").get()
        assert (context.name, context.user, context.coordinators) == ("ann@fabric.example", "ann", (c.api_address,))
        assert 0 < context.expires_at_ms - SystemClock().now_ms() <= 3_600_000
        assert not made.exists()
        imported = await ctl(tmp_path, "config", "import", "-", stdin=shown.out)
        assert imported.out == "context 'ann@fabric.example' imported\n", imported.err
        assert (await ctl(tmp_path, "user", "whoami")).out.startswith("spiffe://fabric.example/user/ann\n")
        elsewhere = c.api_address.replace("127.0.0.1", "localhost")
        told = await ctl(tmp_path, *command, "--user", "ann", "--coordinator", elsewhere)
        assert told.code == 0, told.err
        assert contexts.load(made).get().coordinators == (elsewhere,)


async def test_the_default_is_an_administrator_after_admin_was_revoked(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as c:
        command = ("cluster", "admin-context", "--data-dir", str(c.config.data_dir), "--output", "-")
        await c.user("ann", (Role.VIEWER, "*"))
        await c.user("owner", (Role.ADMIN, "*"))
        await revoke(c, "admin")
        shown = await ctl(tmp_path, *command)
        assert contexts.decode(shown.out.encode(), source="stdout").get().user == "owner", shown.err
        assert "not verified" not in shown.err
    # An earlier release wrote no such file, and neither does a recovery.
    (c.config.data_dir / admin_context.ADMINISTRATORS_FILE).unlink()
    async with running_coordinator(tmp_path):
        pass
    offline = await ctl(tmp_path, *command)
    assert contexts.decode(offline.out.encode(), source="stdout").get().user == "owner", offline.err


async def test_the_default_works_in_a_restored_fabric_whose_admin_was_revoked(tmp_path: Path) -> None:
    """A recovery hands its copy to the first start as a restore does."""
    backup, config = tmp_path / "fabric.backup", coordinator_config(tmp_path / "new")
    async with running_coordinator(tmp_path / "old") as c:
        await c.user("owner", (Role.ADMIN, "*"))
        await revoke(c, "admin")
        issued = await ctl(tmp_path, "cluster", "admin-context", "--data-dir", str(c.config.data_dir), "--output", "-")
        await ctl(tmp_path, "config", "import", "-", stdin=issued.out)
        assert (await ctl(tmp_path, "cluster", "backup", str(backup))).code == 0
    restored = await ctl(tmp_path, "cluster", "restore", str(backup), "--data-dir", str(config.data_dir))
    assert restored.code == 0, restored.err
    async with running_coordinator(tmp_path / "new"):
        issued = await ctl(tmp_path, "cluster", "admin-context", "--data-dir", str(config.data_dir), "--output", "-")
    assert "not verified" not in issued.err
    assert contexts.decode(issued.out.encode(), source="stdout").get().user == "owner"


async def test_coordinator_addresses_are_read_from_the_data_directory(tmp_path: Path) -> None:
    config = coordinator_config(tmp_path)
    assert admin_context.known_coordinators(config.data_dir) == ()
    async with running_coordinator(tmp_path) as c:
        assert admin_context.known_coordinators(config.data_dir) == (c.api_address,)
        join.remember_others(config, ["192.0.2.7:8443"])
        assert admin_context.known_coordinators(config.data_dir) == (c.api_address, "192.0.2.7:8443")
    (config.data_dir / "listen.json").write_text('{"api": "0.0.0.0:8443"}')
    (config.data_dir / "admin.yaml").write_text("damaged: [")
    assert admin_context.known_coordinators(config.data_dir) == ("192.0.2.7:8443", "127.0.0.1:8443")
    (config.data_dir / "listen.json").write_text("[")
    assert admin_context.known_coordinators(config.data_dir) == ("192.0.2.7:8443",)


async def test_non_coordinator_directory_is_refused(tmp_path: Path) -> None:
    refused = await ctl(tmp_path, "cluster", "admin-context", "--data-dir", str(tmp_path), "--output", "-")
    assert (refused.code, refused.out) == (3, "")
    assert refused.err.startswith(f"error: {tmp_path} is not a coordinator's data directory")
