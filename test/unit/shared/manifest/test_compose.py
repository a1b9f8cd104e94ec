"""Compose services mean the same here, and what cannot be honoured is named."""

from __future__ import annotations

import json

import pytest
import yaml

from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.spec import (
    AntiAffinity,
    Dependency,
    DependencyCondition,
    Device,
    Egress,
    EnvVar,
    HealthCheck,
    HostAlias,
    Protocol,
    ResourceAmounts,
    Resources,
    RestartPolicyKind,
    RolloutStrategy,
    Substitution,
    Ulimit,
    WorkloadType,
)
from cloudless.core.syntax.label_matching import selects
from cloudless.manifest import Source, parse
from cloudless.manifest.foreign import compose
from cloudless.manifest.foreign.compose import deploying
from cloudless.manifest.foreign.compose import networks as compose_networks
from cloudless.manifest.foreign.compose import ports as compose_ports
from cloudless.manifest.foreign.compose.storage import volumes as compose_volumes
from cloudless.manifest.foreign.reading import Reader, Translation, Writer
from cloudless.yamlfile.loader import load


def read(document):
    return parse([Source("compose.yaml", yaml.safe_dump(document, sort_keys=False))])


def accepted(document):
    parsed = read(document)
    assert [str(problem) for problem in parsed.problems] == []
    return parsed


def service(**fields):
    return {"services": {"web": {"image": "web:1", **fields}}}


def several(top=None, **services):
    return {"services": {name: {"image": "web:1", **fields} for name, fields in services.items()}, **(top or {})}


def spec_of(**fields):
    return accepted(service(**fields)).manifests[0].spec


def named(documents):
    return {each.metadata.name: each.spec for each in documents}


def texts(problems):
    return "\n".join(f"{each.path}: {each.message}; {each.remedy}" for each in problems)


def test_each_service_is_a_workload_that_others_find_by_all_its_names():
    parsed = accepted(
        several(
            web={"links": ["Shop_DB:store"], "ports": ["8080:80"], "environment": ["PRICE=$$5 $(date)"]},
            Shop_DB={"container_name": "pg", "hostname": "db.shop", "networks": {"default": {"aliases": ["sql"]}}},
        )
    )
    open_to_all = {"all_ports": True, "publish_not_ready": True}
    assert named(parsed.services) == {
        "web": ServiceSpec(workload="web", ports=(ServicePort("tcp-80", 80, "", Protocol.TCP, 8080),), **open_to_all),
        "shop-db": ServiceSpec(workload="shop-db", aliases=("shop_db", "pg", "sql", "db.shop", "store"), **open_to_all),
    }
    web, db = (each.spec for each in parsed.manifests)
    assert (db.hostname, db.host_aliases) == ("db.shop", (HostAlias("self", ("Shop_DB", "pg", "sql")),))
    assert web.depends_on == (Dependency("shop-db", DependencyCondition.STARTED),)
    assert (web.containers[0].env, web.containers[0].substitution) == (
        (EnvVar("PRICE", "$5 $(date)"),),
        Substitution.NONE,
    )


def test_names_that_differ_only_in_punctuation_stay_apart():
    names = [each.metadata.name for each in accepted(several(a_b={}, **{"a-b": {}, "_": {}, "x" * 70: {}})).manifests]
    assert names[1] == "a-b"
    assert len(set(names)) == 4


def test_an_alias_that_would_resolve_to_the_wrong_service_is_refused():
    links = several(one={}, two={}, a={"links": ["one:db"]}, b={"links": ["two:db"]})
    assert "services.b.links[0]: 'db' is also a name of one" in texts(read(links).problems)
    for networks, count in ((("x", "y"), 1), (("x", "x"), 0)):
        both = {f"s{n}": {"networks": {each: {"aliases": ["db"]}}} for n, each in enumerate(networks)}
        assert len(read(several({"networks": {"x": {}, "y": {}}}, **both)).problems) == count


def test_the_users_own_service_replaces_one_without_ports():
    own = "{apiVersion: cloudless.dev/v1, kind: Service, metadata: {name: web}, spec: {workload: web, headless: true}}"
    parsed = parse([Source("compose.yaml", yaml.safe_dump(service())), Source("service.yaml", own)])
    assert (parsed.problems, [each.spec.headless for each in parsed.services]) == ((), [True])


def test_omitted_fields_have_dockers_defaults():
    spec = spec_of()
    (main,) = spec.containers
    assert (spec.restart_policy.policy, spec.restart_policy.keep_finished) == (RestartPolicyKind.NEVER, True)
    assert main.resources == Resources(ResourceAmounts(10, 32 * 2**20), unlimited=True)
    assert (main.health_check, main.liveness_probe, main.readiness_probe) == (HealthCheck(), None, None)
    assert spec.rollout.strategy is RolloutStrategy.RECREATE
    assert spec.dns.nameservers == ("127.0.0.11",)
    assert spec_of(scale=3).rollout.max_unavailable == 1


def test_a_limit_reserves_nothing():
    resources = spec_of(cpus=2, mem_limit="1.5gb", pids_limit=-1).containers[0].resources
    assert resources == Resources(ResourceAmounts(10, 32 * 2**20), ResourceAmounts(2000, 3 * 2**29), unlimited=True)
    assert spec_of(mem_limit="8m").containers[0].resources.requests.memory_bytes == 8 * 2**20
    assert spec_of(cpu_quota=25_000, cpu_period=50_000).containers[0].resources.limits.cpu_millis == 500


@pytest.mark.parametrize("over", ["node.id", "node.hostname"])
def test_a_spread_over_nodes(over):
    spec = spec_of(deploy={"placement": {"preferences": [{"spread": over}]}})
    assert spec.placement.spread[0].topology_key == "node"


def test_deploy():
    deploy = {
        "replicas": "4",
        "resources": {"limits": {"cpus": "0.5", "memory": "64M", "pids": 50}, "reservations": {"memory": "48mb"}},
        "placement": {
            "constraints": ["node.labels.disk == ssd", "node.platform.arch==aarch64", "node.hostname != pi"],
            "preferences": [{"spread": "node.labels.rack"}],
            "max_replicas_per_node": 1,
        },
        "update_config": {"parallelism": 2, "order": "start-first", "failure_action": "rollback", "monitor": "5s"},
        "restart_policy": {"condition": "on-failure", "max_attempts": 3, "delay": "2s"},
    }
    spec = spec_of(deploy=deploy, restart="always")
    amounts, placement = spec.containers[0].resources, spec.placement
    assert (amounts.limits.cpu_millis, amounts.limits.memory_bytes, amounts.limits.pids) == (500, 64 * 2**20, 50)
    assert amounts.requests.memory_bytes == 48 * 2**20
    assert (spec.replicas, placement.node_selector) == (4, {"disk": "ssd", "arch": "arm64"})
    assert (placement.anti_affinity, placement.spread[0].topology_key) == (
        (AntiAffinity("web", required=True),),
        "rack",
    )
    (excluded,) = placement.node_affinity[0].match_expressions
    assert (excluded.key, excluded.operator, excluded.values) == ("node", "NotIn", ("pi",))
    assert (spec.rollout.max_surge, spec.rollout.min_ready_ms, spec.rollout.auto_rollback) == (2, 5000, True)
    assert (spec.restart_policy.policy, spec.restart_policy.max_retries) == (RestartPolicyKind.ON_FAILURE, 3)
    assert spec_of(deploy={"mode": "global"}).type is WorkloadType.SYSTEM
    assert accepted(service(deploy={"endpoint_mode": "dnsrr"})).services[0].spec.headless


def test_a_health_check():
    check = {"test": "wget -q localhost", "interval": "1m30s", "retries": "5", "start_period": "0.5s", "timeout": "0s"}
    wanted = HealthCheck(("/bin/sh", "-c", "wget -q localhost"), interval_ms=90_000, start_period_ms=500, retries=5)
    assert spec_of(healthcheck=check).containers[0].health_check == wanted
    assert spec_of(healthcheck={"disable": True}).containers[0].health_check is None
    assert spec_of(healthcheck={"test": ["NONE"]}).containers[0].health_check is None


@pytest.mark.parametrize(
    ("stated", "device"),
    [
        ({"count": 2}, Device(cdi="nvidia.com/gpu", count=2)),
        (
            {"count": 1, "x-cloudless": {"shared": True, "minMemory": "1Gi"}},
            Device(cdi="nvidia.com/gpu", count=1, shared=True, min_memory_bytes=2**30),
        ),
        ({"count": "all"}, Device(cdi="nvidia.com/gpu=all")),
        ({"device_ids": ["1"]}, Device(cdi="nvidia.com/gpu=1")),
    ],
)
def test_reserved_gpus_are_all_that_the_nvidia_runtime_gets(stated, device):
    deploy = {"resources": {"reservations": {"devices": [{"capabilities": ["gpu"], **stated}]}}}
    assert spec_of(runtime="nvidia", deploy=deploy).containers[0].devices == (device,)


def test_privileges_and_the_process():
    spec = spec_of(
        user="www:100", read_only="yes", cap_drop=["all"], cap_add=["cap_net_raw"], group_add=["dialout", 44],
        sysctls=["net.core.somaxconn=9"], security_opt=["no-new-privileges=true", "seccomp:unconfined"],
        platform="linux/arm64/v8", stop_grace_period="30s", stop_signal="3", ulimits={"memlock": -1}, tty=True,
        devices=["/dev/ttyUSB0:/dev/zigbee:rw", "vendor.com/fpga=0"], gpus=[{"count": 1}],
        extra_hosts=["nas:192.0.2.1", "six=[2001:db8::1]", "up:host-gateway"], dns="192.0.2.53",
        post_start=[{"command": "warm up", "environment": ["A=1"]}], pre_start=[{"command": ["migrate"], "user": "0"}],
    )  # fmt: skip
    context, (main,), (init,) = spec.security_context, spec.containers, spec.init_containers
    assert (context.user, context.run_as_group, context.read_only_root_filesystem) == ("www", 100, True)
    assert (context.capabilities.add, context.capabilities.drop) == (("NET_RAW",), ("ALL",))
    assert (context.supplemental_groups, context.seccomp_profile.type) == (("dialout", "44"), "Unconfined")
    assert spec.placement.node_selector == {"os": "linux", "arch": "arm64"}
    assert (spec.termination.grace_period_ms, main.stop_signal, main.tty) == (30_000, "SIGQUIT", True)
    assert main.ulimits == (Ulimit("memlock", -1, -1),)
    serial = Device("/dev/ttyUSB0", "/dev/zigbee", "rw")
    assert main.devices == (serial, Device(cdi="vendor.com/fpga=0"), Device(cdi="nvidia.com/gpu", count=1))
    assert [alias.ip for alias in spec.host_aliases] == ["self", "192.0.2.1", "2001:db8::1", "host-gateway"]
    assert spec.dns.nameservers == ("127.0.0.11", "192.0.2.53")
    assert main.post_start[0].exec.command == ("env", "A=1", "warm", "up")
    assert (init.image, init.args, init.security_context.run_as_user) == ("web:1", ("migrate",), 0)


def test_any_label_is_kept():
    (workload,) = accepted({"name": "Shop", **service(labels=["a.b=1", "routers[0].main=x"])}).manifests
    assert workload.metadata.labels == {"com.docker.compose.project": "shop", "com.docker.compose.service": "web"}
    assert workload.metadata.annotations["a.b"] == "1"
    assert json.loads(workload.metadata.annotations["com.docker.compose.labels"]) == {"routers[0].main": "x"}


def test_conditions_of_the_start_order():
    needs = {
        "db": {"condition": "service_healthy"},
        "init": {"condition": "service_completed_successfully", "required": False},
        "off": {"condition": "service_started", "required": False},
        "idle": {"condition": "service_started"},
    }
    parsed = accepted(several(web={"depends_on": needs}, db={}, init={}, off={"profiles": ["x"]}, idle={"scale": 0}))
    assert parsed.manifests[0].spec.depends_on == (
        Dependency("db", DependencyCondition.READY),
        Dependency("init", DependencyCondition.COMPLETED, optional=True),
    )


def test_a_second_published_port_does_not_change_what_other_services_reach():
    ports = accepted(service(ports=["80:8080", "443:8080", "80:8080", "9000"])).services[0].spec.ports
    assert [(each.port, each.node_port, each.auto_node_port, each.node_only) for each in ports] == [
        (8080, 80, False, False), (9000, 0, True, False), (8080, 443, False, True),
    ]  # fmt: skip


def reaches(parsed, client, server):
    labels = {each.metadata.name: each.spec.replica_labels or each.metadata.labels for each in parsed.manifests}
    policies = [each.spec for each in parsed.others if each.kind.name == "NetworkPolicy"]
    rules = [each.ingress.allow for each in policies if selects(each.selector, labels[server])]
    peers = [peer.replicas for allowed in rules for rule in allowed for peer in rule.peers if peer.replicas]
    return not rules or any(selects(peer, labels.get(client, {})) for peer in peers)


def test_services_that_share_no_network_cannot_reach_each_other():
    networks = {"name": "shop", "networks": {"front": {"external": True}, "back": {"internal": True}}}
    members = {"proxy": {"networks": ["front"], "ports": ["80:80"]}, "app": {"networks": ["front", "back"]}}
    parsed = accepted(
        several(networks, **members, db={"networks": ["back"], "ports": [5432]}, off={"network_mode": "none"})
    )
    names = ("proxy", "app", "db", "off")
    assert {server: [each for each in (*names, "other") if reaches(parsed, each, server)] for server in names} == {
        "proxy": ["proxy", "app", "other"], "app": ["proxy", "app", "db", "other"], "db": ["app", "db"], "off": [],
    }  # fmt: skip
    assert [each.spec.egress for each in parsed.manifests] == [None, None, Egress(), Egress()]
    assert not any(port.auto_node_port for port in named(parsed.services)["db"].ports)
    assert "services.db.ports: ignored: as in Docker, a service with only internal" in texts(parsed.warnings)
    assert not any(each.kind.name == "NetworkPolicy" for each in accepted(several(networks, **members)).others)


@pytest.mark.parametrize("mode", ["service:vpn", "container:tunnel"])
def test_a_service_on_anothers_network_joins_its_replica(mode):
    vpn = {"container_name": "tunnel", "cap_add": ["NET_ADMIN"], "ports": ["8080:8080"]}
    parsed = accepted(
        several(app={"network_mode": mode, "user": "1000", "tmpfs": "/t"}, vpn=vpn, ui={"links": ["app"]})
    )
    workloads = named(parsed.manifests)
    host, guest = workloads["vpn"].containers
    assert (host.security_context.capabilities.add, host.security_context.run_as_user) == (("NET_ADMIN",), None)
    assert (guest.security_context.capabilities, guest.security_context.run_as_user) == (None, 1000)
    assert (named(parsed.services)["app"].workload, workloads["ui"].depends_on[0].workload) == ("vpn", "vpn")


def test_named_volumes():
    volumes = {
        "db_data": None,
        "big": {"x-cloudless": {"size": "10Gi"}},
        "sized": {"name": "common", "driver_opts": {"o": "size=1g"}},
        "there": {"external": True},
        "unused": {"driver": "nfs"},
    }
    mounts = ["db_data:/a", "db_data:/b:ro", "big:/c", "sized:/d", "there:/e"]
    parsed = accepted({"name": "shop", "volumes": volumes, **service(volumes=mounts)})
    sizes = {each.metadata.name: each.spec.size_bytes for each in parsed.others if each.kind.name == "Volume"}
    assert sizes == {"shop-db-data": 0, "shop-big": 10 * 2**30, "common": 2**30}
    assert [each.persistent.name for each in parsed.manifests[0].spec.volumes] == [*sizes, "there"]


def test_a_volume_asks_for_a_standby():
    volumes = {"db": {"x-cloudless": {"standby": {}, "failover": {"after": "10m"}}}}
    parsed = accepted({"name": "shop", "volumes": volumes, **service(volumes=["db:/a"])})
    (spec,) = (each.spec for each in parsed.others if each.kind.name == "Volume")
    assert (spec.standby.interval_ms, spec.failover.after_ms) == (0, 600_000)


def test_an_anonymous_volume_keeps_its_name_and_can_be_borrowed():
    parsed = accepted(several(db={"volumes": ["/data"], "tmpfs": "/run"}, backup={"volumes_from": ["db:ro"]}))
    db, backup = (each.spec for each in parsed.manifests)
    assert db.ordinals.parallel
    assert db.volumes[0].name == "data-570455", "existing volumes are found by this name"
    assert [each.persistent.name for each in backup.volumes] == [f"{db.volumes[0].name}-db-0"]
    assert backup.containers[0].volume_mounts[0].read_only


def test_a_tmpfs_is_in_memory():
    long_one = {"type": "tmpfs", "target": "/cache", "tmpfs": {"size": 8 * 2**20, "mode": 0o770}}
    spec = spec_of(tmpfs=["/run:size=64m,nosuid,mode=755", "/dev/shm:size=1g"], volumes=[long_one])
    found = [(each.ephemeral.memory, each.ephemeral.size_limit_bytes, each.ephemeral.mode) for each in spec.volumes]
    assert (found, spec.shm_size_bytes) == ([(True, 8 * 2**20, 0o770), (True, 64 * 2**20, 0o755)], 2**30)


@pytest.mark.parametrize(
    ("fields", "wanted"),
    [
        ({"volumes": ["/srv/media:/media"]}, "services.web.volumes[0]: /srv/media is a path on the node"),
        ({"logging": {"driver": "syslog"}}, "services.web.logging: ignored: the node keeps and rotates the logs"),
        ({"command": "a && b"}, "services.web.command: no shell runs this, so as in Compose the command ends"),
        ({"networks": {"default": {"ipv4_address": "10.5.0.2"}}}, "ipv4_address: the address leads to the service"),
        ({"network_mode": "host", "ports": ["80:80"]}, "services.web.ports: ignored: on the host's network"),
        ({"build": "."}, "services.web.build: ignored: nothing is built here"),
    ],
)
def test_a_harmless_difference_is_a_warning(fields, wanted):
    assert wanted in texts(accepted(service(**fields)).warnings)


@pytest.mark.parametrize(
    ("fields", "wanted"),
    [
        ({"image": None}, "services.web: the service has no image and no build"),
        ({"deploy": {"placement": {"constraints": ["node.role == manager"]}}}, "not supported: nodes have no roles"),
        ({"volumes": ["/mnt:/mnt:rslave"]}, "services.web.volumes[0]: propagation is not supported"),
        ({"image": "web:${TAG}"}, "services.web.image: the variable TAG has no value: no environment is read here"),
        ({"env_file": "/etc/passwd"}, "services.web.env_file: this needs a local file, and no files are read here"),
        ({"volumes": ["./a:/a"]}, "services.web.volumes[0]: this needs a local file"),
        ({"extends": {"file": "base.yaml", "service": "a"}}, "services.web.extends: this needs a local file"),
        ({"volumes": ["data:/var/lib"]}, "services.web.volumes[0]: 'data' is not defined"),
        ({"volumes": ["/var/run/docker.sock:/s"]}, "services.web.volumes[0]: nodes do not run Docker"),
        ({"volumes": ["/a", "/b:relative"]}, "services.web.volumes[1]: 'relative' is not absolute"),
        ({"ports": ["80", "70000:80"]}, "services.web.ports[1]: this is not [ADDRESS:][PUBLISHED:]PORT"),
        ({"ports": ["1-65535"]}, "services.web.ports[0]: the service publishes more than"),
        ({"ports": ["80:80", "80:81"]}, "services.web.ports[1]: "),
        ({"networks": ["front"]}, "services.web.networks[0]: 'front' is not defined"),
        ({"networks": {"default": {"ipv6_address": "fd00::2"}}, "command": "dig @fd00::2"}, "rely on this one"),
        ({"deploy": {"resources": {"limits": {"memory": "much"}}}}, "limits.memory: 'much' is not a size"),
        ({"mem_limit": "8m", "mem_reservation": "9m"}, "services.web.mem_reservation: the request 9Mi is above"),
        ({"depends_on": ["web"]}, "services.web.depends_on[0]: the services wait for each other: web -> web"),
        ({"depends_on": ["db"]}, "services.web.depends_on[0]: there is no service 'db'"),
        ({"command": "echo 'a"}, "services.web.command: this cannot be split into words"),
        ({"entrypoint": []}, "services.web.entrypoint: it clears the image's entrypoint"),
        ({"restart": "sometimes"}, "'sometimes' is not one of always, unless-stopped, on-failure, no"),
        ({"cap_add": ["CHOWN", "FLY"]}, "services.web.cap_add[1]: 'FLY' is not a capability"),
        ({"working_dir": "srv"}, "services.web.working_dir: 'srv' is not absolute"),
        ({"pid": "service:db"}, "services.web.pid: this value is not supported: only host"),
        ({"post_start": [{"command": "id", "user": "root"}]}, "post_start[0].user: a hook runs with the service's"),
        ({"enviroment": ["A=1"]}, "services.web.enviroment: unknown field 'enviroment'; did you mean 'environment'?"),
        ({"mem_limit": "9" * 400}, "services.web.mem_limit: "),
        (
            {"deploy": {"placement": {"constraints": ["node.labels.a == 1", "node.labels.a == 2"]}}},
            "services.web.deploy.placement.constraints[1]: a must be both 1 and 2, so no node matches",
        ),
    ],
)
def test_unsupported_fields_are_refused_under_their_compose_names(fields, wanted):
    found = texts(read(service(**fields)).problems)
    assert wanted in found
    assert "spec." not in found


@pytest.mark.parametrize(
    ("top", "wanted"),
    [
        ({"networks": {"default": {"driver": "macvlan"}}}, "networks.default.driver: the driver 'macvlan' is not"),
        ({"volumes": {"a_b": {"driver_opts": {"type": "ceph"}}, "a-b": {}}}, "volumes.a_b.driver_opts: not supported"),
        ({"volumes": {"a_b": {}, "a-b": {}}}, "volumes.a-b: it would be the Volume a-b, as 'a_b' is"),
    ],
)
def test_a_definition_that_would_change_the_data_or_the_network_is_refused(top, wanted):
    assert wanted in texts(read({**service(volumes=["a_b:/a", "a-b:/b"]), **top}).problems)


def test_the_released_functions_work_without_a_project():
    text = "services: {web: {image: a, ports: ['81:80'], links: [db], volumes: [/data], scale: 2}, db: {image: b}}"
    (root,), _ = load(text, "compose.yaml")
    translation = Translation("compose.yaml")
    assert len(compose.translate(translation, root)) == 4
    source, target, container = (
        Reader(translation, root, "").inner("services").inner("web"),
        Writer((1, 1)),
        Writer((1, 1)),
    )
    ports = compose_ports.ports_of(source)
    assert ports.opened == {("80", "TCP"): ["81"]}
    assert len(compose_ports.service_of(source, "web", ports, (1, 1))) == 1
    assert [name for name, _ in compose_ports.dependencies(source)] == ["db"]
    compose_networks.connected(source, target, compose_networks.networks_of(source.inner("none")), ports)
    compose_volumes.mounted(source, target, container)
    deploying.deployed(source, target, container)
    assert (source.names(), translation.problems) == (["image"], [])


def test_a_static_address_changes_no_spec():
    plain, static = (spec_of(networks={"default": terms}) for terms in ({}, {"ipv4_address": "10.5.0.2"}))
    assert plain == static


@pytest.mark.parametrize(
    ("own", "other", "problem", "warning"),
    [
        ({}, {"command": "dig @10.5.0.2"}, "", "is not the source of connections"),
        ({"command": "serve --bind 10.5.0.2:53"}, {}, "", "own settings name this address"),
        ({}, {"command": "dig @10.5.0.2", "network_mode": "host"}, "on the host's network uses this address", ""),
        ({}, {"networks": {"default": {"ipv4_address": "10.5.0.2"}}}, "", "ignored: dns has this address"),
        ({}, {"networks": {"default": {"ipv4_address": "127.0.0.2"}}}, "", "ignored: only a unicast IPv4 address"),
    ],
)
def test_the_limits_of_a_static_address_are_named(own, other, problem, warning):
    dns = {"image": "a", "networks": {"default": {"ipv4_address": "10.5.0.2"}}, **own}
    parsed = read({"services": {"dns": dns, "web": {"image": "a", **other}}})
    assert bool(parsed.problems) == bool(problem)
    assert problem in texts(parsed.problems)
    assert warning in texts(parsed.warnings)


def test_a_tmpfs_volume_that_two_services_would_share_is_refused():
    user, memory = {"image": "a", "volumes": ["v:/v"]}, {"v": {"driver_opts": {"type": "tmpfs", "device": "tmpfs"}}}
    accepted({"services": {"a": user}, "volumes": memory})
    for services in ({"a": user, "b": dict(user)}, {"a": user | {"scale": 2}}):
        assert "a tmpfs belongs to one container" in texts(read({"services": services, "volumes": memory}).problems)
