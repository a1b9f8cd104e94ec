"""Host grants on the pure core: what they lift, where their workloads run, and what a revocation stops."""

import shlex
from dataclasses import replace

import pytest

from cloudless.coordinator.access.core.policy.admission import Denied, admitted
from cloudless.coordinator.access.core.policy.defaults import default_policies
from cloudless.coordinator.access.host_grants.state import DeleteHostGrant, PutHostGrant
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.workloads.core.assignments import assignments_for, nodes_to_notify
from cloudless.coordinator.workloads.core.image_nodes import nodes_needing
from cloudless.core.model import Feature, NodeGrant, OwnerTerms
from cloudless.core.policy import CapabilityCondition, HostAccessCondition, PolicyEffect, PolicyRule, PolicySpec
from cloudless.core.rules import defaults
from cloudless.core.spec import (
    Capabilities,
    Device,
    HostPathVolume,
    Metadata,
    SecurityContext,
    Sysctl,
    Volume,
    VolumeMount,
    WorkloadType,
)
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.resources.hostgrant.model import HostGrantSpec, validate_host_grant
from cloudless.resources.hostgrant.rights import Right, allows
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, refusal, service

PLAIN = defaults.spec_of(service())
MEDIA = NodeGrant("nas", host_paths=("/srv/media:ro",), devices=("/dev/dri",))


def spec_with(*, paths=(), devices=(), **context):
    volumes = tuple(Volume(f"v{n}", host_path=HostPathVolume(p.removesuffix(":ro"))) for n, p in enumerate(paths))
    mounts = tuple(VolumeMount(f"v{n}", f"/m{n}", p.endswith(":ro")) for n, p in enumerate(paths))
    container = replace(PLAIN.containers[0], volume_mounts=mounts, devices=tuple(Device(each) for each in devices))
    return replace(PLAIN, containers=(container,), volumes=volumes, security_context=SecurityContext(**context))


PLAYER = spec_with(paths=["/srv/media:ro"], devices=["/dev/dri"])


def node(*features, **terms):
    names = ("containerd.volumes", "containerd.privileged", *features)
    owner = OwnerTerms(accepting=True, **terms)
    return replace(device(), features=tuple(Feature(name, True) for name in names), owner=owner)


@pytest.fixture
def fabric():
    made = Fabric()
    made.join("big", info=node("privileged", host_paths=("/",), devices=("/dev/dri",)))
    made.join("lent", info=node(host_paths=("/home/me/share",)))
    made.join("nas", info=node("dedicated"))
    for policy in default_policies():
        made.apply(PutPolicy(policy.metadata, policy.spec))
    return made


def grant(fabric, *entries, name="media"):
    applied = fabric.apply(PutHostGrant(Metadata(name, NAMESPACE), HostGrantSpec(entries)))
    assert applied.result.accepted
    return applied


def ask(fabric, spec, name="web", labels=None, beside=()):
    put = PutWorkload(Metadata(name, NAMESPACE, labels={APP: "media"} if labels is None else labels), spec)
    return admitted(fabric.state, put, "user/op", lambda: "operator", lambda: 0, beside)


def run(fabric, spec, **options):
    assert fabric.apply(ask(fabric, spec, **options)).result.accepted
    fabric.settle()


def denial(fabric, spec, **options):
    with pytest.raises(Denied) as raised:
        ask(fabric, spec, **options)
    return raised.value


def test_the_refusal_has_one_command_for_the_whole_app(fabric):
    vpn = spec_with(host_network=True, capabilities=Capabilities(add=("NET_ADMIN", "SYS_NICE")), paths=["/a b"])
    beside = [
        (Metadata("vpn", NAMESPACE, labels={APP: "media"}), vpn),
        (Metadata("other", NAMESPACE), spec_with(privileged=True)),
    ]
    assert shlex.split(denial(fabric, PLAYER, beside=beside).remedy.split("`")[1]) == [
        *("cloudlessctl", "app", "grant", "media", "-n", NAMESPACE, "--node", "nas", "--host-path", "/a b"),
        *("--host-path", "/srv/media:ro", "--device", "/dev/dri", "--host-network", "--cap-add", "NET_ADMIN"),
    ]


@pytest.mark.parametrize(
    ("name", "labels", "is_served"),
    [
        ("web", {APP: "media"}, True),
        ("web", {COMPOSE_PROJECT: "media"}, True),
        ("media", {}, True),
        ("media", {APP: "other", COMPOSE_PROJECT: "media"}, False),
        ("web", {}, False),
    ],
)
def test_a_grant_serves_only_its_app(fabric, name, labels, is_served):
    grant(fabric, MEDIA)
    if is_served:
        run(fabric, PLAYER, name=name, labels=labels)
        assert fabric.places(name) == ["nas"]
    else:
        assert "app grant" in denial(fabric, PLAYER, name=name, labels=labels).remedy


@pytest.mark.parametrize(
    ("right", "expected"),
    [
        (Right("host-path", "/srv/media/films:ro"), True),
        (Right("host-path", "/srv/media"), False),
        (Right("host-path", "/srv/media2:ro"), False),
        (Right("host-path", "/srv:ro"), False),
        (Right("device", "/dev/sda"), False),
        (Right("privileged"), False),
    ],
)
def test_a_grant_allows_nothing_else(right, expected):
    assert allows(MEDIA, right) is expected


@pytest.mark.parametrize("kind", [WorkloadType.SERVICE, WorkloadType.SYSTEM])
def test_workloads_that_use_a_grant_run_only_on_its_node(fabric, kind):
    grant(fabric, MEDIA)
    run(fabric, replace(PLAYER, type=kind, replicas=3 if kind is WorkloadType.SERVICE else 0))
    run(fabric, replace(PLAIN, replicas=3), name="db")
    assert set(fabric.places("web")) == {"nas"}
    assert len(set(fabric.places("db"))) > 1
    grants = {each.workload: each.host_grant for each in assignments_for(fabric.state, "nas")}
    assert (grants["web"], grants.get("db")) == (MEDIA, None)


def test_images_are_pulled_ahead_on_the_granted_node(fabric):
    grant(fabric, MEDIA)
    assert nodes_needing(fabric.state, NAMESPACE, "web", PLAYER, among=fabric.state.nodes) == ["nas"]


def test_a_lent_device_needs_its_owner_and_the_status_has_the_command(fabric):
    grant(fabric, replace(MEDIA, node="lent", host_namespaces=("network",)))
    run(fabric, replace(PLAYER, security_context=SecurityContext(host_network=True)))
    (replica,) = fabric.replicas("web")
    assert replica.placement.summary.split("`")[1] == (
        "sudo cloudless-agent owner set --host-paths /home/me/share,/srv/media:ro --devices /dev/dri "
        "--allow-privileged true"
    )


def test_a_dedicated_device_gives_nothing_without_a_grant():
    fabric = Fabric()  # without policies
    fabric.join("nas", info=node("dedicated"))
    run(fabric, PLAYER)
    assert fabric.places("web") == []
    grant(fabric, MEDIA)
    fabric.settle()
    assert fabric.places("web") == ["nas"]


def test_an_admins_own_denial_stays_even_behind_fifty_findings(fabric):
    paths = [f"/srv/media/{number}:ro" for number in range(60)]
    own = PolicyRule("no-gpu", PolicyEffect.DENY, host_access=HostAccessCondition(devices=("/dev/dri",)))
    fabric.apply(PutPolicy(Metadata("own"), PolicySpec(rules=(own,))))
    grant(fabric, MEDIA)
    error = denial(fabric, spec_with(paths=paths, devices=["/dev/dri"]))
    assert [finding.policy for finding in error.findings] == ["own"]
    assert "app grant" not in error.remedy


def test_a_default_policy_without_its_label_is_the_admins_own(fabric):
    policy = default_policies()[1]
    fabric.apply(PutPolicy(Metadata(policy.metadata.name), policy.spec))
    grant(fabric, MEDIA)
    assert policy.metadata.name in denial(fabric, PLAYER).message


def test_an_unlisted_sysctl_needs_a_grant_even_without_policies():
    fabric, spec = Fabric(), spec_with(sysctls=(Sysctl("net.ipv4.conf.all.rp_filter", "0"),))
    fabric.join("nas", info=node("dedicated"))
    assert "--sysctl net.ipv4.conf.all.rp_filter`" in denial(fabric, spec).remedy
    grant(fabric, NodeGrant("nas", sysctls=("net.ipv4.conf.all.rp_filter",)))
    run(fabric, spec)
    assert fabric.places("web") == ["nas"]


def test_a_revocation_stops_the_users_and_overtakes_writes_in_flight(fabric):
    grant(fabric, MEDIA)
    run(fabric, PLAYER)
    run(fabric, spec_with(devices=["/dev/dri"]), name="gpu")
    grant(fabric, replace(MEDIA, host_paths=()))
    fabric.settle()
    assert (fabric.places("web"), fabric.places("gpu")) == ([], ["nas"])
    assert "--host-path /srv/media:ro" in fabric.replicas("web")[0].placement.summary

    in_flight, before = ask(fabric, spec_with(devices=["/dev/dri"]), name="late"), fabric.state
    revoked = fabric.apply(DeleteHostGrant(NAMESPACE, "media"))
    assert "security.host_grant_revoked" in [event.type for event in revoked.events]
    assert nodes_to_notify(before, fabric.state, revoked.changes) == ("nas",)
    assert refusal(fabric.apply(in_flight))[1] == "DecidedBefore"
    fabric.settle()
    assert fabric.places("gpu") == []

    grant(fabric, MEDIA)
    fabric.settle()
    assert fabric.places("web") == fabric.places("gpu") == ["nas"]


def test_compose_services_get_podmans_capabilities_unless_a_policy_denies_them(fabric):
    def more():
        found = (each for name in fabric.state.nodes for each in assignments_for(fabric.state, name))
        return {each.workload: each.more_capabilities for each in found}

    run(fabric, PLAIN, labels={COMPOSE_SERVICE: "web"})
    run(fabric, PLAIN, name="native", labels={})
    assert more() == {"web": ("SETFCAP", "SETPCAP", "SYS_CHROOT"), "native": ()}
    own = PolicyRule("chroot", PolicyEffect.DENY, capabilities=CapabilityCondition(("SYS_*",)))
    fabric.apply(PutPolicy(Metadata("own"), PolicySpec(rules=(own,))))
    assert more()["web"] == ("SETFCAP", "SETPCAP")


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        (NodeGrant("nas"), "grants 0"),
        (NodeGrant("NAS!", privileged=True), "not the name of a node"),
        (NodeGrant("nas", host_paths=("/srv/../etc",)), "contains .."),
        (NodeGrant("nas", host_paths=("/srv/",)), "normal form"),
        (NodeGrant("nas", devices=("dri",)), "neither an absolute path"),
        (NodeGrant("nas", host_namespaces=("mount",)), "not a namespace"),
        (NodeGrant("nas", capabilities=("ALL",)), "not a capability"),
        (NodeGrant("nas", sysctls=("vm.swappiness",)), "own namespaces"),
    ],
)
def test_invalid_entries(entry, words):
    (violation,) = validate_host_grant(Metadata("media", NAMESPACE), HostGrantSpec((entry,)))
    assert words in violation.message
