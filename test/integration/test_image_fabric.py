"""Registry images in a whole fabric: waiting through a registry outage, pull, list and prune, and fetching from a
peer."""

import contextlib
import ctypes
import json
import random

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures import registry as registries
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, make_layer, running
from cloudless.testing.freezing import frozen
from cloudless.testing.images.signing import ImageSigner, signature_tag, signatures_image

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("image-fabric"), pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    return DebianRegistry(tmp_path_factory.mktemp("registry"))


@pytest.fixture(scope="module")
def private(tmp_path_factory):
    """A registry that requires credentials."""
    place = tmp_path_factory.mktemp("private")
    return DebianRegistry(place, auth=registries.basic_auth(place / "auth"))


@pytest.fixture(scope="module")
def fabric(tmp_path_factory, registry, private):
    require_containerd()
    plain = f"http://{registry.address},http://{private.address}"
    settings = {"registries-insecure": plain, "registries-keep-unused": "1s"}
    agents = [AgentPlan(name="n1", index=1, settings=settings)]
    with running_fabric(
        tmp_path_factory.mktemp("fabric"),
        tag="climg",
        agents=agents,
        isolated=True,
        in_process_ctl=True,
    ) as local:
        yield local


@pytest.fixture
def newcomer(fabric, registry):
    """A second node, which has no images yet."""
    settings = {"registries-insecure": f"http://{registry.address}"}
    plan = AgentPlan(name="n2", index=2, zone="attic", settings=settings)
    try:
        fabric.start_agent(plan)
        fabric.wait_for(lambda: "n2" in fabric.ready_nodes(), what="the second node", timeout_s=60)
        yield plan
    finally:
        fabric.stop("agent-n2")
        fabric.purge_agent(plan)


def app(word, *, extra=b""):
    layer = make_layer({"etc/word": word.encode(), "etc/extra": extra})
    return make_image([registries.shell_layer(), layer], command=("/bin/sh", "-c", "cat /etc/word; sleep 3600"))


def manifest(name, image, *, secrets="", zone=""):
    placement = f"placement: {{nodeSelector: {{zone: {zone}}}}}" if zone else ""
    return f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}}}
spec:
  imagePullSecrets: [{secrets}]
  containers: [{{name: main, image: "{image}", resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}}}]
  restartPolicy: {{backoff: {{initial: 1s, max: 2s}}}}
  termination: {{gracePeriod: 1s}}
  {placement}
"""


def replica_of(fabric, name):
    def found():
        return [r for r in fabric.get("replicas") if r["workload"] == name]

    [replica] = fabric.wait_for(found, what=f"a replica of {name}", timeout_s=60)
    return replica


def log_of(fabric, name):
    return fabric.wait_for(lambda: fabric.ctl("logs", name).stdout, what=f"the log of {name}", timeout_s=60)


def events_of(fabric, kind):
    def found():
        return [event for event in fabric.get("events", "-A") if event["type"] == kind]

    return fabric.wait_for(found, what=f"an event {kind}", timeout_s=60)


def push_both(registry, repository, word):
    """Pushes `latest` for two platforms. Returns the reference and the digest of the index."""
    other = "arm64" if registries.ARCHITECTURE == "amd64" else "amd64"
    foreign = make_image([make_layer({"etc/word": word.encode()})], architecture=other)
    images = {f"linux/{other}": foreign, f"linux/{registries.ARCHITECTURE}": app(word)}
    return registry.push_index(repository, "latest", images), registries.digest_of(registries.make_index(images))


def wait_until_running(fabric, name, digests):
    """Waits until the workload's replicas are ready, one for each of these index digests. Returns them."""

    def found():
        replicas = [r for r in fabric.get("replicas") if r["workload"] == name]
        ready = [r for r in replicas if any(c.get("ready") for c in r["status"].get("containers", ()))]
        reported = [r["status"]["containers"][0].get("tagDigest") for r in ready]
        return ready == replicas and reported == digests and replicas

    return fabric.wait_for(found, what=f"replicas of {name} with {digests}", timeout_s=60)


@pytest.mark.soak
def test_a_generation_keeps_its_digest_when_the_tag_moves(fabric, registry, newcomer):
    with running(registry):
        image, one = push_both(registry, "team/moving", "one")
        text = manifest("moving", image)
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=text)
        _, two = push_both(registry, "team/moving", "two")

        assert "`cloudlessctl rollout restart moving` does" in fabric.ctl("apply", "-f", "-", stdin=text).stderr
        first = replica_of(fabric, "moving")["nodeId"]
        fabric.ctl("node", "cordon", first)
        fabric.ctl("scale", "workload", "moving", "--replicas", "2")
        replicas = wait_until_running(fabric, "moving", [one, one])
        fabric.ctl("node", "uncordon", first)
        assert {r["nodeId"] for r in replicas} == {"n1", "n2"}
        assert [fabric.ctl("logs", r["id"]).stdout for r in replicas] == ["one", "one"]
        assert one in fabric.ctl("describe", "workload", "moving").stdout

        fabric.ctl("rollout", "restart", "moving")
        wait_until_running(fabric, "moving", [two, two])
        fabric.ctl("rollout", "status", "moving", "--timeout", "60s")
        history = fabric.ctl("rollout", "history", "moving").stdout
        assert [each[:19] in history for each in (one, two)] == [True, True]

    fabric.ctl("rollout", "undo", "moving")  # without the registry
    replicas = wait_until_running(fabric, "moving", [one, one])
    assert [fabric.ctl("logs", r["id"]).stdout for r in replicas] == ["one", "one"]
    fabric.ctl("delete", "workload", "moving", "--wait")


@pytest.mark.soak
def test_an_app_switches_images_only_after_a_pull_and_rolls_back_without_the_registry(fabric, registry, tmp_path):
    def compose(*words, **options):
        return fabric.ctl("compose", "-f", str(tmp_path / "compose.yaml"), *words, **options)

    def history():
        return json.loads(fabric.ctl("app", "history", "shop", "-o", "json").stdout)["items"]

    def revisions():
        return [each.get("images", {}).get(image) for each in history()]

    with running(registry):
        image, one = push_both(registry, "team/shop", "one")
        service = {"image": image, "restart": "always", "stop_grace_period": "1s", "mem_limit": "32m"}
        (tmp_path / "compose.yaml").write_text(json.dumps({"name": "shop", "services": {"web": service}}))
        fabric.ctl("apply", "-f", str(tmp_path / "compose.yaml"))
        [adopted] = wait_until_running(fabric, "web", [one])
        _, two = push_both(registry, "team/shop", "two")
        compose("up", "-d")
        assert two[:19] in compose("pull").stdout
        assert ([r["id"] for r in wait_until_running(fabric, "web", [one])], revisions()) == ([adopted["id"]], [one])

    compose("up", "-d")
    wait_until_running(fabric, "web", [two])
    assert "cannot look for a newer" in compose("up", "-d", "--pull", "always", check=False).stderr
    fabric.ctl("app", "rollback", "shop")
    compose("up", "-d")
    [replica] = wait_until_running(fabric, "web", [one])
    assert (fabric.ctl("logs", replica["id"]).stdout, revisions()) == ("one", [one, two, one])

    with running(registry):
        _, three = push_both(registry, "team/shop", "three")
        later, first = push_both(registry, "team/later-shop", "first")
        services = {"web": {**service, "pull_policy": "always"}, "more": {**service, "image": later}}
        (tmp_path / "compose.yaml").write_text(json.dumps({"name": "shop", "services": services}))
        compose("up", "-d")
        assert history()[-1]["images"] == {image: three, later: first}
        wait_until_running(fabric, "web", [three])
    assert "keeps its current image" in compose("up", "-d").stderr
    compose("down")


@pytest.mark.soak
def test_a_replica_waits_for_its_image_until_the_registry_is_back(fabric, registry):
    with running(registry):
        here = registry.push("team/here", "1", app("here"))
        later = registry.push("team/later", "1", app("later"))
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=manifest("here", here))
        assert log_of(fabric, "here") == "here"

    fabric.ctl("scale", "workload", "here", "--replicas", "2", "--wait", "--timeout", "60s")  # from the cache

    fabric.ctl("apply", "-f", "-", stdin=manifest("later", later))

    def waits():
        status = replica_of(fabric, "later").get("status", {})
        return status.get("reason") in ("RegistryUnavailable", "ImagePullBackOff") and status

    status = fabric.wait_for(waits, what="a replica that waits for its image", timeout_s=60)
    assert registry.address in status["message"]
    assert status["containers"][0].get("restartCount", 0) == 0

    def shown():  # between two attempts; during an attempt, the reason is Pulling
        text = fabric.ctl("get", "replicas").stdout
        return "(RegistryUnavailable)" in text or "(ImagePullBackOff)" in text

    fabric.wait_for(shown, what="a reason in the list of replicas", timeout_s=60)

    with running(registry):
        fabric.ctl("wait", "workload/later", "--for", "ready", "--timeout", "90s")
        assert replica_of(fabric, "later")["status"].get("restartCount", 0) == 0
        assert log_of(fabric, "later") == "later"
    for name in ("here", "later"):
        fabric.ctl("delete", "workload", name, "--wait")


def reason_of(fabric, name, *reasons):
    """The status of the workload's replica once it waits for one of these reasons."""

    def waits():
        status = replica_of(fabric, name).get("status", {})
        return any(reason in str(status) for reason in reasons) and status

    return fabric.wait_for(waits, what=f"{name} waits for {reasons}", timeout_s=90)


def test_a_workload_has_its_images_pulled_with_its_own_credentials(fabric, private):
    regcred = "{name: regcred}"

    def push(name):
        return private.push(f"team/{name}", "1", app(name), headers=registries.basic_header())

    with running(private):
        mine, later, other = map(push, ("mine", "later", "other"))
        fabric.ctl("apply", "-f", "-", stdin=manifest("mine", mine, secrets=regcred))
        assert "secret default/regcred of imagePullSecrets does not exist" in str(
            reason_of(fabric, "mine", "default/regcred")
        )
        made = fabric.ctl(
            *("secret", "create", "registry", "regcred", "--server", private.address),
            *("--username", registries.USER, "--password-stdin"),
            stdin=f"{registries.PASSWORD}\n",
        )
        assert made.stdout == "secret/regcred created\n"
        fabric.ctl("wait", "workload/mine", "--for", "ready", "--timeout", "90s")
        assert log_of(fabric, "mine") == "mine"
        # This gives no other workload on the node access to the registry.
        fabric.ctl("apply", "-f", "-", stdin=manifest("stranger", other))
        reason_of(fabric, "stranger", "requires credentials for")

    fabric.ctl("apply", "-f", "-", stdin=manifest("afterwards", later, secrets=regcred))
    reason_of(fabric, "afterwards", "RegistryUnavailable")
    coordinator, log = fabric.pid("coordinator"), fabric.log_file("agent-n1")
    with frozen(coordinator), running(private):
        fabric.wait_for(
            lambda: "CredentialsUnavailable" in log.read_text(), what="a pull without a coordinator", timeout_s=90
        )
    with running(private):
        fabric.ctl("wait", "workload/afterwards", "--for", "ready", "--timeout", "90s")

    for name in ("mine", "stranger", "afterwards"):
        fabric.ctl("delete", "workload", name, "--wait")
    assert places_of(fabric.directory, registries.PASSWORD) == []


def places_of(directory, password):
    """The files that contain the password, in plaintext or encoded for HTTP basic authentication."""
    shown = registries.basic_header()["Authorization"].removeprefix("Basic ")
    found, read = [], set()
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # containerd may remove files meanwhile
            if path.is_file() and "netns" not in path.parts:
                data = path.read_bytes()
                read.add(path.parent.name)
                found += [path] if password.encode() in data or shown.encode() in data else []
    assert {"journal", "logs", "wal"} <= read, read
    return found


def test_nodes_pull_list_and_prune(fabric, registry):
    with running(registry):
        name = registry.push("team/told", "1", app("told"))
        kept = registry.push("team/kept", "1", app("kept"))
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=manifest("kept", kept))
        pulled = fabric.ctl("image", "pull", name, "--all")
        assert pulled.stdout.startswith(f"node/n1: pulled {name} (sha256:")
        refused = fabric.ctl("image", "pull", f"{registry.address}/team/none:1", "--node", "n1", check=False)
        assert refused.returncode == 1
        assert "has no image 1 of team/none" in refused.stderr
    away = fabric.ctl("image", "prefetch", name, check=False)
    assert away.returncode == 1
    assert "cannot be reached" in away.stderr
    assert name in fabric.ctl("image", "list", "-o", "name").stdout.split()
    assert "nothing to remove" in fabric.ctl("image", "prune", "--node", "n1").stdout  # every image was used today
    pruned = fabric.ctl("image", "prune", "--node", "n1", "--unused-for", "0s").stdout
    assert f"removed {name} (" in pruned
    left = fabric.ctl("image", "list", "-o", "name").stdout.split()
    assert kept in left  # a running replica uses this image
    assert name not in left
    fabric.ctl("delete", "workload", "kept", "--wait")


POLICY = """
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: signed}
spec:
  rules:
    - name: ours
      effect: deny
      signatures: {references: ["*/team/signed*"], keys: [KEY]}
"""


def test_a_policy_lets_only_signed_images_start(fabric, registry):
    signer, image = ImageSigner(), app("signed")
    policy = POLICY.replace("KEY", json.dumps(signer.public_pem))
    assert "exactly one public key" in fabric.ctl("apply", "-f", "-", stdin=POLICY, check=False).stderr
    fabric.ctl("apply", "-f", "-", stdin=policy)
    with running(registry):
        name = registry.push("team/signed", "1", image)
        tried = fabric.ctl("policy", "test", "-f", "-", stdin=manifest("signed", name)).stdout
        assert f"node   policy signed, rule ours: {name} starts only if it is signed by the key" in tried
        fabric.ctl("apply", "-f", "-", stdin=manifest("signed", name))

        def waits():
            status = replica_of(fabric, "signed").get("status", {})
            return status.get("reason") == "SignatureMissing" and status

        status = fabric.wait_for(waits, what="a replica whose image is not signed", timeout_s=60)
        assert f"cosign sign --key KEY {registry.address}/team/signed@{image.digest}" in status["message"]
        statement = signer.statement(f"{registry.address}/team/signed", image.digest)
        registry.push("team/signed", signature_tag(image.digest), signatures_image([statement]))
        fabric.ctl("wait", "workload/signed", "--for", "ready", "--timeout", "60s")
    # without the registry, another replica is verified with the stored signatures
    fabric.ctl("scale", "workload", "signed", "--replicas", "2", "--wait", "--timeout", "60s")
    events = events_of(fabric, "security.policy_violation")
    assert [e["resource"] for e in events] == ["workload/default/signed"]
    assert "SignatureMissing" in events[0]["metadata"].values()
    fabric.ctl("delete", "policy", "signed")
    fabric.ctl("delete", "workload", "signed", "--wait")


def blob_file(fabric, digest):
    return fabric.directory / "containerd/root/io.containerd.content.v1.content/blobs/sha256" / digest[7:]


@pytest.mark.soak
def test_node_fetches_an_image_from_a_peer_without_a_registry(fabric, registry, newcomer):
    good = app("shared", extra=random.Random(1).randbytes(9 * 2**20))
    bad = app("damaged", extra=random.Random(2).randbytes(2**20))
    with running(registry):
        names = [
            registry.push("team/near", tag, image).rpartition(":")[0] + f"@{image.digest}"
            for tag, image in (("good", good), ("bad", bad))
        ]
        fabric.ctl("image", "pull", *names, "--node", "n1")

    # The registry is down from here on.
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=manifest("near", names[0], zone="attic"))
    assert log_of(fabric, "near") == "shared"
    replica = replica_of(fabric, "near")
    assert replica["nodeId"] == "n2"
    assert replica["status"]["containers"][0]["message"] == "layers of its image came from node n1"

    path = blob_file(fabric, bad.layers[-1])
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
    refused = fabric.ctl("image", "pull", names[1], "--node", "n2", check=False)
    assert refused.returncode == 1
    assert names[1] not in fabric.ctl("image", "list", "--node", "n2", "-o", "name").stdout.split()
    [event] = events_of(fabric, "security.image_altered")
    assert event["metadata"] == {"node": "n1", "to": "n2", "digest": bad.layers[-1], "image": names[1]}
    fabric.ctl("delete", "workload", "near", "--wait")


@pytest.mark.soak
def test_replicas_go_only_to_the_platform_of_their_image(fabric, registry):
    """The second node's uname says i686, so it is a node of linux/386."""
    plan = AgentPlan(name="n3", index=3, settings={"registries-insecure": f"http://{registry.address}"})
    libc = ctypes.CDLL(None)
    with contextlib.ExitStack() as stack:
        stack.enter_context(running(registry))
        stack.callback(fabric.purge_agent, plan)
        stack.callback(fabric.stop, "agent-n3")
        before = libc.personality(0x0008)  # PER_LINUX32
        try:
            fabric.start_agent(plan)
        finally:
            libc.personality(before)
        fabric.wait_for(lambda: "n3" in fabric.ready_nodes(), what="the second node", timeout_s=60)

        def deploy(name, image, **spec):
            spec["containers"] = [{"name": "main", "image": image}]
            document = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
            fabric.ctl("apply", "-f", "-", stdin=json.dumps(document))
            stack.callback(fabric.ctl, "delete", "workload", name)

        def replicas(name):
            found = json.loads(fabric.ctl("get", "replicas", "-o", "json").stdout)["items"]
            return [each for each in found if each["workload"] == name]

        def runs(name):
            return [(each.get("nodeId"), each["status"]["phase"]) for each in replicas(name)]

        image = registry.push_index("team/narrow", "1", {f"linux/{registries.ARCHITECTURE}": app("narrow")})
        deploy("narrow", image, replicas=2)
        fabric.wait_for(lambda: runs("narrow") == [("n1", "Ready")] * 2, what="both replicas on n1", timeout_s=60)
        assert "narrow" not in fabric.log_file("agent-n3").read_text()

        deploy("everywhere", registry.push("team/single", "1", app("single")), type="system")
        fabric.wait_for(lambda: runs("everywhere") == [("n1", "Ready")], what="one replica", timeout_s=60)
        assert "PlatformMissing" in fabric.log_file("agent-n3").read_text()

        deploy("foreign", registry.push("team/foreign", "1", make_image([make_layer({})], architecture="s390x")))
        fabric.wait_for(lambda: "is not built for linux/" in json.dumps(replicas("foreign")), what="the reason")
