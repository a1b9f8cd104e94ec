"""Compose files mean the same here, and what cannot be meant is named."""

from __future__ import annotations

import pytest
import yaml

from cloudless.core import defaults
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.spec import (
    AntiAffinity,
    Egress,
    EnvVar,
    ExecProbe,
    Protocol,
    RestartPolicyKind,
    RolloutStrategy,
    WorkloadType,
)
from cloudless.manifest import Source, parse


def read(document):
    return parse([Source("compose.yaml", yaml.safe_dump(document, sort_keys=False))])


def service(**fields):
    return {"services": {"web": {"image": "web:1", **fields}}}


def spec_of(**fields):
    parsed = read(service(**fields))
    assert [str(problem) for problem in parsed.problems] == []
    return parsed.manifests[0].spec


def test_each_service_is_a_workload_that_others_find_by_its_name():
    document = {
        "version": "3.8",
        "name": "shop",
        "x-common": {"a": 1},
        "services": {
            "web": {
                "image": "web:1",
                "command": 'serve --title "a b"',
                "entrypoint": ["/entry"],
                "environment": ["DB=db", "PRICE=$$5"],
                "ports": ["8080:80", {"target": 53, "published": "5353", "protocol": "udp", "mode": "ingress"}],
                "depends_on": ["db"],
                "labels": {"traefik.enable": "true"},
            },
            "db": {"image": "db:1", "expose": [5432], "volumes": ["/data"], "restart": "unless-stopped"},
            "worker": {"image": "web:1", "depends_on": {"db": {"condition": "service_started"}}},
        },
        "volumes": {"unused": None},
    }
    parsed = read(document)
    assert [str(problem) for problem in parsed.problems] == []
    assert [each.metadata.name for each in parsed.manifests] == ["web", "db", "worker"]
    web, db = parsed.manifests[0], parsed.manifests[1]
    (main,) = web.spec.containers
    assert (main.command, main.args) == (("/entry",), ("serve", "--title", "a b"))
    assert main.env == (EnvVar("DB", "db"), EnvVar("PRICE", "$5"))
    assert web.metadata.annotations == {"traefik.enable": "true"}
    assert db.spec.restart_policy.policy is RestartPolicyKind.ALWAYS
    assert [mount.mount_path for mount in db.spec.containers[0].volume_mounts] == ["/data"]
    assert {each.metadata.name: each.spec for each in parsed.services} == {
        "web": ServiceSpec(
            workload="web",
            ports=(
                ServicePort("tcp-80", 80, "", Protocol.TCP, 8080),
                ServicePort("udp-53", 53, "", Protocol.UDP, 5353),
            ),
        ),
        "db": ServiceSpec(workload="db", ports=(ServicePort("tcp-5432", 5432, "", Protocol.TCP),)),
    }


def test_what_is_said_under_deploy():
    deploy = {
        "replicas": 4,
        "resources": {"limits": {"cpus": "0.5", "memory": "64M", "pids": 50}, "reservations": {"memory": "32mb"}},
        "placement": {
            "constraints": ["node.labels.disk == ssd", "node.platform.arch==aarch64"],
            "max_replicas_per_node": 1,
        },
        "update_config": {"parallelism": 2, "order": "start-first", "failure_action": "rollback", "monitor": "5s"},
        "restart_policy": {"condition": "on-failure", "max_attempts": 3, "delay": "2s"},
    }
    spec = spec_of(deploy=deploy)
    amounts = spec.containers[0].resources
    assert (amounts.limits.cpu_millis, amounts.limits.memory_bytes, amounts.limits.pids) == (500, 64 * 2**20, 50)
    assert amounts.requests.memory_bytes == 32 * 2**20
    assert (spec.replicas, spec.placement.node_selector) == (4, {"disk": "ssd", "arch": "arm64"})
    assert spec.placement.anti_affinity == (AntiAffinity("web", required=True),)
    assert (spec.rollout.max_surge, spec.rollout.max_unavailable, spec.rollout.auto_rollback) == (2, 0, True)
    assert (spec.restart_policy.policy, spec.restart_policy.max_retries) == (RestartPolicyKind.ON_FAILURE, 3)
    assert spec_of(deploy={"mode": "global"}).type is WorkloadType.SYSTEM
    assert spec_of(deploy={"update_config": {"parallelism": 0}}).rollout.strategy is RolloutStrategy.RECREATE


def test_a_health_check_is_asked_for_life_and_for_readiness():
    check = {"test": ["CMD-SHELL", "wget -q localhost"], "interval": "10s", "retries": 5, "start_period": "30s"}
    (main,) = spec_of(healthcheck=check).containers
    assert main.liveness_probe == main.readiness_probe
    assert main.liveness_probe.exec == ExecProbe(("/bin/sh", "-c", "wget -q localhost"))
    assert (main.liveness_probe.period_ms, main.liveness_probe.initial_delay_ms) == (10_000, 30_000)
    assert spec_of(healthcheck={"test": ["CMD", "true"]}).containers[0].liveness_probe.exec == ExecProbe(("true",))
    assert spec_of(healthcheck={"disable": True}).containers[0].liveness_probe is None


def test_rights_and_the_network():
    spec = spec_of(
        user="1000:100", read_only=True, cap_drop=["ALL"], cap_add=["NET_BIND_SERVICE"],
        sysctls=["net.core.somaxconn=9"],
        security_opt=["no-new-privileges:true"], tmpfs="/run", platform="linux/arm64", init=True,
        working_dir="/srv", stop_grace_period="30s", networks={"default": None},
    )  # fmt: skip
    context = spec.security_context
    assert (context.run_as_user, context.run_as_group, context.read_only_root_filesystem) == (1000, 100, True)
    assert context.sysctls[0].value == "9"
    assert spec_of(network_mode="host").security_context.host_network
    assert context.capabilities.add == ("NET_BIND_SERVICE",)
    assert spec.placement.node_selector == {"os": "linux", "arch": "arm64"}
    assert spec.termination.grace_period_ms == 30_000


@pytest.mark.parametrize(
    ("fields", "wanted"),
    [
        ({"build": "."}, "services.web.build: this is not supported; build the image, then push it"),
        ({"image": "web:${TAG:-1}"}, "'{TAG:-1}' is a shell variable; resolve it with `docker compose config`"),
        ({"environment": ["HOME"]}, "'HOME' is a shell variable"),
        ({"environment": {"HOME": None}}, "services.web.environment.HOME: this is a shell variable"),
        ({"volumes": ["data:/var/lib"]}, "services.web.volumes[0]: 'data' is a named volume or a host path"),
        ({"volumes": [{"type": "bind", "source": "./a", "target": "/a"}]}, "keep persistent data outside the fabric"),
        ({"ports": ["127.0.0.1:8080:80"]}, "services.web.ports[0]: a published port listens on all addresses"),
        ({"ports": ["3000-3005"]}, "this is not PORT or PUBLISHED:PORT"),
        ({"user": "nobody"}, "'nobody' is a name that only the image can resolve; use the numeric id"),
        ({"networks": ["front", "back"]}, "isolating services with several networks is not supported"),
        ({"healthcheck": {"start_interval": "1s"}}, "services.web.healthcheck.start_interval"),
        ({"deploy": {"mode": "replicated-job"}}, "services.web.deploy.mode"),
        ({"deploy": {"placement": {"constraints": ["node.role == manager"]}}}, "manager' is not supported"),
        ({"deploy": {"resources": {"limits": {"memory": "much"}}}}, "'much' is not a size"),
        ({"depends_on": {"web": {"condition": "service_healthy"}}}, "a dependency is not ready"),
        ({"depends_on": ["web"]}, "web depends on web, which declares no port; write its port"),
        ({"command": "echo 'a"}, "this cannot be split into words"),
        ({"restart": "sometimes"}, "'sometimes' is not one of always, unless-stopped, on-failure, no"),
        ({"container_name": "web"}, "the fabric names replicas"),
        ({"colour": "red"}, "services.web.colour: this is not supported; leave it out"),
    ],
)  # fmt: skip
def test_what_cannot_be_carried_over_is_named(fields, wanted):
    found = [f"{problem.path}: {problem.message}; {problem.remedy}" for problem in read(service(**fields)).problems]
    assert any(wanted in problem for problem in found), found


def with_networks(described, **fields):
    return {**service(**fields), "networks": described}


def test_an_internal_network_leads_nowhere():
    document = with_networks({"back": {"internal": True, "name": "shop_back"}}, networks=["back"], expose=[80])
    parsed = read(document)
    assert [str(problem) for problem in parsed.problems] == []
    assert parsed.manifests[0].spec.egress == Egress()
    assert read(with_networks({"default": {"internal": True}})).manifests[0].spec.egress == Egress()
    open_one = {"driver": "bridge", "attachable": True, "ipam": {}, "labels": {"a": "b"}, "internal": False}
    open_one["driver_opts"] = {"encrypted": "true"}
    parsed = read(with_networks({"default": open_one}))
    assert (parsed.problems, parsed.manifests[0].spec.egress) == ((), None)
    parsed = read(with_networks({"default": {"internal": True}}, network_mode="host"))
    assert (parsed.problems, parsed.manifests[0].spec.egress) == ((), None), "it is on the host's network, not on this"


@pytest.mark.parametrize(
    ("options", "wanted"),
    [
        ({"driver": "macvlan"}, "networks.default.driver: this is not supported"),
        ({"driver_opts": {"parent": "eth0"}}, "networks.default.driver_opts.parent: this is not supported"),
        ({"ipam": {"config": [{"subnet": "10.1.0.0/16"}]}}, "networks.default.ipam: this is not supported"),
        (
            {"external": True},
            "networks.default.external: this is not supported; leave it out: workloads in one",
        ),
        ({"internal": True}, "services.web.ports: the network is internal, but a published port exposes it"),
        ({"internal": "perhaps"}, "networks.default.internal: this is not supported"),
    ],
)
def test_what_a_network_cannot_be_is_named(options, wanted):
    parsed = read(with_networks({"default": options}, ports=["8080:80"]))
    found = [f"{problem.path}: {problem.message}; {problem.remedy}" for problem in parsed.problems]
    assert any(wanted in problem for problem in found), found


def test_an_order_of_updates_holds_without_their_number():
    rollout = spec_of(deploy={"update_config": {"order": "stop-first"}}).rollout
    assert (rollout.max_surge, rollout.max_unavailable) == (0, 1), "never two at once"
    rollout = spec_of(deploy={"update_config": {"order": "start-first"}}).rollout
    assert (rollout.max_surge, rollout.max_unavailable) == (1, 0)


def test_a_health_check_has_dockers_defaults():
    probe = spec_of(healthcheck={"test": ["CMD", "true"]}).containers[0].liveness_probe
    assert (probe.period_ms, probe.timeout_ms) == (30_000, 30_000)
    assert defaults.PROBE.failure_threshold == 3, "which Docker calls retries"


def test_each_published_port_of_one_target_is_open():
    parsed = read(service(ports=["80:8080", "443:8080", {"target": 8080, "published": "80"}]))
    assert parsed.problems == ()
    assert parsed.services[0].spec.ports == (
        ServicePort("tcp-8080", 8080, "", Protocol.TCP, 80),
        ServicePort("tcp-443", 443, "8080", Protocol.TCP, 443),
    )
    parsed = read(service(ports=["8080:80", "80:80"]))
    assert parsed.problems == ()
    assert [(port.port, port.node_port) for port in parsed.services[0].spec.ports] == [(80, 80), (8080, 8080)]
    parsed = read(service(ports=["80:8080", "443:8080"], expose=[443]))
    (problem,) = parsed.problems
    assert problem.path == "services.web.ports"
    assert problem.message == "443 is already a port of the service and cannot also forward to 8080"


def test_whose_a_workload_is_stands_in_its_labels():
    parsed = read({"name": "shop", **service(ports=["80"])})
    wanted = {"com.docker.compose.project": "shop", "com.docker.compose.service": "web"}
    assert [parsed.manifests[0].metadata.labels, parsed.services[0].metadata.labels] == [wanted, wanted]
    assert read(service()).manifests[0].metadata.labels == {"com.docker.compose.service": "web"}


def test_an_empty_entrypoint_takes_the_images_away():
    (main,) = spec_of(entrypoint=[], command=["serve", "-v"]).containers
    assert (main.command, main.args) == (("serve", "-v"), ())
    (main,) = spec_of(entrypoint="", command="serve").containers
    assert (main.command, main.args) == (("serve",), ())
    (main,) = spec_of(entrypoint=None, command=None).containers
    assert (main.command, main.args) == ((), ())
    (main,) = spec_of(entrypoint=["serve"], command=[]).containers
    assert (main.command, main.args) == (("serve",), ())


def test_a_folder_in_memory_keeps_its_limits():
    long_one = {"type": "tmpfs", "target": "/cache", "tmpfs": {"size": 8 * 2**20, "mode": 0o1777}}
    spec = spec_of(tmpfs=["/run:size=64m,nosuid,nodev,mode=1777", "/tmp:ro"], volumes=[long_one])
    assert [volume.ephemeral.size_limit_bytes for volume in spec.volumes] == [8 * 2**20, 64 * 2**20, 0]
    mounts = spec.containers[0].volume_mounts
    assert [(mount.mount_path, mount.read_only) for mount in mounts] == [
        ("/cache", False), ("/run", False), ("/tmp", True),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("fields", "wanted"),
    [
        ({"tmpfs": "/run:noexec"}, "services.web.tmpfs: 'noexec' is not supported; leave it out"),
        ({"tmpfs": "/run:size=half"}, "services.web.tmpfs: 'half' is not a size; write a size such as 512M"),
        (
            {"entrypoint": []},
            "services.web.entrypoint: it clears the image's entrypoint, and there is no command to run",
        ),
        (
            {"command": []},
            "services.web.command: the image's command cannot be cleared without setting an entrypoint; "
            "set the entrypoint",
        ),
        (
            {"deploy": {"placement": {"constraints": ["node.labels.a == 1", "node.labels.a == 2"]}}},
            "services.web.deploy.placement.constraints[1]: a must be both 1 and 2, so no node matches; "
            "remove one of the two",
        ),
        (
            {"deploy": {"placement": {"constraints": ["node.platform.arch==x86_64"]}}, "platform": "linux/arm64"},
            "services.web.platform: arch must be both amd64 and arm64",
        ),
        ({"volumes": [{"type": "tmpfs", "target": "/a", "tmpfs": {"size": "x"}}]}, "volumes[0].tmpfs.size: 'x' is not"),
    ],
)
def test_what_would_be_lost_is_named(fields, wanted):
    found = [f"{problem.path}: {problem.message}; {problem.remedy}" for problem in read(service(**fields)).problems]
    assert any(wanted in problem for problem in found), found


@pytest.mark.parametrize(
    "document",
    [
        {"services": {"": {"image": "a", "deploy": {"placement": {"max_replicas_per_node": 1}}}}},
        service(tmpfs=f"/a:size={'9' * 400}"),
        service(mem_limit="9" * 400),
    ],
)
def test_what_makes_no_sense_is_a_problem_too(document):
    assert read(document).problems
