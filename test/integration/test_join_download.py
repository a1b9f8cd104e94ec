"""The join command downloads a release from a real coordinator, with the real curl and wget."""

from __future__ import annotations

import asyncio
import shutil
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.rpc import join_downloads
from cloudless.core.model import Role
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.errors import TokenRefused
from cloudless.identity.enrollment import check_admission
from cloudless.identity.join_line import LINUX, lines_for
from cloudless.release import metadata
from cloudless.testing.addresses import free_port
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.releases import divide, new_key, tiny_release

TELLS = b'#!/bin/sh\nprintf "%s|" "$@"; cd "${0%/*}"; printf "%s|" *; cat\n'
BASICS = ("sh", "cat", "grep", "mkdir", "mktemp", "rm", "sha256sum", "uname")
BUNDLE = metadata.bundle_name("1.0.0", metadata.this_architecture())


@pytest.fixture
async def c(tmp_path: Path, request: Any, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RunningCoordinator]:
    if getattr(request, "param", "") == "grpcio":
        monkeypatch.setattr("cloudless.coordinator.rpc.http2.session.why_not", lambda: "the test asks for grpcio")
    tiny_release(tmp_path / "release", new_key(tmp_path), files={"install": TELLS})
    async with running_coordinator(tmp_path / "c1") as running:
        assert not (await _token(running)).HasField("download")
        app = App(environment={"CLOUDLESS_CONFIG": str(running.config.data_dir / "admin.yaml")})
        with closing(app):
            await asyncio.to_thread(upload, app, tmp_path / "release", current=True)
        yield running


async def _token(c: RunningCoordinator, credentials: Any = None, **fields: Any) -> Any:
    async with c.channel(credentials) as channel:
        return await control_pb2_grpc.TokenServiceStub(channel).CreateToken(control_pb2.CreateTokenRequest(**fields))


async def _run(made: Any, tmp_path: Path, *programs: str, **flags: bool) -> subprocess.CompletedProcess[str]:
    """On a device that has these programs. They log their arguments."""
    path = tmp_path / "-".join(("bin", *programs))
    path.mkdir(exist_ok=True)
    for name in (*BASICS, *programs):
        (path / name).write_text(f'#!/bin/sh\necho "$@" >>{tmp_path}/argv\nexec {shutil.which(name)} "$@"\n')
        (path / name).chmod(0o755)
    line = lines_for(made, node="pi", **flags)[LINUX]
    environment = {"PATH": str(path), "https_proxy": f"http://127.0.0.1:{free_port()}"}  # which does not lead there
    options: dict[str, Any] = {"input": line, "env": environment, "capture_output": True, "text": True}
    return await asyncio.to_thread(subprocess.run, ["/bin/sh"], **options)


@pytest.mark.parametrize(("c", "program"), [("http2", "wget"), ("grpcio", "curl")], indirect=["c"])
async def test_it_runs_the_installer_without_using_the_token(c: RunningCoordinator, tmp_path: Path, program) -> None:
    made = await _token(c)
    made.download.addresses.insert(0, c.enroll_address)  # which serves no downloads
    done = await _run(made, tmp_path, program)
    files = f"{BUNDLE}|install|root.json|targets.json"
    assert done.stdout.endswith(f"--role|agent|--name|pi|--join-token-file|-|{files}|{made.jwt}"), done.stderr
    arguments = (tmp_path / "argv").read_text()
    assert made.jwt not in arguments
    assert made.download.path not in arguments
    await c.node("pi", jwt=made.jwt)
    assert "used or expired" in (await _run(made, tmp_path, program)).stderr


def _invited(c: RunningCoordinator) -> Any:
    return _token(c, node_pattern="pi", ttl_ms=900_000)


@pytest.mark.parametrize(("c", "program"), [("http2", "curl"), ("grpcio", "wget")], indirect=["c"])
async def test_the_short_command_fetches_a_jwt_that_enrols_once(c: RunningCoordinator, tmp_path: Path, program) -> None:
    made = await _invited(c)
    done = await _run(made, tmp_path, program, dedicated=True, user=True, new_identity=True)
    said, _, jwt = done.stdout.rpartition("|")
    assert "--role|agent|--name|pi|--dedicated|--user|--new-identity|--join-token-file|-|" in said, done.stderr
    assert done.stderr == ""
    arguments = (tmp_path / "argv").read_text()
    assert (made.invitation.path[-22:] in arguments, jwt in arguments) == (False, False)
    await c.node("pi", jwt=jwt)
    made.invitation.addresses.insert(0, c.enroll_address)  # which serves no downloads
    again = await _run(made, tmp_path, program)
    assert (again.returncode, "is used up" in again.stderr, again.stdout) == (1, True, "")


@pytest.mark.parametrize("program", ["curl", "wget"])
async def test_the_short_command_sends_its_secret_only_to_the_pinned_key(c, tmp_path, monkeypatch, program) -> None:
    requests = []
    respond = join_downloads.JoinDownloads._respond
    monkeypatch.setattr(join_downloads.JoinDownloads, "_respond", lambda *call: requests.append(call) or respond(*call))
    made, other = await _invited(c), await _invited(c)
    made.invitation.key_sha256 = "0" * 64
    done = await _run(made, tmp_path, program)
    assert (done.returncode != 0, "run cloudlessctl join again" in done.stderr, requests) == (True, True, [])
    ticket = other.download.path.split("/")[-2]  # which an eavesdropper can get
    for wrong in (ticket, made.invitation.path[-22:]):
        other.invitation.path = other.invitation.path[:-22] + wrong
        done = await _run(other, tmp_path, program)
        assert (done.returncode != 0, done.stdout) == (True, "")
    assert len(requests) == 2


async def test_another_architecture_is_told_what_to_run_and_keeps_its_token(c, tmp_path: Path, monkeypatch) -> None:
    made, here = await _invited(c), metadata.this_architecture()
    with monkeypatch.context() as patch:
        current = catalog.current
        patch.setattr(catalog, "current", lambda state, arch, lost: None if arch == here else current(state, arch))
        refused = await _run(made, tmp_path, "curl")
    assert (refused.returncode, f"Run 'cloudlessctl join --arch {here}'" in refused.stderr) == (1, True)
    await c.node("pi", jwt=(await _run(made, tmp_path, "curl")).stdout.rpartition("|")[2])


async def test_it_downloads_only_the_nodes_part(c: RunningCoordinator, tmp_path: Path) -> None:
    release = divide(tmp_path / "release", new_key(tmp_path))
    with closing(App(environment={"CLOUDLESS_CONFIG": str(c.config.data_dir / "admin.yaml")})) as app:
        await asyncio.to_thread(upload, app, tmp_path / "release", current=True)
    part, made = release.file_of(release.parts(metadata.this_architecture())[0]).name, await _token(c)
    done = await _run(made, tmp_path, "curl")
    assert done.stdout.endswith(f"|-|{part}|install|root.json|targets.json|{made.jwt}"), done.stderr
    for stored in c.config.data_dir.rglob(BUNDLE):
        stored.write_bytes(bytes(stored.stat().st_size))
    assert f"{part} was altered" in (await _run(made, tmp_path, "wget")).stderr


async def test_refusals(c: RunningCoordinator, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refusal(made: Any, *programs: str) -> str:
        done = await _run(made, tmp_path, *programs)
        assert (done.returncode, "--role" in done.stdout) == (1, False)
        return done.stderr

    made, other = await _token(c), await _token(c)
    assert await refusal(made) == "install curl or wget first\n"
    other.download.sha256 = "0" * 64
    assert await refusal(other, "curl") == "the download was altered\n"
    other.download.path = made.download.path.replace(made.token.id, other.token.id)
    assert "error: 403" in await refusal(other, "curl")

    (stored,) = c.config.data_dir.rglob(BUNDLE)
    stored.write_bytes(bytes(stored.stat().st_size))
    assert f"{BUNDLE} was altered" in await refusal(made, "curl")
    monkeypatch.setattr(join_downloads, "REQUESTS_PER_USE_MAX", 2)
    assert "error: 403" in await refusal(made, "curl")

    monkeypatch.undo()
    monkeypatch.setattr(join_downloads, "AT_ONCE_MAX", 0)
    tls = ssl.create_default_context(cadata=c.admin.bundle_pem.decode())
    for name, status in (("amd64/install", 429), ("amd64/../../tokens.key", 404)):
        reader, writer = await asyncio.open_connection("localhost", int(c.api_address.rpartition(":")[2]), ssl=tls)
        with closing(writer):
            writer.write(f"GET {made.download.path}{name} HTTP/1.1\r\n\r\n".encode())
            assert (await reader.read()).startswith(b"HTTP/1.1 %d " % status)

    bearer = c.bearer(await c.api_token((Role.ADMIN, "*")))
    assert (await _token(c, bearer, ttl_ms=3_600_000)).download.path
    for more in ({}, {"ttl_ms": 3_600_001}, {"ttl_ms": 1000, "max_uses": 2}):
        assert (await failure_of(_token(c, bearer, **more))).reason == "CertificateRequired"


async def test_a_dry_run_of_an_enrolment_leaves_the_token_usable(c: RunningCoordinator) -> None:
    made = await _token(c)
    await check_admission(made.jwt, "pi")
    await c.node("pi", jwt=made.jwt)
    with pytest.raises(TokenRefused, match="used up"):
        await check_admission(made.jwt, "other")


@pytest.mark.parametrize("is_kept", [True, False])
async def test_a_release_that_a_recovery_has_lost_is_not_offered(c, tmp_path, monkeypatch, is_kept) -> None:
    (stored,) = c.config.data_dir.rglob(BUNDLE)
    shutil.rmtree(stored.parent)
    assert not (await _token(c)).HasField("download")
    assert "files of the release for new devices" in (await in_thread(c.admin_context, "doctor")).out
    monkeypatch.setattr("cloudless.release.checkout.find", lambda: tmp_path)
    if is_kept:
        shutil.copytree(tmp_path / "release", tmp_path / "dist" / metadata.load(tmp_path / "release").id)
    joined = await in_thread(c.admin_context, "join")
    assert ("/j/" in joined.out, joined.code == 0, stored.exists()) == (is_kept,) * 3, joined.err
