"""Apps that follow a repository, against a coordinator in this process and git's own servers. The node runs nothing:
the tests poll in place of the follower, with the token of its replica."""

from __future__ import annotations

import asyncio
import hmac
import json
import random
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.api import rpc
from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import app_git_pb2, app_git_pb2_grpc, app_pb2, app_pb2_grpc
from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.apps.git import plan, workloads
from cloudless.coordinator.apps.updates import trial_loop
from cloudless.coordinator.core.commands import PutWorkload, ReportedReplica, ReportNode, ReportReplicas
from cloudless.coordinator.workloads import image_resolution
from cloudless.core.model import (
    ContainerStatus,
    Feature,
    NodeState,
    ReplicaPhase,
    ReplicaStatus,
    Role,
)
from cloudless.core.replacing import replace
from cloudless.core.rules.validation import validate_spec
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata, ResourceAmounts
from cloudless.core.translated.registry_logins import secret_name
from cloudless.errors import CloudlessError, NotFound
from cloudless.git_follower import names
from cloudless.git_follower.api import Api
from cloudless.resources.app.model import App
from cloudless.resources.service.networks import FEATURE as NETWORKS_FEATURE
from cloudless.testing.addresses import free_port
from cloudless.testing.console_client import console_client
from cloudless.testing.followed_app import Fabric, following
from cloudless.testing.network import git_servers
from cloudless.testing.waiting import eventually

WEB = "services:\n  web: {image: 'web:1'}\n"
NATIVE = """
{apiVersion: cloudless.dev/v1, kind: Workload, metadata: {name: web}, spec: {containers: [{name: a, image: 'web:1'}]}}
"""
DB = "services:\n  db: {image: 'db:1', volumes: ['data:/data']}\nvolumes: {data: {}}\n"


def recorded_calls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    calls, call = [], Api.call
    monkeypatch.setattr(Api, "call", lambda api, method, request: calls.append(method) or call(api, method, request))
    return calls


@pytest.fixture
async def fabric(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Fabric]:
    async with following(tmp_path, monkeypatch) as started:
        yield started


async def test_each_commit_is_applied_once_and_idle_polls_write_nothing(
    fabric: Fabric, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fabric.follow()
    assert "has no default branch" in (await fabric.poll()).fetch_error
    commit = fabric.push("Add the web service", {"compose.yaml": WEB})
    assert (await fabric.poll()).phase == "Applied"
    revision = fabric.app.current
    assert (revision.commit.id, revision.commit.subject, revision.actor) == (
        commit,
        "Add the web service",
        "user/admin",
    )
    assert (await fabric.deploy(WEB, README="docs")).message == "it changes nothing since revision 1"
    await fabric.deploy(WEB.replace("web: {image: 'web:1'}", "site: {image: 'web:2'}"))
    assert fabric.images() == {"shop-site": "web:2"}

    await fabric.ctl("app", "rollback", "shop", "--no-wait")
    before, calls = fabric.app, recorded_calls(monkeypatch)
    for _ in range(3):
        await fabric.poll()
    assert (fabric.app, fabric.images()) == (before, {"shop-web": "web:1"})
    assert set(calls) == {"WaitForGitWork"}  # which is neither written nor audited
    await fabric.ctl("compose", "-p", "shop", "down")
    await fabric.poll()
    assert not fabric.images()
    await fabric.ctl("app", "sync", "shop", "--no-wait")
    await fabric.poll()
    assert fabric.images() == {"shop-site": "web:2"}


async def test_a_broken_commit_changes_nothing_and_is_reported_once(fabric: Fabric) -> None:
    await fabric.follow()
    await fabric.deploy(WEB)
    token = fabric.directory / "replica-token"
    outside = "outside the repository"
    broken = [
        ("services: [", {}, "compose.yaml:"),
        ("services: {}", {}, "service"),
        (WEB + "  root: {image: 'x:1', privileged: true}", {}, "privileged"),
        (WEB + f"  x: {{image: 'x:1', env_file: {token}}}", {}, outside),
        (WEB + "  x: {image: 'x:1', env_file: link}", {"link": token}, outside),
        (WEB + "  x: {image: 'x:1', volumes: ['./up/replica-token:/t:ro']}", {"up": token.parent}, outside),
        (WEB + "  x: {image: 'x:1', volumes: ['../../..:/t:ro']}", {}, outside),
        (WEB + "  x: {image: 'x:1', secrets: [s]}\nsecrets: {s: {file: link}}", {}, outside),
        (WEB + "include: [../../../replica-token]", {}, outside),
        (WEB + "  x: {build: up}", {}, "the repository has no up"),
        (WEB + "  x: {image: '${CLOUDLESS_TOKEN_FILE:?}'}", {}, "needs a value"),
        (token, {}, outside),
    ]
    for text, files, cause in broken:
        git = await fabric.deploy(text, **files)
        assert (git.phase, cause in git.message) == ("Failed", True), (text, git.message)
        assert (fabric.images(), fabric.app.current.number) == ({"shop-web": "web:1"}, 1)
    before = fabric.app
    await fabric.poll()
    assert fabric.app == before
    for command in (("get", "problems"), ("get", "apps"), ("describe", "app", "shop"), ("get", "events")):
        assert outside in await fabric.ctl(*command)
    assert (await fabric.deploy(WEB.replace("web:1", "web:2"))).phase == "Applied"
    assert "CommitFailed" not in await fabric.ctl("get", "problems")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (WEB, "volume/shop-data has the data of /data of the orphan workload/shop-db"),
        (DB.replace("data:", "other:"), "is kept: /data gets volume/shop-other instead"),
    ],
)
async def test_a_commit_that_loses_data_waits_for_approval(fabric: Fabric, text: str, cause: str) -> None:
    await fabric.follow()
    await fabric.deploy(DB.replace("  db:", "  store:"))
    assert (await fabric.deploy(DB)).phase == "Applied"  # a renamed service keeps its named volume
    first = await fabric.deploy(text)
    assert (first.phase, cause in first.message, fabric.app.current.number) == ("Waiting", True, 2), first
    second = await fabric.deploy(text + "# again\n")
    assert "not waiting" in await fabric.ctl("app", "approve", "shop", first.commit.id, code=1)
    assert f"app approve shop -n default {second.commit.id[:12]}" in await fabric.ctl("get", "problems", "-o", "json")
    await fabric.ctl("app", "approve", "shop", second.commit.id[:7], "--no-wait")
    assert ((await fabric.poll()).phase, fabric.app.current.number) == ("Applied", 3)
    assert "shop-data" in await fabric.ctl("get", "volumes")


async def test_commits_have_the_present_rights_of_whoever_set_the_source(fabric: Fabric) -> None:
    (fabric.directory / "env").write_text("TAG=1")
    await fabric.follow("--env-file", str(fabric.directory / "env"))
    await fabric.deploy("services: {web: {image: 'web:${TAG}', env_file: .env}}", **{".env": "TAG=0"})
    assert fabric.images() == {"shop-web": "web:1"}
    assert (fabric.app.git.owner, fabric.app.git.role) == ("user/admin", "admin")

    (fabric.directory / "env").write_text("TAG=2")
    await fabric.ctl("delete", "secret", "shop-git-env")
    await fabric.ctl("secret", "create", "generic", "shop-git-env", f"--from-file=.env={fabric.directory}/env")
    await eventually(
        lambda: fabric.app.git.blocked,
        lambda blocked: "has changed since user/admin" in blocked,
        what="the app to stop",
    )
    assert not await fabric.work()

    async with fabric.c.channel(await fabric.c.user("bob", (Role.OPERATOR, "default"))) as channel:
        apps = app_pb2_grpc.AppServiceStub(channel)
        await app_git_pb2_grpc.AppGitServiceStub(channel).SyncApp(app_git_pb2.SyncAppRequest(name="shop"))
        assert fabric.app.git.owner == "user/admin"
        stored = (await apps.GetApp(app_pb2.GetAppRequest(name="shop"))).app
        stored.spec.git.branch = "main"
        await apps.PutApp(app_pb2.PutAppRequest(metadata=stored.metadata, spec=stored.spec))
    assert (await fabric.poll()).role == "operator"
    assert (fabric.images(), fabric.app.current.actor) == ({"shop-web": "web:2"}, "user/bob")

    await fabric.ctl("user", "revoke", "bob")
    await eventually(
        lambda: fabric.app.git.blocked,
        lambda blocked: "user/bob, who set this up, was revoked" in blocked,
        what="the app to stop",
    )
    assert not await fabric.work()
    with pytest.raises(CloudlessError):
        await asyncio.to_thread(Api().call, "GetGitSecrets", pb.GetGitSecretsRequest(app="shop"))
    await fabric.ctl("app", "follow", "shop", "--no-wait")
    assert ((await fabric.poll()).phase, fabric.app.git.owner) == ("Applied", "user/admin")


async def test_a_workload_that_resembles_the_follower_gets_no_work(fabric: Fabric) -> None:
    await fabric.follow()
    assert not validate_spec(workloads.FOLLOWER)
    other = replace(workloads.FOLLOWER, containers=(replace(workloads.FOLLOWER.containers[0], args=("other",)),))
    put = PutWorkload(Metadata("copy", "default"), other)
    await fabric.c.store.propose(admitted(fabric.c.state, put, "test", str, fabric.c.store.now_ms), actor="test")
    assert await fabric.work()
    assert not await fabric.work("copy")


async def test_a_server_that_is_away_is_retried_and_reported_once(fabric: Fabric) -> None:
    port = free_port()
    with git_servers.git_daemon(fabric.repository, port=port) as url:
        await fabric.follow(url=url)
        await fabric.deploy(WEB)
    assert [bool((await fabric.poll()).fetch_error) for _ in range(5)] == [False, False, True, True, True]
    assert "SyncFailing" in await fabric.ctl("get", "problems")
    with git_servers.git_daemon(fabric.repository, port=port):
        assert not (await fabric.deploy(WEB.replace("web:1", "web:2"))).fetch_error
    assert (await fabric.ctl("get", "events")).count("app.following_stalled") == 1


async def test_a_commit_is_retried_while_the_fabric_cannot_take_it(fabric: Fabric) -> None:
    await fabric.follow()
    await fabric.deploy(NATIVE)
    await eventually(lambda: any(r.node_id for r in fabric.c.state.replicas_of("default", "web")), what="a replica")
    await fabric.deploy(NATIVE.replace("name: web", "name: site"))  # the node never confirms that the replica has ended
    git = await fabric.deploy(NATIVE)
    assert (git.phase, "being deleted" in git.fetch_error) == ("Fetching", True), git


async def test_a_missing_secret_is_asked_for_once(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = {"git": {"url": fabric.url, "credentialsSecret": "login"}}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "App", "metadata": {"name": "shop"}, "spec": spec}
    (fabric.directory / "app.json").write_text(json.dumps(manifest))
    await fabric.ctl("apply", "-f", str(fabric.directory / "app.json"))
    assert "secret login does not exist" in (await fabric.deploy(WEB)).fetch_error
    calls = recorded_calls(monkeypatch)
    await fabric.poll()
    assert calls == ["WaitForGitWork"]
    await fabric.ctl("secret", "create", "generic", "login", f"--from-file=token={fabric.directory}/app.json")
    assert (await fabric.poll()).phase == "Applied"


async def test_a_deployed_project_follows_without_a_restart_and_gets_large_files(fabric: Fabric) -> None:
    fabric.push("First", {"compose.yaml": DB})
    await fabric.ctl("apply", "-f", str(fabric.repository.clone), "--project-name=shop")
    before = fabric.c.state.workloads["default", "db"]
    await fabric.follow()
    assert ((await fabric.poll()).phase, fabric.images()) == ("Applied", {"db": "db:1"})
    assert fabric.c.state.workloads["default", "db"].spec.containers == before.spec.containers
    files = {f"site/{number}": random.Random(number).randbytes(100_000).hex() for number in range(3)}
    git = await fabric.deploy(DB.replace("'data:/data'", "'data:/data', './site:/site:ro'"), **files)
    assert git.phase == "Applied", git.message
    assert any(each.stored for each in fabric.app.current.members)


async def test_a_token_a_tag_and_manifests_in_a_directory(fabric: Fabric) -> None:
    tagged = fabric.push("Release", {"deploy/web.yaml": NATIVE})
    fabric.repository.git("tag", "-a", "v1", "-m", "Release")
    fabric.repository.git("push", str(fabric.repository.bare), "v1")
    fabric.push("Later", {"deploy/web.yaml": NATIVE.replace("web:1", "web:2")})
    (fabric.directory / "token").write_text(git_servers.TOKEN + "\n")
    with git_servers.http_backend(fabric.repository) as url:
        await fabric.follow("--tag=v1", "--path=deploy", url=url)
        assert "it needs a token" in (await fabric.poll()).fetch_error
        await fabric.follow(f"--token-file={fabric.directory}/token", url=url)
        assert ((await fabric.poll()).commit.id, fabric.images()) == (tagged, {"web": "web:1"})
    await fabric.follow()  # another server must not get the token
    assert not any("-git-" in name for _, name in fabric.c.state.table(SecretRecord))


async def test_ssh_has_a_new_deploy_key_and_pins_the_host_key(fabric: Fabric) -> None:
    home, port = fabric.repository.directory, free_port()
    first = git_servers.ssh_key(home / "host")
    fabric.push("First", {"compose.yaml": WEB})
    with git_servers.sshd(fabric.repository, port=port) as url:
        public_key = (await fabric.follow(url=url)).splitlines()[-1]
        assert "refused the deploy key" in (await fabric.poll()).fetch_error
        (home / "deploy.pub").write_text(public_key)
        assert ((await fabric.poll()).phase, fabric.app.git.host_key) == ("Applied", first)
    second = git_servers.ssh_key(home / "host", "ecdsa")
    git_servers.ssh_key(home / "deploy", "rsa")
    with git_servers.sshd(fabric.repository, port=port):
        await fabric.follow(f"--deploy-key={home}/deploy", url=url)
        assert f"host key is {second}, not {first}" in (await fabric.poll()).fetch_error
        await fabric.follow(f"--host-key={second}", url=url)
        assert (await fabric.poll()).phase == "Applied"
    await fabric.ctl("app", "delete", "shop")
    assert not fabric.c.state.table(SecretRecord)


async def test_the_webhook_exists_on_request_and_needs_its_signature(fabric: Fabric) -> None:
    body = b'{"ref": "refs/heads/main"}'
    anonymous = ssl.create_default_context(cadata=fabric.c.admin.bundle_pem.decode())
    anonymous.check_hostname = False

    async def call(headers: dict[str, str], data: bytes = body) -> int:
        async with (
            fabric.c.http(tls=anonymous) as http,
            http.post("/git/default/shop", data=data, headers=headers) as reply,
        ):
            return int(reply.status)

    await fabric.follow()
    assert await call({"X-Hub-Signature-256": "sha256=" + hmac.digest(b"", body, "sha256").hex()}) == 401
    secret = (await fabric.follow("--webhook")).split()[-1]
    signature = hmac.digest(secret.encode(), body, "sha256").hex()
    for wrong in ({}, {"X-Gitlab-Token": "ü"}, {"X-Gitea-Signature": secret}, {"X-Gitlab-Token": signature}):
        assert await call(wrong) == 401
    assert await call({"X-Gitea-Signature": signature}, body + b" ") == 401
    assert await call({"X-Gitlab-Token": secret}, bytes(61 * 1024)) in (400, 413, 429)
    assert not fabric.app.git.notified_at_ms
    assert await call({"X-Hub-Signature-256": f"sha256={signature}"}) == 204
    notified = fabric.app
    assert (await fabric.work())[0].state.notified_at_ms == notified.git.notified_at_ms > 0
    assert [await call({"X-Gitea-Signature": signature}), await call({"X-Gitlab-Token": secret})] == [204, 204]
    assert fabric.app == notified or fabric.app.git.notified_at_ms >= notified.git.notified_at_ms + 10_000
    await fabric.follow("--no-webhook")
    assert await call({"X-Gitlab-Token": secret}) == 401


async def test_a_webhook_is_published_only_on_request_and_goes_with_it(fabric: Fabric) -> None:
    async def exposed() -> list[str]:
        return [line for line in (await fabric.ctl("exposure")).splitlines() if "hooks.example.org" in line]

    said = await fabric.follow("--webhook")
    assert "trusts the fabric's CA" in said
    assert "polling continues" in said
    assert await exposed() == []
    for removal in (("follow", "shop", "--no-webhook", "--no-wait"), ("unfollow", "shop"), ("delete", "shop")):
        said = await fabric.follow("--webhook-host", "hooks.example.org")
        assert "webhook: https://hooks.example.org/git/default/shop\n" in said
        assert ("not shown again" in said) == (removal[0] != "follow")  # an existing secret stays
        (way,) = await exposed()
        assert "hooks.example.org/git/default/shop " in way
        assert "the git webhook of app/shop" in way
        await fabric.ctl("app", *removal)
        assert await exposed() == []


@pytest.mark.parametrize(
    ("rule", "more"),
    [
        ({"path": "/git/other/shop"}, {}),
        ({"path": "/api/v1/secrets"}, {}),
        ({"pathType": "Prefix"}, {}),
        ({"stripPrefix": "/git"}, {}),
        ({}, {"console": True}),
    ],
)
async def test_a_webhooks_ingress_reaches_nothing_else(fabric: Fabric, rule: Any, more: Any) -> None:
    rule = {"host": "hooks.example.org", "path": "/git/default/shop", "pathType": "Exact", **rule}
    ingress = {"apiVersion": "cloudless.dev/v1", "kind": "Ingress", "metadata": {"name": "hook"}}
    (file := fabric.directory / "hook.json").write_text(
        json.dumps({**ingress, "spec": {"gitWebhook": True, "rules": [rule], **more}})
    )
    assert "webhook" in await fabric.ctl("apply", "-f", str(file), code=2)


async def test_follow_reports_that_no_node_can_run_the_follower(
    fabric: Fabric, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plan, "UNPLACED_MS", 0)
    assert "the follower does not run" in await fabric.ctl("app", "follow", "shop", fabric.url, code=1)
    await fabric.ctl("app", "unfollow", "shop")
    await eventually(lambda: not fabric.c.state.workloads, what="the follower to go")


async def test_a_build_job_is_for_one_commit(fabric: Fabric) -> None:
    await fabric.follow()
    job = ("default", names.build_name("shop"))
    git = await fabric.deploy("services: {web: {build: .}}", Dockerfile="FROM scratch")
    assert (git.phase, fabric.images()) == ("Building", {})
    await eventually(lambda: fabric.c.state.workloads, lambda workloads: job in workloads, what="the job")
    assert not validate_spec(fabric.c.state.workloads[job].spec)
    await fabric.deploy(WEB)
    await eventually(
        lambda: job not in fabric.c.state.workloads or fabric.c.state.workloads[job].deleting, what="its end"
    )
    assert fabric.images() == {"shop-web": "web:1"}


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["https://me:hunter2@example.org/a.git"], "or it has a password"),
        (["https://hunter2@example.org/a.git"], "only an SSH URL can have a user"),
        (["file:///etc"], "not the URL of a repository"),
        (["https://example.org/a.git", "--path=a/../.."], "not a path in the repository"),
        (["https://example.org/a.git", "--branch=a", "--tag=b"], "a branch or a tag"),
        (["git@example.org:a.git", "--token-file=x"], "--token-file for an HTTP URL"),
        ([], "follows no repository yet"),
    ],
)
async def test_a_bad_source_is_refused(fabric: Fabric, arguments: list[str], cause: str) -> None:
    said = await fabric.ctl("app", "follow", "shop", *arguments, code=2)
    assert (cause in said, "hunter2" in said) == (True, False), said
    assert not fabric.c.state.table(App)


async def test_a_commit_waits_for_its_image_to_be_pushed(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    registry = {"web:1": "sha256:" + "1" * 64}

    async def resolve(backend: Any, namespace: str, spec: Any, tag: str, *, fresh: bool) -> str:
        if tag not in registry:
            raise NotFound("manifest unknown", reason="ImageNotFound")
        return registry[tag]

    monkeypatch.setattr(image_resolution, "_resolve", resolve)
    await fabric.follow()
    await fabric.deploy(WEB)
    await fabric.deploy(WEB.replace("web:1", "web:2"))
    assert fabric.images() == {"shop-web": "web:1"}
    said = await fabric.ctl("describe", "app", "shop")
    assert ("web:2 is not in its registry" in said, "credentials" in said) == (True, False), said
    registry["web:2"] = "sha256:" + "2" * 64
    assert ((await fabric.poll()).phase, fabric.images()) == ("Applied", {"shop-web": "web:2"})


async def test_describe_says_that_a_rollback_has_replaced_the_commit(fabric: Fabric) -> None:
    await fabric.follow()
    await fabric.deploy(WEB)
    await fabric.deploy(WEB.replace("web:1", "web:2"))
    assert "has replaced" not in await fabric.ctl("describe", "app", "shop")
    await fabric.ctl("app", "rollback", "shop", "--no-wait")
    assert "revision 3 (rollback to 1) has replaced this commit" in await fabric.ctl("describe", "app", "shop")


async def test_the_console_follows_a_repository_and_changes_its_variables(fabric: Fabric) -> None:
    named, c = {"namespace": "default", "name": "shop"}, fabric.c
    fabric.push("Start", {"compose.yaml": WEB.replace("web:1", "web:${TAG}"), ".env": "TAG=0\n"})
    tls = ssl.create_default_context(cadata=c.admin.bundle_pem.decode())
    async with console_client(f"https://{c.coordinator.rpc.http_address}", tls=tls) as console:
        await console.log_in(token=await c.api_token((Role.OPERATOR, "default")))
        for tag in "12":
            await console.json("POST", "/console/app:follow", {**named, "url": fabric.url, "variables": f"TAG={tag}"})
            assert (await fabric.poll()).phase == "Applied"
            assert fabric.images() == {"shop-web": f"web:{tag}"}
        source = await console.json("POST", "/console/app:source", named)
    assert "push a commit" in source["readOnly"]
    assert {"name": ".env.follow", "text": "TAG=2"} in source["files"]


POINTER = f"version https://git-lfs.github.com/spec/v1\noid sha256:{1:064}\nsize 48213\n"


async def test_a_commit_reports_the_content_that_git_lfs_keeps(fabric: Fabric) -> None:
    await fabric.follow()
    text = "services:\n  web: {image: 'web:1', volumes: ['%s:/site:ro']}\n"
    state = await fabric.deploy(text % "./logo", logo=POINTER)
    assert (state.phase, "Git LFS" in state.message, fabric.images()) == ("Failed", True, {})
    state = await fabric.deploy(text % ".", logo=POINTER)
    assert (state.phase, "Git LFS" in state.message) == ("Applied", True)


async def test_a_commit_keeps_the_registry_login_of_its_project(fabric: Fabric) -> None:
    (config := fabric.directory / "config.json").write_text('{"auths": {"ghcr.io": {"auth": "YTpi"}}}')
    name = secret_name(project="shop", registry="ghcr.io")
    await fabric.ctl("secret", "create", "registry", name, "--from-file", str(config))
    await fabric.follow()
    await fabric.deploy(WEB.replace("web:1", "ghcr.io/team/web:1"))
    assert [each.name for each in fabric.c.state.workloads["default", "shop-web"].spec.image_pull_secrets] == [name]


BY_HAND = {
    "down": ("compose", "-p", "shop", "down"),
    "scale": ("scale", "shop-web", "--replicas", "3"),
    "rollback": ("app", "rollback", "shop", "--no-wait"),
    "edit": ("rollout", "undo", "shop-web"),
}


@pytest.mark.parametrize("action", BY_HAND)
async def test_a_change_by_hand_stands_until_the_files_of_the_app_change(fabric: Fabric, action: str) -> None:
    def specs() -> Any:
        return {key: each.spec for key, each in fabric.c.state.workloads.items()}

    await fabric.follow()
    await fabric.deploy(WEB)
    await fabric.deploy(WEB.replace(":1", ":2"))
    await fabric.ctl(*BY_HAND[action])
    before = specs()
    git = await fabric.deploy(WEB.replace(":1", ":2"), README="docs")
    assert (git.phase, specs()) == ("Applied", before)
    await fabric.deploy(WEB.replace(":1", ":3"))
    assert fabric.images() == {"shop-web": "web:3"}


async def test_an_app_returns_from_a_commit_that_fails(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trial_loop, "_POLL_MS", 20)
    await fabric.follow()
    await fabric.deploy(WEB.replace("'}", "', ports: ['8080:80']}"))
    device = replace(fabric.c.state.nodes["n1"].device, capacity=ResourceAmounts(8000, 2**34))
    device = replace(device, features=(*device.features, Feature(NETWORKS_FEATURE, True)))
    await fabric.c.store.propose(ReportNode("n1", NodeState.READY, device=device), actor="test")
    broken = WEB + "  migrate: {image: 'migrate:2'}\n"
    await fabric.deploy(broken)
    with monkeypatch.context() as patch:
        patch.setattr(rpc, "SyncApp", lambda *_: None)  # the poll has just happened
        assert "the revision is not known to work yet" in await fabric.ctl("app", "sync", "shop")
    (replica,) = await eventually(
        lambda: [each for each in fabric.c.state.replicas_of("default", "shop-migrate") if each.node_id], what="a node"
    )
    exited = ContainerStatus("migrate", "exited", exit_code=1, started_at_ms=1, finished_at_ms=2)
    status = ReplicaStatus(ReplicaPhase.FAILED, "Error", "no such column", containers=(exited,))
    await fabric.c.store.propose(ReportReplicas("n1", (ReportedReplica(replica.id, status),)), actor="node/n1")
    await eventually(lambda: fabric.app.git, lambda git: git.phase == "Failed", what="the return")
    assert "no such column), so the app returned to revision 1" in fabric.app.git.message
    assert "the rollback leaves the audience of service/shop-web as it is" in fabric.app.git.message
    assert "8080" not in await fabric.ctl("exposure")
    assert "Failed: workload shop-migrate" in await fabric.ctl("app", "history", "shop")
    assert (await fabric.deploy(broken, README="docs")).phase == "Failed"
    assert "revision 2 is skipped" in await fabric.ctl("app", "rollback", "shop", "--no-wait", "--keep-closed")
    assert fabric.images() == {"shop-web": "web:1"}


async def test_files_that_were_not_applied_do_not_undo_a_later_change_by_hand(fabric: Fabric) -> None:
    await fabric.follow()
    await fabric.deploy(DB)
    assert (await fabric.deploy(WEB)).phase == "Waiting"
    await fabric.ctl("compose", "-p", "shop", "down", "--volumes")
    for text in ("docs", "more docs"):
        assert "changed by hand" in (await fabric.deploy(WEB, README=text)).message
    assert not fabric.images()
    await fabric.ctl("app", "sync", "shop", "--no-wait")
    assert (await fabric.poll()).phase == "Applied"


async def test_an_export_keeps_the_variables_out_of_the_mounted_repository(fabric: Fabric) -> None:
    (variables := fabric.directory / "variables").write_text("KEY=private")
    await fabric.follow("--env-file", str(variables))
    await fabric.deploy("services:\n  web: {image: 'web:1', env_file: .env, volumes: ['.:/site:ro']}\n", index="hello")
    await fabric.ctl("app", "export", "shop", str(out := fabric.directory / "out"))
    project = json.loads(await fabric.ctl("compose", "-f", str(out / "compose.yaml"), "config", "--format", "json"))
    site = out / "source" / project["services"]["web"]["volumes"][-1]["source"]
    assert (project["name"], sorted(each.name for each in site.iterdir())) == ("shop", ["compose.yaml", "index"])
