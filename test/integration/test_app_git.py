"""A push to a real git server is built and runs on a real fabric, and a broken commit changes nothing."""

from __future__ import annotations

import os
import ssl
import urllib.request
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import BUSYBOX
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.addresses import lasting_port
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.buildah_image import build_buildah_image
from cloudless.testing.network import git_servers

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.xdist_group("app-git"), pytest.mark.timeout(900)]

SOAK = bool(os.environ.get("SOAK"))
HTTP = f"127.0.0.1:{lasting_port()}"
BUILDER = "cloudless.local/buildah:test"
SERVERS = {"ssh": git_servers.sshd} | (
    {"git": git_servers.git_daemon, "http": git_servers.http_backend} if SOAK else {}
)
COMPOSE = """
services:
  web:
    build: {context: web, args: {GREETING: "${GREETING}"}}
    stop_grace_period: 1s
"""
# It fails if any mount of its container has a credential.
DOCKERFILE = """
FROM scratch AS base
COPY busybox /bin/busybox
RUN ["/bin/busybox", "--install", "-s", "/bin"]
FROM base
ARG GREETING
COPY page /page
RUN ! grep serviceaccount /proc/1/mountinfo && grep -q /work /proc/1/mountinfo && echo "$GREETING $(cat /page)" >/built
RUN grep -q nameserver /etc/resolv.conf && chown 999:999 /built && chmod 600 /built
USER 999
CMD ["sleep", "1d"]
"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    require_containerd()
    directory, settings = tmp_path_factory.mktemp("git"), {"listen-http": HTTP}
    builder = build_buildah_image(directory / "buildah.tar", BUILDER)
    agents = [AgentPlan(f"n{index}", index) for index in ((1, 2) if SOAK else (1,))]
    with running_fabric(
        directory, tag="clgit", agents=agents, coordinator_settings=settings, isolated=SOAK,
        in_process_ctl=True,
    ) as local:  # fmt: skip
        local.ctl("image", "import", str(builder))
        yield local


@pytest.mark.parametrize("protocol", SERVERS)
def test_a_push_is_built_and_runs_and_a_broken_one_changes_nothing(
    fabric: LocalFabric, tmp_path: Path, protocol: str
) -> None:
    name, repository = f"shop-{protocol}", git_servers.Repository(tmp_path)
    git_servers.ssh_key(tmp_path / "host")
    git_servers.ssh_key(tmp_path / "deploy")
    (tmp_path / "token").write_text(git_servers.TOKEN + "\n")
    (tmp_path / "env").write_text("GREETING=hello\n")
    credentials = {"ssh": [f"--deploy-key={tmp_path}/deploy"], "http": [f"--token-file={tmp_path}/token"], "git": []}

    def app() -> Any:
        return fabric.get("apps")[0]["status"]

    until = partial(waiting.until, timeout_s=200, retry=(CloudlessError,))

    def settled(subject: str, files: Any, webhook_secret: str = "") -> Any:
        commit = repository.push(subject, files)
        if webhook_secret:
            call = urllib.request.Request(
                f"https://{HTTP}/git/default/{name}", b"{}", {"X-Gitlab-Token": webhook_secret}
            )
            tls = ssl.create_default_context()
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            urllib.request.urlopen(call, timeout=60, context=tls).close()

        def ended() -> bool:
            git = app()["git"]
            assert not git.get("blocked"), git
            return git["commit"].get("id") == commit and git["phase"] not in ("Fetching", "Building")

        until(ended, what=f"the outcome of {subject}")
        return app()["git"]

    def replicas() -> list[str]:
        return [each for each in fabric.ctl("get", "replicas", "-o", "name").stdout.split() if f"/{name}-web-" in each]

    def serves(text: str) -> None:
        until(
            lambda: len(replicas()) == 1 and fabric.ctl("exec", f"{name}-web", "--", "cat", "/built").stdout == text,
            what=text,
        )

    files = {"web/Dockerfile": DOCKERFILE, "web/busybox": BUSYBOX.read_bytes(), "web/page": "one"}
    with SERVERS[protocol](repository, f"{fabric.subnet_prefix}.1.1") as url:  # the node's address on its bridge
        flags = ["--interval=1s", f"--env-file={tmp_path}/env", f"--builder-image={BUILDER}", *credentials[protocol]]
        fabric.ctl("app", "follow", name, url, "--no-wait", *flags)
        git = settled("Serve a page", {"compose.yaml": COMPOSE, **files})
        assert git["phase"] == "Applied", git["message"]
        serves("hello one\n")
        assert "Serve a page" in fabric.ctl("app", "history", name).stdout
        assert (
            f"built.cloudless.invalid/default/{name}@sha256:"
            in fabric.ctl("describe", "workload", f"{name}-web").stdout
        )
        running, revisions = replicas(), app()["history"]

        git = settled("Break the file", {"compose.yaml": COMPOSE + "    ports: [eighty]\n"})
        assert (git["phase"], "compose.yaml:6" in git["message"]) == ("Failed", True), git
        assert "CommitFailed" in fabric.ctl("get", "problems").stdout
        assert "app.commit_failed" in fabric.ctl("get", "events").stdout

        broken = DOCKERFILE.replace("ARG GREETING", "RUN echo no such $((6 * 7)); false")
        git = settled("Break the build", {"compose.yaml": COMPOSE, "web/Dockerfile": broken})
        assert (git["phase"], "no such 42" in git["message"]) == ("Failed", True), git
        assert "no such 42" in fabric.ctl("logs", f"cloudless-build-{name}", "-c", "build").stdout
        assert "cannot be entered" in fabric.ctl("exec", "cloudless-git", "--", "true", check=False).stderr
        assert (replicas(), app()["history"]) == (running, revisions)

        if SOAK:
            assert settled("Mend the build", {"web/Dockerfile": DOCKERFILE})["phase"] == "Applied"
            assert replicas() == running  # the image of these sources is still there
            said = fabric.ctl("app", "follow", name, "--interval=24h", "--webhook").stdout  # waits for its only poll
            secret = said.partition("not shown again: ")[2].split()[0]
            assert settled("Change the page", {"web/page": "two"}, secret)["phase"] == "Applied"
            serves("hello two\n")
            assert "CommitFailed" not in fabric.ctl("get", "problems").stdout
    fabric.ctl("app", "delete", name)
    until(
        lambda: fabric.ctl("get", "workloads").stdout,
        lambda stdout: "cloudless-" not in stdout,
        what="the follower to go",
    )
