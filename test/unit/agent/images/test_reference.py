"""Image references, registry hosts, authentication challenges, credentials and platform selection."""

import base64
import json
import os

import pytest

from cloudless.agent.images import reference
from cloudless.agent.images.documents import Platform
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.registries import challenge
from cloudless.agent.images.registries.challenge import Challenge
from cloudless.agent.images.registries.credentials import FileCredentials, WorkloadCredentials
from cloudless.agent.images.registries.settings import hosts_of
from cloudless.agent.images.selection import candidates
from cloudless.agent.runtime.containerd.image_store.images import reference_candidates
from cloudless.config import AgentConfig, RegistriesConfig, load
from cloudless.core.rules.image import pull_policy
from cloudless.core.spec import Container, ImagePullPolicy
from cloudless.core.syntax import registry_credentials
from cloudless.core.syntax.registry_credentials import Credential
from cloudless.errors import FailedPrecondition, InvalidArgument

D = "sha256:" + "0a" * 32


@pytest.mark.parametrize(
    ("text", "full", "host"),
    [
        ("nginx", "docker.io/library/nginx:latest", "registry-1.docker.io"),
        ("nginx:1.27", "docker.io/library/nginx:1.27", "registry-1.docker.io"),
        ("team/app", "docker.io/team/app:latest", "registry-1.docker.io"),
        ("docker.io/nginx", "docker.io/library/nginx:latest", "registry-1.docker.io"),
        ("index.docker.io/team/app:1", "docker.io/team/app:1", "registry-1.docker.io"),
        ("registry-1.docker.io/team/app", "docker.io/team/app:latest", "registry-1.docker.io"),
        ("ghcr.io/team/app:2", "ghcr.io/team/app:2", "ghcr.io"),
        ("ghcr.io/app", "ghcr.io/app:latest", "ghcr.io"),
        ("localhost/app", "localhost/app:latest", "localhost"),
        ("registry:5000/a/b/c:x", "registry:5000/a/b/c:x", "registry:5000"),
        ("registry/app", "docker.io/registry/app:latest", "registry-1.docker.io"),
        ("[fd00::1]:5000/app", "[fd00::1]:5000/app:latest", "[fd00::1]:5000"),
        (f"nginx@{D}", f"docker.io/library/nginx@{D}", "registry-1.docker.io"),
        (f"ghcr.io/app:1@{D}", f"ghcr.io/app:1@{D}", "ghcr.io"),
    ],
)
def test_reference_is_normalized(text, full, host):
    parsed = reference.parse(text)
    assert str(parsed) == full
    assert parsed.host == host
    assert reference.parse(full) == parsed
    assert full in reference_candidates(text)  # the candidates include the name under which a pull stores the image


@pytest.mark.parametrize(
    "text",
    ["", "/", "a//b", "Nginx", "a:", "a:b:c", "a@sha256:12", "a@" + D.upper(), "a b", "a/../b", "-a", "x" * 600,
     "http://a.b/c", "a.b/", "a.b:port/c", "a/b@", "é", "a\n"],
)  # fmt: skip
def test_invalid_reference_is_refused(text):
    with pytest.raises(InvalidArgument) as refused:
        reference.parse(text)
    assert refused.value.reason == "BadReference"


def test_pull_policies_by_default():
    asked = {
        "nginx": "Always",
        "nginx:latest": "Always",
        "nginx:1.27": "IfNotPresent",
        "localhost:5000/nginx": "Always",
        "localhost:5000/nginx:1": "IfNotPresent",
        f"nginx:latest@{D}": "IfNotPresent",
        f"nginx@{D}": "IfNotPresent",
    }
    assert {image: str(pull_policy(Container(image=image))) for image in asked} == asked
    stated = Container(image="nginx", image_pull_policy=ImagePullPolicy.NEVER)
    assert pull_policy(stated) is ImagePullPolicy.NEVER


def test_mirrors_come_first_and_only_listed_hosts_are_insecure():
    config = RegistriesConfig(
        mirrors={"docker.io": "m1.lan:5000 m2.lan", "*": "any.lan"}, insecure=("http://m1.lan:5000", "any.lan")
    )
    hub = hosts_of(reference.parse("nginx"), config)
    assert [(h.url, h.verify, h.mirrors) for h in hub] == [
        ("http://m1.lan:5000", False, "docker.io"),
        ("https://m2.lan", True, "docker.io"),
        ("https://registry-1.docker.io", True, ""),
    ]
    assert [h.account for h in hub] == ["m1.lan:5000", "m2.lan", "docker.io"]
    other = hosts_of(reference.parse("ghcr.io/a:1"), config)
    assert [(h.url, h.verify) for h in other] == [("https://any.lan", False), ("https://ghcr.io", True)]
    assert [h.url for h in hosts_of(reference.parse("ghcr.io/a"), RegistriesConfig())] == ["https://ghcr.io"]


def test_settings_of_registries(tmp_path):
    file = tmp_path / "agent.yaml"
    file.write_text("registries: {mirrors: {docker.io: [a.lan, 'b.lan:5000']}, insecure: ['http://b.lan:5000']}")
    read = load(AgentConfig, "x", ["--config", str(file)], {}).registries
    assert read.mirrors == {"docker.io": "a.lan b.lan:5000"}
    assert read.insecure == ("http://b.lan:5000",)
    for flag, value in (
        ("--registries-mirrors", "docker.io="),
        ("--registries-mirrors", "docker.io=http://a"),
        ("--registries-insecure", "ftp://x"),
        ("--registries-insecure", "http://x/y"),
        ("--registries-pulls-at-once", "0"),
    ):
        with pytest.raises(InvalidArgument) as refused:
            load(AgentConfig, "x", [flag, value], {})
        assert refused.value.reason == "BadSetting"


@pytest.mark.parametrize(
    ("header", "found"),
    [
        ("", []),
        ('Basic realm="x"', [Challenge("basic", {"realm": "x"})]),
        (
            'Bearer realm="https://a/t",service="s",scope="repository:a/b:pull,push"',
            [Challenge("bearer", {"realm": "https://a/t", "service": "s", "scope": "repository:a/b:pull,push"})],
        ),
        ('BEARER Realm = "x" , error=invalid', [Challenge("bearer", {"realm": "x", "error": "invalid"})]),
        (
            'Negotiate, Basic realm="a \\"b\\"", Bearer realm=x',
            [Challenge("negotiate"), Challenge("basic", {"realm": 'a "b"'}), Challenge("bearer", {"realm": "x"})],
        ),
        ('Bearer realm="never closed', [Challenge("bearer")]),
        ("=,=", []),
    ],
)
def test_challenges(header, found):
    assert challenge.parse(header) == found


def entry(system, architecture, variant="", digest=D):
    wanted = {"os": system, "architecture": architecture, **({"variant": variant} if variant else {})}
    return {"digest": digest, "size": 1, "platform": wanted}


def test_the_best_variant_is_chosen():
    arm = [entry("linux", "arm", v, "sha256:" + f"{n}" * 64) for n, v in enumerate(("v5", "v6", "v7"), 1)]
    for variant in ("v7", "v6"):
        chosen = candidates(arm, Platform("arm", variant=variant), name="x")[0]
        assert chosen["platform"].get("variant") == variant
    with pytest.raises(FailedPrecondition) as refused:
        candidates(arm[2:], Platform("arm", variant="v6"), name="app:1")
    assert refused.value.reason == "PlatformMissing"
    assert "it has linux/arm/v7" in refused.value.message
    amd = [
        entry("windows", "amd64"),
        entry("linux", "amd64", "v3"),
        entry("linux", "amd64"),
        entry("unknown", "unknown"),
    ]
    assert candidates(amd, Platform("amd64"), name="x")[0] is amd[2]
    assert candidates([entry("linux", "arm64")], Platform("arm64", variant="v8"), name="x")


@pytest.mark.parametrize(
    ("keys", "used"),
    [
        (["https://quay.io/v2/"], "https://quay.io/v2/"),
        (["http://quay.io/v1"], "http://quay.io/v1"),
        (["quay.io/v2/"], "quay.io/v2/"),
        (["https://quay.io/api/docker/local"], "https://quay.io/api/docker/local"),
        (["quay.io", "https://quay.io/v2/"], "quay.io"),
        (["https://quay.io/v2/", "quay.io"], "quay.io"),
        (["https://quay.io/other", "https://quay.io/v2/"], "https://quay.io/v2/"),
        (["https://quay.io/other", "https://quay.io/team", "quay.io"], "https://quay.io/team"),
        (["quay.io", "https://quay.io/v2/team/"], "https://quay.io/v2/team/"),
        (
            [
                "quay.io/other",
                "quay.io/v2",
                "https://quay.io.example/v2/",
                "https://quay.io:5000/v2/",
                "https://a/quay.io",
            ],
            None,
        ),
    ],
)
def test_a_key_that_is_a_url_names_its_host(keys, used):
    """Docker and Podman do the same. In a key without a scheme, a path limits the key to those repositories."""
    auths = {key: {"username": key, "password": "p"} for key in keys}
    known = registry_credentials.parse(json.dumps({"auths": auths}).encode())
    assert registry_credentials.find(known, "quay.io", "team/app") == (used and Credential(used, "p"))
    if len(keys) == 1:
        known = registry_credentials.of_secret({"server": used.encode(), "username": b"u", "password": b"p"})
        assert registry_credentials.find(known, "quay.io", "team/app") == Credential("u", "p")


def test_credentials_file(tmp_path):
    path = tmp_path / "config.json"

    def write(auths):
        path.write_text(json.dumps({"auths": auths}))
        path.chmod(0o600)

    auth = base64.b64encode(b"alice:a:b").decode()
    write(
        {
            "https://index.docker.io/v1/": {"auth": auth},
            "ghcr.io": {"username": "bob", "password": "secret"},
            "ghcr.io/team": {"identitytoken": "refresh"},
            "empty.lan": {},
        }
    )
    found = FileCredentials(path)
    expected = {
        ("docker.io", "library/nginx"): Credential("alice", "a:b"),
        ("ghcr.io", "other/app"): Credential("bob", "secret"),
        ("ghcr.io", "team/app"): Credential(identity_token="refresh"),
        ("ghcr.io", "teamwork/app"): Credential("bob", "secret"),
        ("empty.lan", "a"): None,
        ("io", "a"): None,
    }
    import asyncio

    assert {key: asyncio.run(found.find(*key)) for key in expected} == expected
    assert "secret" not in repr(Credential("bob", "secret", "token"))
    assert "token" not in repr(Credential("bob", "secret", "x")).replace("identity_token", "")

    for damage, reason in (
        (lambda: path.chmod(0o644), "CredentialsExposed"),
        (lambda: write([]), "BadCredentials"),
        (lambda: write({"a": {"auth": "%%%"}}), "BadCredentials"),
        (lambda: path.write_text("{"), "BadCredentials"),
        (lambda: os.unlink(path), "BadCredentials"),
    ):
        damage()
        with pytest.raises(FailedPrecondition) as refused:
            asyncio.run(found.find("ghcr.io", "x"))
        assert refused.value.reason == reason
        assert "secret" not in str(refused.value)
    assert registry_credentials.parse(b"x" * 2**21) is None


def test_a_workloads_own_credentials_win_and_apply_only_to_their_registry():
    import asyncio

    class Node:
        async def find(self, registry, repository, secrets=None):
            return Credential("node", registry)

    asked = []

    async def ask(secrets):
        asked.append(secrets)
        return {"ghcr.io": Credential("bot", "1"), "ghcr.io/team": Credential("team", "2")}

    mine = reference.PullSecrets("default", ("regcred",))
    known = WorkloadCredentials(ask, Node())
    for registry, repository, secrets, name in (
        ("ghcr.io", "other/app", mine, "bot"),
        ("ghcr.io", "team/app", mine, "team"),
        ("ghcr.io.evil.example", "team/app", mine, "node"),
        ("mirror.lan:5000", "team/app", mine, "node"),
        ("ghcr.io", "team/app", None, "node"),
    ):
        assert asyncio.run(known.find(registry, repository, secrets)).username == name
    assert asked == [mine] * 4  # the secret is fetched each time, not cached


def test_progress_text():
    progress = Progress()
    assert str(progress) == "Contacting the registry"
    progress.begin([100, 300])
    progress.received(50)
    assert str(progress) == "Pulling layer 1 of 2, 12 %"
    progress.fetched(150)
    progress.layers_done = 1
    assert str(progress) == "Pulling layer 2 of 2, 50 %"
    progress.layers_done = 2
    assert str(progress) == "Unpacking layer 1 of 2"
    assert progress.pulled.total() == 150
