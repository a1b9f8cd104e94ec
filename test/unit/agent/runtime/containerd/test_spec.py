"""The spec sent to containerd: capabilities, seccomp, users, resources, commands, ids and labels. Needs no
containerd."""

import dataclasses
import json
import re
from pathlib import Path

import pytest

from cloudless.agent.runtime import ids
from cloudless.agent.runtime.containerd import host, labels, plans, stats, tasks
from cloudless.agent.runtime.containerd.api import cgroup1_metrics_pb2, cgroup2_metrics_pb2, types_pb2
from cloudless.agent.runtime.containerd.image_store import images
from cloudless.agent.runtime.containerd.oci import (
    cgroups,
    classes,
    idmap,
    profiles,
    seccomp,
    security,
    selinux,
    spec,
    users,
)
from cloudless.agent.runtime.containerd.tasks import start_failure
from cloudless.agent.runtime_api import ContainerState, Sandbox
from cloudless.core.model import PortBinding
from cloudless.core.rules import security as security_rules
from cloudless.core.rules.egress import PORTS_MAX, RULES_MAX
from cloudless.core.spec import (
    Capabilities,
    Container,
    Egress,
    EgressRule,
    EnvVar,
    Protocol,
    ResourceAmounts,
    Resources,
    SecurityContext,
    SecurityProfile,
    SELinuxOptions,
    Sysctl,
    VolumeMount,
    WorkloadSpec,
)
from cloudless.errors import FailedPrecondition, Internal, InvalidArgument

PROFILES = profiles.shipped()
HOST = spec.Host(
    architecture="amd64",
    capabilities=tuple(c for c in security.ALL_CAPABILITIES if c != "CAP_SYS_RESOURCE"),
    seccomp_profiles=PROFILES,
    kernel=(6, 1),
    cgroup_prefix="cloudless/a",
)
PASSWD = "root:x:0:0:root:/root:/bin/sh\nweb:x:101:102:web:/srv:/bin/false\nbad line\n"
GROUP = "root:x:0:\nweb:x:102:\nstaff:x:50:web,other\nwheel:x:10:root\n"


OWN_USERS = idmap.UserNamespace(Path("/replicas/web-1/users"), 2**30, Path("/replicas/web-1/layers"))


def build(container=None, *, workload=None, image=None, user=None, on=HOST, network=True, own_users=None):
    container = container or Container(name="main", command=("/bin/true",))
    sandbox = Sandbox("web-1", "default", "web", 1, WorkloadSpec(containers=(container,), security_context=workload))
    return spec.build(
        sandbox,
        container,
        image_config=image or {},
        user=user or users.User(0, 0),
        container_id="web-1.main",
        host=on,
        provided=spec.SandboxResources("/netns/web-1" if network else None, "web-1", users=own_users),
    )


def calls(document):
    """The names of the system calls that are allowed unconditionally."""
    return {
        name
        for rule in document["linux"]["seccomp"]["syscalls"]
        if rule["action"] == "SCMP_ACT_ALLOW" and "args" not in rule
        for name in rule["names"]
    }


def with_context(**fields):
    return Container(name="main", command=("/bin/true",), security_context=SecurityContext(**fields))


# --- security ---


def test_defaults_are_few_capabilities_with_no_new_privileges_and_a_filter():
    document = build()
    assert document["process"]["noNewPrivileges"] is True
    assert document["process"]["capabilities"]["bounding"] == list(security.DEFAULT_CAPABILITIES)
    assert "seccomp" in document["linux"]
    assert "/proc/kcore" in document["linux"]["maskedPaths"]
    assert document["linux"]["resources"]["devices"] == [{"allow": False, "access": "rwm"}]
    assert document["root"]["readonly"] is False


@pytest.mark.parametrize(
    ("wanted", "granted", "added"),
    [
        (Capabilities(), security.DEFAULT_CAPABILITIES, ()),
        (Capabilities(drop=("ALL",)), (), ()),
        (Capabilities(drop=("all",), add=("net_bind_service",)), ("CAP_NET_BIND_SERVICE",), ("CAP_NET_BIND_SERVICE",)),
        (
            Capabilities(drop=("CAP_KILL", "CHOWN")),
            tuple(c for c in security.DEFAULT_CAPABILITIES if c not in ("CAP_KILL", "CAP_CHOWN")),
            (),
        ),
        (Capabilities(drop=("ALL",), add=("SYS_TIME", "CHOWN")), ("CAP_CHOWN", "CAP_SYS_TIME"), None),
    ],
)
def test_capabilities_are_dropped_first_and_added_by_name(wanted, granted, added):
    found = security.effective_capabilities(wanted, host=HOST.capabilities, privileged=False)
    assert found.granted == granted
    assert added is None or found.added == added


@pytest.mark.parametrize("name", ["NET_ADMINN", "CAP_", "", "SYS_RESOURCE"])
def test_a_capability_that_cannot_be_granted_is_refused_not_ignored(name):
    with pytest.raises(InvalidArgument):
        security.effective_capabilities(Capabilities(add=(name,)), host=HOST.capabilities, privileged=False)


def test_privileged_has_every_capability_of_the_host_and_no_filter():
    document = build(with_context(privileged=True))
    assert document["process"]["capabilities"]["bounding"] == list(HOST.capabilities)
    assert document["process"]["noNewPrivileges"] is False
    assert "seccomp" not in document["linux"]
    assert "maskedPaths" not in document["linux"]


def test_a_non_root_user_keeps_only_explicitly_added_capabilities():
    document = build(with_context(capabilities=Capabilities(add=("NET_ADMIN",))), user=users.User(1000, 1000))
    capabilities = document["process"]["capabilities"]
    assert capabilities["effective"] == capabilities["ambient"] == ["CAP_NET_ADMIN"]
    assert "CAP_CHOWN" in capabilities["bounding"]


def test_a_containers_context_overrides_the_workloads_field_by_field():
    merged = security_rules.merged(
        SecurityContext(run_as_user=1, run_as_group=2, privileged=True, runtime_class_name="crun"),
        SecurityContext(run_as_user=5, privileged=False),
    )
    assert (merged.run_as_user, merged.run_as_group, merged.privileged, merged.runtime_class_name) == (
        5,
        2,
        False,
        "crun",
    )


def test_filter_allows_ordinary_calls_and_denies_host_changes():
    allowed = calls(build())
    assert {"read", "openat", "execve", "futex", "epoll_wait", "accept4", "arch_prctl", "mmap"} <= allowed
    dangerous = {"mount", "unshare", "setns", "bpf", "kexec_load", "init_module", "reboot", "keyctl", "io_uring_setup"}
    assert not allowed & (dangerous | {"clone3", "userfaultfd", "perf_event_open", "pivot_root", "swapon"})


def test_a_capability_opens_the_calls_that_need_it():
    allowed = calls(build(with_context(capabilities=Capabilities(add=("SYS_ADMIN",)))))
    assert {"mount", "unshare", "clone"} <= allowed
    assert "reboot" not in allowed


def test_clone_cannot_create_namespaces_and_clone3_returns_enosys():
    rules = build()["linux"]["seccomp"]["syscalls"]
    (clone,) = [rule for rule in rules if "clone" in rule["names"]]
    assert clone["args"] == [{"index": 0, "value": 0x7E020000, "valueTwo": 0, "op": "SCMP_CMP_MASKED_EQ"}]
    (clone3,) = [rule for rule in rules if "clone3" in rule["names"]]
    assert (clone3["action"], clone3["errnoRet"]) == ("SCMP_ACT_ERRNO", 38)


def test_seccomp_profiles_strict_unconfined_and_unknown():
    strict = calls(build(with_context(seccomp_profile=SecurityProfile("Strict"))))
    assert strict < calls(build())
    assert "ptrace" not in strict
    assert "seccomp" not in build(with_context(seccomp_profile=SecurityProfile("Unconfined")))["linux"]
    with pytest.raises(InvalidArgument):
        build(with_context(seccomp_profile=SecurityProfile("Localhost")))  # no profile was loaded
    with pytest.raises(InvalidArgument):
        build(with_context(seccomp_profile=SecurityProfile("Other")))


def test_no_capability_allows_more_calls_in_the_strict_profile():
    few = Capabilities(drop=("ALL",))
    every = Capabilities(add=tuple(name.removeprefix("CAP_") for name in HOST.capabilities))
    found = [
        build(with_context(seccomp_profile=SecurityProfile("Strict"), capabilities=wanted))["linux"]["seccomp"]
        for wanted in (few, every)
    ]
    assert found[0] == found[1]


@pytest.mark.parametrize("architecture", ["amd64", "arm64", "arm", "386", "riscv64"])
@pytest.mark.parametrize("kind", ["RuntimeDefault", "Strict"])
def test_the_filter_knows_every_architecture(architecture, kind):
    found = seccomp.compiled(PROFILES[kind], architecture=architecture, capabilities=(), kernel=(6, 1))
    assert found["architectures"]
    names = [name for rule in found["syscalls"] for name in rule["names"]]
    assert "read" in names
    assert ("arch_prctl" in names) == (architecture == "amd64")


@pytest.mark.parametrize(("held", "rules"), [(["CAP_BPF"], 0), (["CAP_PERFMON"], 0), (["CAP_BPF", "CAP_PERFMON"], 1)])
def test_a_rule_needs_all_the_capabilities_that_it_includes_as_in_docker(held, rules):
    rule = {"names": ["bpf"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_BPF", "CAP_PERFMON"]}}
    profile = seccomp.parse(json.dumps({"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [rule]}))
    assert len(seccomp.compiled(profile, architecture="amd64", capabilities=held, kernel=(6, 1))["syscalls"]) == rules


@pytest.mark.parametrize(
    "added", [("AUDIT_WRITE",), ("AUDIT_READ",), ("AUDIT_CONTROL",), ("AUDIT_WRITE", "AUDIT_READ")]
)
def test_any_capability_for_audit_opens_its_socket_with_one_rule(added):
    profile = seccomp.parse((Path(__file__).parents[5] / "cloudless/profiles/seccomp/default.json").read_text())
    held = [f"CAP_{name}" for name in added]
    rules = seccomp.compiled(profile, architecture="amd64", capabilities=held, kernel=(6, 1))["syscalls"]
    audit = {"index": 2, "value": 9, "op": "SCMP_CMP_EQ"}
    matching = [rule for rule in rules if any(audit.items() <= argument.items() for argument in rule.get("args", ()))]
    assert [rule["action"] for rule in matching] == ["SCMP_ACT_ALLOW"]


def test_ptrace_is_allowed_from_kernel_4_8():
    def debugs(kernel):
        return "ptrace" in calls(build(on=dataclasses.replace(HOST, kernel=kernel)))

    assert [debugs(kernel) for kernel in ((4, 7), (4, 8), (5, 0), (0, 0))] == [False, True, True, False]
    assert host.kernel_version("6.1.0-18-amd64") == (6, 1)
    assert host.kernel_version("unknown") == (0, 0)


@pytest.mark.parametrize("kind", ["RuntimeDefault", "Strict"])
def test_every_name_in_a_profile_exists(kind):
    for rule in PROFILES[kind].rules:
        for side in (rule.includes, rule.excludes):
            assert side.capabilities <= set(security.ALL_CAPABILITIES)
            assert side.architectures <= set(PROFILES[kind].by_machine)


def test_kernel_without_seccomp_refuses_only_explicit_profiles():
    bare = spec.Host("amd64", HOST.capabilities, None)
    assert "seccomp" not in build(on=bare)["linux"]
    with pytest.raises(FailedPrecondition):
        build(with_context(seccomp_profile=SecurityProfile("RuntimeDefault")), on=bare)


ALLOW_ALL = {"defaultAction": "SCMP_ACT_ALLOW"}


def with_rule(**changes):
    rule = {"names": ["mkdir"], "action": "SCMP_ACT_ERRNO"} | changes
    return ALLOW_ALL | {"syscalls": [{key: value for key, value in rule.items() if value is not None}]}


def test_only_owner_profiles_are_found_by_name(tmp_path):
    folder = tmp_path / "profiles"
    folder.mkdir()
    (folder / "mine.json").write_text(json.dumps(with_rule(errnoRet=13)))
    (tmp_path / "secret.json").write_text(json.dumps(ALLOW_ALL))
    (folder / "link.json").symlink_to(tmp_path / "secret.json")
    (folder / "folder.json").mkdir()
    found = seccomp.compiled(profiles.local(folder, "mine.json"), architecture="amd64", capabilities=(), kernel=(6, 1))
    assert found == {
        "defaultAction": "SCMP_ACT_ALLOW",
        "architectures": [],
        "syscalls": [{"names": ["mkdir"], "action": "SCMP_ACT_ERRNO", "errnoRet": 13}],
    }
    for name in ("../secret.json", "/etc/passwd", "..", ".hidden", "", "a/b", "a\0b", "x" * 200):
        with pytest.raises(InvalidArgument, match="is not a valid profile name"):
            profiles.local(folder, name)
    for name in ("link.json", "folder.json", "missing.json"):
        with pytest.raises(FailedPrecondition) as refused:
            profiles.local(folder, name)
        assert refused.value.reason == "FeatureMissing"
    known = profiles.local_names(folder)
    assert known["mine.json"] == ""
    assert known["link.json"]
    assert profiles.local_names(tmp_path / "none") == {}


@pytest.mark.parametrize(
    ("document", "problem"),
    [
        ([], "the profile is not an object"),
        ({}, "defaultAction is not a string"),
        (ALLOW_ALL | {"listenerPath": "/x"}, "the profile has the unknown key 'listenerPath'"),
        ({"defaultAction": "SCMP_ACT_NOTIFY"}, "defaultAction: 'SCMP_ACT_NOTIFY' is not supported"),
        (with_rule(names=[]), "syscalls[0] names no system call"),
        (with_rule(names=[1]), "syscalls[0].names is not a string"),
        (with_rule(names=["mk dir"]), "syscalls[0].names: 'mk dir' is not a name"),
        (with_rule(action=None), "syscalls[0].action is not a string"),
        (with_rule(errnoRet=-1), "syscalls[0].errnoRet is not a number from 0 to 4095"),
        (with_rule(args=[{"index": 6, "value": 1, "op": "SCMP_CMP_EQ"}]), "syscalls[0].args.index is not a number"),
        (with_rule(args=[{"index": 0, "value": 1, "op": "EQ"}]), "syscalls[0].args.op: 'EQ' is not supported"),
        (with_rule(includes={"minKernel": "new"}), "syscalls[0].includes.minKernel is not a version"),
        (with_rule(excludes={"minKernel": "4.8"}), "syscalls[0].excludes.minKernel is not supported"),
        (with_rule(includes={"distro": ["x"]}), "syscalls[0].includes has the unknown key 'distro'"),
    ],
)
def test_a_profile_that_is_not_understood_is_refused_as_a_whole(document, problem):
    with pytest.raises(InvalidArgument) as refused:
        seccomp.parse(json.dumps(document), name="mine.json")
    assert refused.value.reason == "BadProfile"
    assert f"mine.json is not a seccomp profile: {problem}" in refused.value.message


@pytest.mark.parametrize("text", ["", "{", "[" * 100_000, "x" * (2**20 + 1), b"\xff\xfe"])
def test_a_profile_that_is_no_json_is_refused(text):
    with pytest.raises(InvalidArgument):
        seccomp.parse(text)


def test_apparmor_is_named_only_where_the_kernel_has_it():
    assert "apparmorProfile" not in build()["process"]
    has = dataclasses.replace(HOST, app_armor_profiles=frozenset({"cloudless-default", "mine"}))
    assert build(on=has)["process"]["apparmorProfile"] == "cloudless-default"
    mine = with_context(app_armor_profile=SecurityProfile("Localhost", "mine"))
    assert build(mine, on=has)["process"]["apparmorProfile"] == "mine"
    assert build(with_context(privileged=True), on=has)["process"]["apparmorProfile"] == "unconfined"


@pytest.mark.parametrize("profile", [SecurityProfile("RuntimeDefault"), SecurityProfile("Localhost", "mine")])
def test_a_requested_apparmor_profile_is_never_dropped(profile):
    other = dataclasses.replace(HOST, app_armor_profiles=frozenset({"other"}))
    for on in (HOST, other):
        with pytest.raises(FailedPrecondition) as refused:
            build(with_context(app_armor_profile=profile), on=on)
        assert refused.value.reason == "FeatureMissing"


def test_selinux_label_has_the_modules_type_and_the_replicas_categories():
    has = dataclasses.replace(HOST, selinux_label=selinux.PROCESS_LABEL)
    label = build(on=has)["process"]["selinuxLabel"]
    assert re.fullmatch(r"system_u:system_r:cloudless_container_t:s0:c\d+,c\d+", label)
    assert label == build(on=has)["process"]["selinuxLabel"]
    stated = with_context(se_linux_options=SELinuxOptions(type="spc_t", level="s0:c1,c2"))
    assert build(stated, on=has)["process"]["selinuxLabel"] == "system_u:system_r:spc_t:s0:c1,c2"
    assert "selinuxLabel" not in build()["process"]
    with pytest.raises(FailedPrecondition):
        build(stated)


def test_files_have_a_label_with_the_categories_of_their_replica():
    has = dataclasses.replace(HOST, selinux_label=selinux.PROCESS_LABEL)
    document = build(on=has)
    level = document["process"]["selinuxLabel"].split(":", 3)[3]
    label = document["linux"]["mountLabel"]
    assert label == f"system_u:object_r:{spec.SELINUX_FILE_TYPE}:{level}"
    assert "mountLabel" not in build()["linux"]
    overlay = types_pb2.Mount(type="overlay", options=["lowerdir=/a"])
    assert list(tasks._labelled([overlay], label)[0].options) == ["lowerdir=/a", f'context="{label}"']
    assert list(tasks._labelled([overlay], "")[0].options) == ["lowerdir=/a"]


@pytest.mark.parametrize("access", ["privileged", "host_pid", "host_ipc"])
def test_host_access_has_no_selinux_label_unless_one_is_stated(access):
    has = dataclasses.replace(HOST, selinux_label=selinux.PROCESS_LABEL)
    assert "selinuxLabel" not in build(with_context(**{access: True}), on=has)["process"]
    stated = with_context(**{access: True}, se_linux_options=SELinuxOptions(level="s0:c1"))
    assert build(stated, on=has)["process"]["selinuxLabel"].endswith(":s0:c1")


def test_categories_of_two_replicas_differ():
    found = {spec._categories(f"web-{number}") for number in range(200)}
    assert len(found) == 200


def test_only_namespaced_sysctls_are_allowed():
    context = {"sysctls": (Sysctl("kernel.shmmax", "65536"), Sysctl("net.ipv4.ping_group_range", "1 0"))}
    linux = build(with_context(**context))["linux"]
    assert linux["sysctl"] == {
        "kernel.shmmax": "65536",
        "net.ipv4.ping_group_range": "1 0",
        "net.ipv4.ip_unprivileged_port_start": "0",
    }
    for name in ("kernel.panic", "vm.overcommit_memory", "net/core/somaxconn", ""):
        with pytest.raises(InvalidArgument):
            build(with_context(sysctls=(Sysctl(name, "1"),)))
    with pytest.raises(InvalidArgument):
        build(with_context(sysctls=(Sysctl("net.core.somaxconn", "1"),)), network=False)
    with pytest.raises(InvalidArgument):
        build(with_context(sysctls=(Sysctl("kernel.shmmax", "1"),), host_ipc=True))


def test_workload_sysctls_apply_beside_container_sysctls():
    wide = SecurityContext(sysctls=(Sysctl("kernel.shmmax", "1"),))
    container = with_context(run_as_user=5)
    assert build(container, workload=wide)["linux"]["sysctl"]["kernel.shmmax"] == "1"


def test_the_hosts_processes_and_ipc_are_shared_only_when_asked_for():
    kinds = [space["type"] for space in build()["linux"]["namespaces"]]
    assert {"pid", "ipc", "uts", "mount", "cgroup", "network"} == set(kinds)
    shared = build(with_context(host_pid=True, host_ipc=True))["linux"]["namespaces"]
    assert {"uts", "mount", "cgroup", "network"} == {space["type"] for space in shared}


def test_host_mounts_follow_the_security_context():
    def mounts(**changes):
        return {mount["destination"]: mount for mount in build(**changes)["mounts"]}

    assert mounts()["/dev/shm"]["type"] == "tmpfs"
    assert mounts(workload=SecurityContext(host_ipc=True))["/dev/shm"]["source"] == "/dev/shm"
    # read-only applies only to the mount itself, so submounts are excluded
    assert mounts(network=False)["/sys"]["options"] == ["bind", "nosuid", "noexec", "nodev", "ro"]
    privileged = mounts(network=False, workload=SecurityContext(privileged=True))
    assert privileged["/sys"]["options"] == ["rbind", "nosuid", "noexec", "nodev", "rw"]


def test_user_namespace_maps_a_range_of_ids():
    linux = build(own_users=OWN_USERS)["linux"]
    mapped = [{"containerID": 0, "hostID": 2**30, "size": 65_536}]
    assert linux["uidMappings"] == linux["gidMappings"] == mapped
    assert {"type": "user", "path": "/replicas/web-1/users"} in linux["namespaces"]
    assert linux["sysctl"]["net.ipv4.ping_group_range"] == "0 65535", "the kernel refuses unmapped groups"
    assert "uidMappings" not in build()["linux"]
    build(own_users=OWN_USERS, user=users.User(65_535, 0))
    for user in (users.User(65_536, 0), users.User(0, 65_536), users.User(0, 0, (65_536,))):
        with pytest.raises(InvalidArgument, match="65536 is outside the"):
            build(own_users=OWN_USERS, user=user)


def test_no_two_replicas_have_the_same_ids():
    book = ids.IdAllocator(ids.CONTAINERS)
    first = {name: book.allocate(name) for name in map(str, range(500))}
    assert len(set(first.values())) == 500, "ids stay distinct although some names hash to the same range"
    assert all(2**30 <= value < 0x6FFF_0000 and value % 65_536 == 0 for value in first.values())
    again = ids.IdAllocator(ids.CONTAINERS)
    again.restore({"a": first["7"]})
    assert again.allocate("a") == first["7"]
    assert again.allocate("7") != first["7"]
    again.release("a")
    again.release("7")
    assert again.allocate("7") == first["7"]


@pytest.mark.parametrize("folder", ["/proc/self/fd/7", "//proc/self", "/srv/../proc/1/cwd"])
def test_working_directory_under_proc_is_refused(folder):
    with pytest.raises(InvalidArgument) as refused:
        build(image={"WorkingDir": folder})
    assert refused.value.reason == "BadWorkingDirectory"


def test_runtime_classes_are_detected_by_their_programs(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(cgroups, "hybrid", lambda: False)
    assert classes.choose("") == classes.RuntimeClass(classes.RUNC_SHIM)
    for name in ("runc", "crun", "gvisor", "kata", "firecracker", "wasm"):
        with pytest.raises(FailedPrecondition) as refused:
            classes.choose(name)
        assert refused.value.reason == "FeatureMissing"
    assert all(not feature.available and feature.detail for feature in classes.features())
    for name in ("crun", "runsc"):
        (tmp_path / name).write_text("#!/bin/sh\n")
        (tmp_path / name).chmod(0o755)
    assert classes.choose("crun") == classes.RuntimeClass(classes.RUNC_SHIM, str(tmp_path / "crun"))
    gvisor = classes.RuntimeClass(classes.RUNC_SHIM, str(tmp_path / "runsc"), ("--network=host",), own_kernel=True)
    assert classes.choose("gvisor") == gvisor
    available = {feature.name for feature in classes.features() if feature.available}
    assert available == {"containerd.runtime-class-crun", "containerd.runtime-class-gvisor"}
    monkeypatch.setattr(cgroups, "hybrid", lambda: True)
    with pytest.raises(FailedPrecondition, match="cgroup v1 and v2"):
        classes.choose("crun")


def test_an_init_needs_its_program_and_a_pid_namespace():
    container = Container(name="main", command=("/bin/true",), init=True)
    with pytest.raises(FailedPrecondition, match="no init program"):
        build(container)
    assert build(container, workload=SecurityContext(host_pid=True))["process"]["args"] == ["/bin/true"]


def test_host_network_has_no_network_namespace_and_no_sysctls():
    linux = build(network=False)["linux"]
    assert "network" not in [n["type"] for n in linux["namespaces"]]
    assert "sysctl" not in linux
    assert {"type": "network", "path": "/netns/web-1"} in build()["linux"]["namespaces"]


# --- resources ---


@pytest.mark.parametrize(
    ("request_millis", "limit_millis", "shares", "quota", "period"),
    [
        (0, 0, 2, None, None),
        (250, 0, 256, None, None),
        (0, 500, 512, 50_000, 100_000),
        (1000, 2000, 1024, 200_000, 100_000),
        (1, 10, 2, 1000, 100_000),
        (1, 9, 2, 9000, 1_000_000),
        (1, 1, 2, 1000, 1_000_000),
        (1_000_000, 0, 262_144, None, None),
    ],
)
def test_requests_are_shares_and_limits_are_quotas(request_millis, limit_millis, shares, quota, period):
    wanted = Resources(ResourceAmounts(cpu_millis=request_millis), ResourceAmounts(cpu_millis=limit_millis))
    cpu = spec.resources(wanted, swap_accounting=False)["cpu"]
    assert (cpu["shares"], cpu.get("quota"), cpu.get("period")) == (shares, quota, period)


def test_memory_limit_includes_swap_where_swap_is_accounted():
    wanted = Resources(limits=ResourceAmounts(memory_bytes=1000, pids=7))
    assert spec.resources(wanted, swap_accounting=True)["memory"] == {"limit": 1000, "swap": 1000}
    assert spec.resources(wanted, swap_accounting=False)["memory"] == {"limit": 1000}
    assert spec.resources(wanted, swap_accounting=False)["pids"] == {"limit": 7}
    assert spec.resources(Resources(), swap_accounting=False)["pids"] == {"limit": 4096}


@pytest.mark.parametrize("absent", sorted(spec.CONTROLLERS))
def test_a_limit_without_its_controller_is_left_out(absent):
    limited = Resources(limits=ResourceAmounts(cpu_millis=500, memory_bytes=2**26, pids=7))
    container = Container(name="main", command=("/bin/true",), resources=limited)
    without = dataclasses.replace(HOST, controllers=spec.CONTROLLERS - {absent})
    assert set(build(container, on=without)["linux"]["resources"]) == {"cpu", "memory", "pids", "devices"} - {absent}


# --- process ---

IMAGE = {"Entrypoint": ["/entry"], "Cmd": ["a", "b"], "Env": ["PATH=/bin", "A=1", "B=x=y"], "WorkingDir": "/srv"}


@pytest.mark.parametrize(
    ("command", "args", "expected"),
    [
        ((), (), ["/entry", "a", "b"]),
        ((), ("c",), ["/entry", "c"]),
        (("/other",), (), ["/other"]),
        (("/other",), ("c", "d"), ["/other", "c", "d"]),
    ],
)
def test_command_replaces_the_entrypoint_and_args_the_arguments(command, args, expected):
    document = build(Container(name="main", command=command, args=args), image=IMAGE)
    assert document["process"]["args"] == expected


def test_environment_and_working_directory_come_from_the_image_and_are_overridden():
    container = Container(name="main", env=(EnvVar("A", "2"), EnvVar("EMPTY", "")), working_dir="/tmp/x")
    process = build(container, image=IMAGE, user=users.User(5, 5, home="/home/x"))["process"]
    assert process["env"] == ["PATH=/bin", "A=2", "B=x=y", "HOME=/home/x", "HOSTNAME=web-1", "EMPTY="]
    assert process["cwd"] == "/tmp/x"
    assert build(Container(name="main"), image=IMAGE)["process"]["cwd"] == "/srv"


@pytest.mark.parametrize(
    "container",
    [
        Container(name="main"),
        Container(name="main", command=("x",), working_dir="relative"),
        Container(name="main", command=("x",), env=(EnvVar("A\0B", ""),)),
        Container(name="main", command=("x",), env=(EnvVar("", "x"),)),
        Container(name="main", command=("x",), env=(EnvVar("A=B", "x"),)),
    ],
)
def test_unstartable_container_is_an_invalid_argument(container):
    with pytest.raises(InvalidArgument):
        build(container)


def test_an_exec_has_the_restrictions_of_its_container():
    stored = build(Container(name="main", command=("x",), env=(EnvVar("A", "1"),)), user=users.User(7, 8, (9,)))
    own = stored["process"]
    process = spec.exec_process(own, command=("sh", "-c", "id"), env={"B": "2"}, terminal=True)
    assert process["args"] == ["sh", "-c", "id"]
    assert process["terminal"] is True
    assert {"A=1", "B=2", "TERM=xterm"} <= set(process["env"])
    for key in ("user", "capabilities", "noNewPrivileges", "cwd"):
        assert process[key] == own[key]
    assert own["args"] == ["x"]
    with pytest.raises(InvalidArgument):
        spec.exec_process(own, command=(), env={}, terminal=False)


def test_a_spec_is_json():
    assert json.loads(json.dumps(build())) == build()


# --- users ---


@pytest.mark.parametrize(
    ("image_user", "context", "expected"),
    [
        ("", {}, users.User(0, 0, (10,), "/root")),
        ("web", {}, users.User(101, 102, (50,), "/srv")),
        ("101", {}, users.User(101, 102, (50,), "/srv")),
        ("web:staff", {}, users.User(101, 50, (), "/srv")),
        ("web:7", {}, users.User(101, 7, (), "/srv")),
        ("4000", {}, users.User(4000, 0, (), "/")),
        ("4000:4001", {}, users.User(4000, 4001, (), "/")),
        ("web", {"run_as_user": 10001}, users.User(10001, 0, (), "/")),
        ("web:staff", {"run_as_user": 101, "run_as_group": 9}, users.User(101, 9, (50,), "/srv")),
        ("", {"run_as_group": 10}, users.User(0, 10, (), "/root")),
    ],
)
def test_users_are_resolved_in_the_images_own_files(image_user, context, expected):
    asked = {"run_as_user": None, "run_as_group": None, "non_root": False, **context}
    assert users.resolve(image_user, passwd=PASSWD, group=GROUP, **asked) == expected


@pytest.mark.parametrize(
    ("image_user", "context"),
    [
        ("nobody-there", {}),
        ("web:nobody-there", {}),
        ("", {"non_root": True}),
        ("root", {"non_root": True}),
        ("0", {"non_root": True}),
        ("web", {"non_root": True, "run_as_user": 0}),
        ("99999999999999", {}),
    ],
)
def test_unknown_users_and_root_where_it_is_not_allowed_are_refused(image_user, context):
    asked = {"run_as_user": None, "run_as_group": None, "non_root": False, **context}
    with pytest.raises(InvalidArgument):
        users.resolve(image_user, passwd=PASSWD, group=GROUP, **asked)


class Mount:
    def __init__(self, kind, source="", options=()):
        self.type, self.source, self.options = kind, source, options


def test_account_files_are_read_through_the_layers_and_links_stay_inside_the_image(tmp_path):
    top, bottom, outside = (tmp_path / name for name in ("top", "bottom", "outside"))
    for directory in (top / "etc", bottom / "etc", outside):
        directory.mkdir(parents=True)
    (bottom / "etc" / "passwd").write_text("below")
    (bottom / "etc" / "group").write_text("below")
    (top / "etc" / "group").write_text("above")
    (outside / "secret").write_text("host")
    mounts = [Mount("overlay", options=("index=off", f"lowerdir={top}:{bottom}"))]
    assert users.read_from_mounts(mounts, "/etc/passwd") == "below"
    assert users.read_from_mounts(mounts, "/etc/group") == "above"
    assert users.read_from_mounts(mounts, "/etc/none") == ""
    (top / "etc" / "passwd").symlink_to(outside / "secret")
    assert users.read_from_mounts(mounts, "/etc/passwd") == ""
    linked = tmp_path / "linked"
    linked.mkdir()
    (linked / "etc").symlink_to(outside)
    assert users.read_from_mounts([Mount("bind", str(linked), ("ro",))], "/etc/secret") == ""


# --- ids, labels, names ---


@pytest.mark.parametrize("replica", ["web-1", "a", "x" * 63, "a--b", "a.b", "A_b", "w" * 128])
@pytest.mark.parametrize("container", ["main", "c" * 63, "a--b"])
def test_ids_fit_containerd_and_are_distinct(replica, container):
    ids = {labels.sandbox_id(replica), labels.container_id(replica, container), labels.container_id(replica, "other")}
    assert len(ids) == 3
    for one in ids:
        assert len(one) <= 76
        assert labels._IDENTIFIER.fullmatch(one)


@pytest.mark.parametrize("replica", ["", "..", "../x", "a/b", "-a", "a-", "x" * 200, "a b"])
def test_id_that_escapes_its_directory_is_refused(replica):
    with pytest.raises(InvalidArgument):
        labels.check_replica_id(replica)


def test_a_sandbox_is_read_back_from_its_labels():
    ports = (PortBinding("http", 80, 8080, Protocol.TCP), PortBinding("", 53, 0, Protocol.UDP), PortBinding("x", 1))
    sandbox = Sandbox("web-1", "prod", "web", 12, WorkloadSpec())
    written = labels.sandbox_labels(sandbox, address="10.0.0.7", ports=ports, host_network=False)
    found = labels.read_sandbox(written)
    assert (found.replica_id, found.namespace, found.workload, found.generation) == ("web-1", "prod", "web", 12)
    assert (found.address, found.ports, found.host_network) == ("10.0.0.7", ports, False)


def test_a_container_is_read_back_in_every_state():
    base = labels.container_labels("r", "c", attempt=3, image_digest="sha256:x", started_at_ms=1000, stop_signal="")
    assert labels.container_view(base, starting=True).state is ContainerState.CREATED
    running = labels.container_view(base, pid=7)
    assert (running.state, running.pid, running.started_at_ms, running.attempt) == (ContainerState.RUNNING, 7, 1000, 3)
    lost = labels.container_view(base)
    assert (lost.state, lost.exit_code) == (ContainerState.EXITED, labels.LOST_EXIT_CODE)
    ended = labels.container_view(base | labels.exit_labels(labels.Exit(137, 2000, True)))
    assert (ended.state, ended.exit_code, ended.oom_killed, ended.finished_at_ms) == (
        ContainerState.EXITED,
        137,
        True,
        2000,
    )


@pytest.mark.parametrize(
    ("reference", "full", "short"),
    [
        ("nginx", "docker.io/library/nginx:latest", "nginx:latest"),
        ("nginx:1.27", "docker.io/library/nginx:1.27", "nginx:1.27"),
        ("docker.io/library/nginx:1.27", "docker.io/library/nginx:1.27", "nginx:1.27"),
        ("user/app", "docker.io/user/app:latest", "user/app:latest"),
        ("localhost/app:1", "localhost/app:1", "localhost/app:1"),
        ("host:5000/app", "host:5000/app:latest", "host:5000/app:latest"),
        ("ghcr.io/a/b@sha256:" + "0" * 64, "ghcr.io/a/b@sha256:" + "0" * 64, "ghcr.io/a/b@sha256:" + "0" * 64),
    ],
)
def test_an_image_is_looked_for_under_its_names(reference, full, short):
    untagged = [name.removesuffix(":latest") for name in (reference, full, short)]
    assert images.reference_candidates(reference) == tuple(dict.fromkeys((reference, full, short, *untagged)))


@pytest.mark.parametrize("imported", ["web", "web:latest", "docker.io/library/web"])
@pytest.mark.parametrize("wanted", ["web", "web:latest", "docker.io/library/web:latest"])
def test_latest_image_is_found_with_or_without_its_tag(imported, wanted):
    assert imported in images.reference_candidates(wanted)


@pytest.mark.parametrize(
    ("name", "number"),
    [
        *[("", 15), ("SIGQUIT", 3), ("INT", 2), ("9", 9), ("0", 15), ("99999", 15), ("SIGFOO", 15), ("SIGPWR", 30)],
        *[("SIGRTMIN+3", 37), ("rtmin", 34), ("SIGRTMAX-1", 63), ("SIGRTMIN+31", 15), ("SIGABRT", 6)],
    ],
)
def test_stop_signals(name, number):
    assert plans.signal_number(name) == number


@pytest.mark.parametrize(
    ("message", "kind", "reason"),
    [
        (
            "failed to create shim task: OCI runtime create failed: runc create failed: unable to start container "
            'process: exec: "/nope": stat /nope: no such file or directory: unknown',
            InvalidArgument,
            "CommandNotFound",
        ),
        (
            "OCI runtime exec failed: exec failed: unable to start container process: "
            'exec: "nosuch": executable file not found in $PATH: unknown',
            InvalidArgument,
            "CommandNotFound",
        ),
        (
            "OCI runtime exec failed: exec failed: unable to start container process: "
            'exec: "/etc/passwd": permission denied: unknown',
            InvalidArgument,
            "CommandNotExecutable",
        ),
        (
            'OCI runtime exec failed: exec failed: unable to start container process: exec: "/etc": is a directory',
            InvalidArgument,
            "CommandNotExecutable",
        ),
        (
            "OCI runtime exec failed: exec failed: unable to start container process: exec /x: exec format error",
            InvalidArgument,
            "CommandNotExecutable",
        ),
        (
            "OCI runtime exec failed: exec failed: chdir to cwd (/x) set in config.json failed: permission denied",
            InvalidArgument,
            "StartFailed",
        ),
        (
            "failed to create shim task: OCI runtime create failed: no space left on device",
            FailedPrecondition,
            "StartFailed",
        ),
    ],
)
def test_start_failures_are_classified(message, kind, reason):
    error = start_failure(message)
    assert isinstance(error, kind)
    assert error.reason == reason
    assert "OCI runtime" not in error.message


# --- counters ---


def test_metrics_of_both_cgroup_versions():
    first = cgroup1_metrics_pb2.Metrics()
    first.cpu.usage.total, first.memory.usage.usage, first.memory.total_inactive_file = 5_000_000, 1000, 300
    first.pids.current = 4
    found = stats.decode("io.containerd.cgroups.v1.Metrics", first.SerializeToString())
    assert (found.cpu_usage_us, found.memory_bytes, found.pids) == (5000, 700, 4)
    second = cgroup2_metrics_pb2.Metrics()
    second.cpu.usage_usec, second.memory.usage, second.memory.inactive_file, second.pids.current = 5, 10, 20, 1
    found = stats.decode("type.googleapis.com/io.containerd.cgroups.v2.Metrics", second.SerializeToString())
    assert (found.cpu_usage_us, found.memory_bytes, found.pids) == (5, 0, 1)
    with pytest.raises(Internal):
        stats.decode("something.else", b"")


# --- volumes ---


def mounting(*mounts):
    container = Container(name="main", command=("x",), volume_mounts=mounts)
    sandbox = Sandbox("web-1", "default", "web", 1, WorkloadSpec(containers=(container,)))
    names = {mount.name: Path(f"/volumes/{mount.name}") for mount in mounts}
    around = spec.SandboxResources("/netns/web-1", "web-1", files={"/etc/hosts": Path("/h")}, volumes=names)
    made = spec.build(
        sandbox,
        container,
        image_config={},
        user=users.User(0, 0),
        container_id="web-1.main",
        host=HOST,
        provided=around,
    )
    return {mount["destination"]: mount for mount in made["mounts"]}


def test_volumes_are_mounted_nodev_and_nosuid_before_the_nodes_own_files():
    found = mounting(VolumeMount("b", "/data/in"), VolumeMount("a", "/data", True), VolumeMount("c", "/etc"))
    assert found["/data"]["source"] == "/volumes/a"
    assert {"nosuid", "nodev", "ro", "rprivate"} <= set(found["/data"]["options"])
    assert "rw" in found["/data/in"]["options"]
    order = list(found)
    assert order.index("/data") < order.index("/data/in")
    assert order.index("/etc") < order.index("/etc/hosts")


@pytest.mark.parametrize(
    "path", ["", "data", "/", "/proc", "/proc/sys", "/dev", "/sys/fs", "/a/../proc", "/dev/", "//proc"]
)
def test_volume_cannot_be_mounted_over_kernel_paths(path):
    with pytest.raises(InvalidArgument):
        mounting(VolumeMount("a", path))


def test_limited_layer_replaces_upperdir_and_keeps_lowerdir(tmp_path):
    given = types_pb2.Mount(
        type="overlay", source="overlay", options=["index=off", "workdir=/w", "upperdir=/u", "lowerdir=/a:/b"]
    )
    (found,) = tasks._limited([given], tmp_path)
    assert list(found.options) == [
        "index=off",
        "lowerdir=/a:/b",
        f"upperdir={tmp_path}/upper",
        f"workdir={tmp_path}/work",
    ]
    with pytest.raises(FailedPrecondition):
        tasks._limited([types_pb2.Mount(type="bind", source="/x", options=["rw"])], tmp_path / "other")


def test_egress_limit_is_summed_and_stored_in_sandbox_labels():
    limits = Resources(limits=ResourceAmounts(egress_bps=1_000_000))
    containers = (Container("a", resources=limits), Container("b", resources=limits), Container("c"))
    rules = (
        EgressRule("192.0.2.0/24", (443, 80)),
        EgressRule("0.0.0.0/0"),
        EgressRule("192.0.2.1", (53,), Protocol.UDP),
    )
    sandbox = Sandbox("web-1", "prod", "web", 1, WorkloadSpec(containers=containers, egress=Egress(rules)))
    written = labels.sandbox_labels(sandbox, address="10.0.0.7", ports=(), host_network=False)
    assert labels.read_sandbox(written).egress_bps == 2_000_000
    assert labels.read_sandbox(written).egress == Egress(rules)
    longest = EgressRule("255.255.255.255/32", tuple(range(60_000, 60_000 + PORTS_MAX)), Protocol.TCP)
    sandbox = dataclasses.replace(sandbox, spec=WorkloadSpec(egress=Egress((longest,) * RULES_MAX)))
    labelled = labels.sandbox_labels(sandbox, address="10.0.0.7", ports=(), host_network=False)
    assert max(len(key + value) for key, value in labelled.items()) <= 4096, "containerd rejects longer labels"
    del written["cloudless.dev/egress-bps"]  # an earlier version did not write this label
    assert labels.read_sandbox(written).egress_bps == 0
