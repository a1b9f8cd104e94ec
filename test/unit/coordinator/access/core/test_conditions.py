"""Every policy condition, with allow and deny effects: a rule, a workload, and the field paths that match."""

import dataclasses

import pytest

from cloudless.coordinator.access.core.policy.defaults import default_policies
from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.core.policy import (
    CapabilityCondition,
    EgressCondition,
    HostAccessCondition,
    HostNamespaceCondition,
    HostPortCondition,
    ImageCondition,
    NodeSelectorCondition,
    Policy,
    PolicyEffect,
    PolicyRule,
    PolicySpec,
    PrivilegedCondition,
    RegistryCondition,
    ResourceCondition,
    SecurityContextCondition,
    SELinuxCondition,
    SignatureCondition,
    SourceCondition,
    VolumeCondition,
)
from cloudless.core.rules import defaults
from cloudless.core.spec import (
    Capabilities,
    Completion,
    Container,
    ContainerPort,
    Device,
    Egress,
    EgressRule,
    EnvVar,
    EphemeralVolume,
    HostPathVolume,
    Metadata,
    Placement,
    Protocol,
    ResourceAmounts,
    Resources,
    SecretKeyReference,
    SecurityContext,
    SecurityProfile,
    SELinuxOptions,
    Sysctl,
    ValueSource,
    Volume,
    VolumeMount,
    WorkloadSpec,
)
from cloudless.testing.images.signing import ImageSigner

DENY, ALLOW, AUDIT = PolicyEffect.DENY, PolicyEffect.ALLOW, PolicyEffect.AUDIT
DIGEST = "sha256:" + "a" * 64
KEY = ImageSigner().public_pem
PATH = "spec.containers[0]"
CONTEXT = f"{PATH}.securityContext"


def container(**fields):
    return Container(**{"name": "web", "image": "docker.io/library/nginx:1.27", **fields})


def secured(**fields):
    return container(security_context=SecurityContext(**fields))


def workload(*containers, **fields):
    return defaults.spec_of(WorkloadSpec(containers=containers or (container(),), replicas=1, **fields))


def found(rule, spec):
    """The paths at which the rule found something."""
    policies = PolicySet([Policy(Metadata("p"), PolicySpec(rules=(rule,)))])
    decision = policies.evaluate(Metadata("web", "default"), spec, actor="user/alice", role="operator")
    findings = decision.audits if rule.effect is AUDIT else decision.denials
    assert all((f.policy, f.rule) == ("p", "r") and f.message for f in findings)
    return [f.field for f in findings]


def rule(effect=DENY, **condition):
    return PolicyRule("r", effect, **condition)


IMAGE = f"{PATH}.image"
nginx, ghcr = workload(), workload(container(image="ghcr.io/acme/web:2"))
pinned = workload(container(image=f"ghcr.io/acme/web@{DIGEST}"))
bare = workload(container(image="nginx"))

IMAGES = [
    (DENY, ImageCondition(references=("docker.io/*",)), nginx, [IMAGE]),
    (DENY, ImageCondition(references=("docker.io/*",)), ghcr, []),
    (DENY, ImageCondition(references=("docker.io/library/nginx:latest",)), bare, [IMAGE]),
    (DENY, ImageCondition(registries=("ghcr.io",)), ghcr, [IMAGE]),
    (DENY, ImageCondition(registries=("ghcr.io",)), nginx, []),
    (DENY, ImageCondition(repositories=("acme/*",)), ghcr, [IMAGE]),
    (DENY, ImageCondition(repositories=("acme/*",)), nginx, []),
    (DENY, ImageCondition(tags=("latest",)), bare, [IMAGE]),
    (DENY, ImageCondition(tags=("latest",)), nginx, []),
    (DENY, ImageCondition(tags=("latest",)), pinned, []),
    (DENY, ImageCondition(digests=(DIGEST,)), pinned, [IMAGE]),
    (DENY, ImageCondition(digests=(DIGEST,)), nginx, []),
    (DENY, ImageCondition(require_digest=True), nginx, [IMAGE]),
    (DENY, ImageCondition(require_digest=True), pinned, []),
    (DENY, ImageCondition(registries=("docker.io",), require_digest=True), ghcr, []),
    (DENY, ImageCondition(), nginx, [IMAGE]),
    (ALLOW, ImageCondition(references=("docker.io/library/*",)), nginx, []),
    (ALLOW, ImageCondition(references=("docker.io/library/*",)), ghcr, [IMAGE]),
    (ALLOW, ImageCondition(require_digest=True), pinned, []),
    (ALLOW, ImageCondition(require_digest=True), nginx, [IMAGE]),
    (AUDIT, ImageCondition(tags=("1.*",)), nginx, [IMAGE]),
    (DENY, ImageCondition(references=("*evil*",)), workload(container(image="", module="ghcr.io/evil/m:1")),
     [f"{PATH}.module"]),
]  # fmt: skip
REGISTRIES = [
    (DENY, RegistryCondition(("docker.io",)), nginx, [IMAGE]),
    (DENY, RegistryCondition(("docker.io",)), bare, [IMAGE]),
    (DENY, RegistryCondition(("docker.io",)), workload(container(image="index.docker.io/library/x")), [IMAGE]),
    (DENY, RegistryCondition(("ghcr.io",)), workload(container(image="GHCR.IO/acme/web:2")), [IMAGE]),
    (DENY, RegistryCondition(("ghcr.io",)), workload(container(image="ghcr.io:443/acme/web:2")), [IMAGE]),
    (DENY, RegistryCondition(("docker.io",)), ghcr, []),
    (ALLOW, RegistryCondition(("*.example.com:5000", "ghcr.io")), ghcr, []),
    (ALLOW, RegistryCondition(("*.example.com:5000",)), workload(container(image="r.example.com:5000/a:1")), []),
    (ALLOW, RegistryCondition(("*.example.com:5000",)), ghcr, [IMAGE]),
    (
        ALLOW,
        RegistryCondition(("ghcr.io",)),
        workload(container(image="", module="file:///m.wasm")),
        [f"{PATH}.module"],
    ),
    (ALLOW, RegistryCondition(("ghcr.io",)), workload(container(image="", process=("/bin/sh",))), []),
]
SIGNATURES = [
    (DENY, SignatureCondition(), nginx, [IMAGE]),
    (ALLOW, SignatureCondition(), nginx, [IMAGE]),
    (DENY, SignatureCondition(references=("ghcr.io/*",)), nginx, []),
    (DENY, SignatureCondition(keys=(KEY,)), nginx, []),  # the node verifies it
    (ALLOW, SignatureCondition(keys=(KEY,)), nginx, []),
    (ALLOW, SignatureCondition(("ghcr.io/*",), (KEY,)), nginx, [IMAGE]),
    (ALLOW, SignatureCondition(("ghcr.io/*",), (KEY,)), ghcr, []),
    (DENY, SignatureCondition(keys=("no key",)), nginx, [""]),
]


def adding(*names, drop=()):
    return workload(secured(capabilities=Capabilities(drop=drop, add=names)))


CAPABILITIES = [
    (DENY, CapabilityCondition(("SYS_ADMIN", "NET_*")), adding("SYS_ADMIN"), [f"{CONTEXT}.capabilities.add[0]"]),
    (DENY, CapabilityCondition(("NET_*",)), adding("CHOWN", "NET_RAW"), [f"{CONTEXT}.capabilities.add[1]"]),
    (DENY, CapabilityCondition(("SYS_ADMIN",)), adding("CAP_SYS_ADMIN"), [f"{CONTEXT}.capabilities.add[0]"]),
    (DENY, CapabilityCondition(("SYS_ADMIN",)), adding("CHOWN"), []),
    (DENY, CapabilityCondition(("SYS_ADMIN",)), nginx, []),
    (DENY, CapabilityCondition(require_drop=("ALL",)), nginx, [f"{CONTEXT}.capabilities.drop"]),
    (DENY, CapabilityCondition(require_drop=("ALL",)), adding(drop=("NET_RAW",)), [f"{CONTEXT}.capabilities.drop"]),
    (DENY, CapabilityCondition(require_drop=("ALL",)), adding(drop=("ALL",)), []),
    (DENY, CapabilityCondition(require_drop=("NET_RAW",)), adding(drop=("ALL",)), []),
    (DENY, CapabilityCondition(("CHOWN",), ("ALL",)), adding("CHOWN"), [f"{CONTEXT}.capabilities.add[0]"]),
    (DENY, CapabilityCondition(("CHOWN",), ("ALL",)), adding("CHOWN", drop=("ALL",)), []),
    (ALLOW, CapabilityCondition(("NET_BIND_SERVICE",)), adding("NET_BIND_SERVICE"), []),
    (ALLOW, CapabilityCondition(("NET_BIND_SERVICE",)), adding("CHOWN"), [f"{CONTEXT}.capabilities.add[0]"]),
    (ALLOW, CapabilityCondition(("NET_BIND_SERVICE",)), nginx, []),
    (ALLOW, CapabilityCondition(("CHOWN",), ("ALL",)), adding("CHOWN"), [f"{CONTEXT}.capabilities.add[0]"]),
    (DENY, CapabilityCondition(("SYS_ADMIN",)),
     workload(security_context=SecurityContext(capabilities=Capabilities(add=("SYS_ADMIN",)))),
     ["spec.securityContext.capabilities.add[0]"]),
]  # fmt: skip
PRIVILEGED = [
    (DENY, PrivilegedCondition(), workload(secured(privileged=True)), [f"{CONTEXT}.privileged"]),
    (DENY, PrivilegedCondition(), workload(secured(privileged=False)), []),
    (DENY, PrivilegedCondition(), nginx, []),
    (DENY, PrivilegedCondition(), workload(security_context=SecurityContext(privileged=True)),
     ["spec.securityContext.privileged"]),
    (ALLOW, PrivilegedCondition(("web",)), workload(secured(privileged=True)), []),
    (ALLOW, PrivilegedCondition(("db",)), workload(secured(privileged=True)), [f"{CONTEXT}.privileged"]),
]  # fmt: skip
HOST_NAMESPACES = [
    (DENY, HostNamespaceCondition(), workload(secured(host_pid=True)), [f"{CONTEXT}.hostPID"]),
    (DENY, HostNamespaceCondition(network=True), workload(secured(host_network=True)), [f"{CONTEXT}.hostNetwork"]),
    (DENY, HostNamespaceCondition(ipc=True), workload(secured(host_ipc=True)), [f"{CONTEXT}.hostIPC"]),
    (DENY, HostNamespaceCondition(network=True), workload(secured(host_pid=True)), []),
    (DENY, HostNamespaceCondition(), workload(secured(host_pid=False)), []),
    (DENY, HostNamespaceCondition(), workload(security_context=SecurityContext(host_network=True)),
     ["spec.securityContext.hostNetwork"]),
    (ALLOW, HostNamespaceCondition(network=True), workload(secured(host_network=True)), []),
    (ALLOW, HostNamespaceCondition(network=True), workload(secured(host_pid=True)), [f"{CONTEXT}.hostPID"]),
]  # fmt: skip


def publishing(port, protocol=Protocol.TCP):
    return workload(container(ports=(ContainerPort("a", 80, protocol), ContainerPort("b", 81, protocol, port))))


HOST_PORTS = [
    (DENY, HostPortCondition(("1-1023",)), publishing(443), [f"{PATH}.ports[1].hostPort"]),
    (DENY, HostPortCondition(("1-1023",)), publishing(8080), []),
    (DENY, HostPortCondition(), nginx, []),
    (DENY, HostPortCondition(), publishing(8080), [f"{PATH}.ports[1].hostPort"]),
    (DENY, HostPortCondition(protocols=("UDP",)), publishing(53), []),
    (DENY, HostPortCondition(protocols=("UDP",)), publishing(53, Protocol.UDP), [f"{PATH}.ports[1].hostPort"]),
    (ALLOW, HostPortCondition(("8000-8999", "9090")), publishing(9090), []),
    (ALLOW, HostPortCondition(("8000-8999", "9090")), publishing(80), [f"{PATH}.ports[1].hostPort"]),
]


def of_host(*, read_only):
    mounted = container(volume_mounts=(VolumeMount("v", "/v", read_only),), devices=(Device("/dev/ttyUSB0"),))
    return workload(mounted, volumes=(Volume("v", host_path=HostPathVolume("/srv//media/")),))


HOST_PATH, DEVICE = "spec.volumes[0].hostPath", f"{PATH}.devices[0]"
HOST_ACCESS = [
    (DENY, HostAccessCondition(), nginx, []),
    (DENY, HostAccessCondition(), of_host(read_only=True), [HOST_PATH, DEVICE]),
    (DENY, HostAccessCondition(paths=("/srv/media",)), of_host(read_only=True), [HOST_PATH]),
    (DENY, HostAccessCondition(require_read_only=True), of_host(read_only=True), []),
    (DENY, HostAccessCondition(require_read_only=True), of_host(read_only=False), [HOST_PATH]),
    (ALLOW, HostAccessCondition(devices=("/dev/ttyUSB*",)), of_host(read_only=True), [HOST_PATH]),
    (ALLOW, HostAccessCondition(("/srv/*",), ("/dev/ttyUSB*",)), of_host(read_only=False), []),
]
HOST_NAMESPACES += [
    (DENY, HostNamespaceCondition(), of_host(read_only=True), [HOST_PATH, DEVICE]),
    (DENY, HostNamespaceCondition(network=True, pid=True, ipc=True), of_host(read_only=True), []),
]


def storing(size):
    return workload(volumes=(Volume("data", EphemeralVolume(size)),))


SIZE = "spec.volumes[0].ephemeral.sizeLimit"
KNOWING = Container(
    "main", "web:1", env=(EnvVar("A", "a"), EnvVar("B", value_from=ValueSource(SecretKeyReference("db", "key"))))
)
VOLUMES = [
    (DENY, VolumeCondition(("ephemeral",)), storing(1), ["spec.volumes[0]"]),
    (DENY, VolumeCondition(("secret",)), storing(1), []),
    (DENY, VolumeCondition(("secret",)), workload(KNOWING), ["spec.containers[0].env[1].valueFrom"]),
    (DENY, VolumeCondition(), nginx, []),
    (DENY, VolumeCondition(max_size_bytes=100), storing(101), [SIZE]),
    (DENY, VolumeCondition(max_size_bytes=100), storing(0), [SIZE]),
    (DENY, VolumeCondition(max_size_bytes=100), storing(100), []),
    (ALLOW, VolumeCondition(("ephemeral",)), storing(1), []),
    (ALLOW, VolumeCondition(("secret",)), storing(1), ["spec.volumes[0]"]),
    (ALLOW, VolumeCondition(("*",)), workload(volumes=(Volume("unknown"),)), []),
    (ALLOW, VolumeCondition(("*",), 100), workload(volumes=(Volume("unknown"),)), []),
    (ALLOW, VolumeCondition(("ephemeral",)), workload(volumes=(Volume("unknown"),)), ["spec.volumes[0]"]),
]


def asking(requests=None, limits=None):
    amounts = Resources(ResourceAmounts(**requests or {}), ResourceAmounts(**limits or {}))
    return WorkloadSpec(containers=(container(resources=amounts),), replicas=3)


RES = f"{PATH}.resources"
cpu, memory = {"cpu_millis": 500}, {"memory_bytes": 100}
RESOURCES = [
    (DENY, ResourceCondition(require_limits=("cpu", "memory")), asking(limits=memory), [f"{RES}.limits.cpu"]),
    (DENY, ResourceCondition(require_limits=("cpu", "memory")), asking(limits=cpu | memory), []),
    (DENY, ResourceCondition(require_limits=("memory", "pids")), nginx, []),
    (DENY, ResourceCondition(require_requests=("storage",)), nginx, [f"{RES}.requests.storage"]),
    (DENY, ResourceCondition(max_limits=ResourceAmounts(cpu_millis=400)), asking(limits=cpu), [f"{RES}.limits.cpu"]),
    (DENY, ResourceCondition(max_limits=ResourceAmounts(cpu_millis=500)), asking(limits=cpu), []),
    (DENY, ResourceCondition(max_limits=ResourceAmounts(cpu_millis=500)), asking(), [f"{RES}.limits.cpu"]),
    (DENY, ResourceCondition(min_limits=ResourceAmounts(memory_bytes=101)), asking(limits=memory),
     [f"{RES}.limits.memory"]),
    (DENY, ResourceCondition(max_requests=ResourceAmounts(memory_bytes=99)), asking(memory),
     [f"{RES}.requests.memory"]),
    (DENY, ResourceCondition(min_requests=ResourceAmounts(memory_bytes=100)), asking(memory), []),
    (DENY, ResourceCondition(max_limit_percent_of_request=200), asking(memory, {"memory_bytes": 201}),
     [f"{RES}.limits.memory"]),
    (DENY, ResourceCondition(max_limit_percent_of_request=200), asking(memory, {"memory_bytes": 200}), []),
    (DENY, ResourceCondition(max_replicas=2), asking(), ["spec.replicas"]),
    (DENY, ResourceCondition(max_replicas=3), asking(), []),
    (DENY, ResourceCondition(max_replicas=3), workload(completion=Completion(parallelism=4)),
     ["spec.completion.parallelism"]),
    (DENY, ResourceCondition(("db",), require_limits=("cpu",)), asking(), []),
    (DENY, ResourceCondition(("we*",), require_limits=("cpu",)), asking(), [f"{RES}.limits.cpu"]),
    (ALLOW, ResourceCondition(max_limits=ResourceAmounts(cpu_millis=500)), asking(limits=cpu), []),
    (ALLOW, ResourceCondition(max_limits=ResourceAmounts(cpu_millis=400)), asking(limits=cpu), [f"{RES}.limits.cpu"]),
]  # fmt: skip


def selecting(**labels):
    return workload(placement=Placement(node_selector=labels))


SELECTOR = "spec.placement.nodeSelector"
NODE_SELECTOR = [
    (DENY, NodeSelectorCondition({"pool": "gpu-*"}), selecting(pool="gpu-a"), []),
    (DENY, NodeSelectorCondition({"pool": "gpu-*"}), selecting(pool="cpu"), [f"{SELECTOR}.pool"]),
    (DENY, NodeSelectorCondition({"pool": "gpu-*"}), nginx, [f"{SELECTOR}.pool"]),
    (DENY, NodeSelectorCondition(forbidden=("node",)), selecting(node="n1"), [f"{SELECTOR}.node"]),
    (DENY, NodeSelectorCondition(forbidden=("node",)), selecting(pool="x"), []),
    (ALLOW, NodeSelectorCondition({"pool": ""}), selecting(pool="x"), []),
    (ALLOW, NodeSelectorCondition({"pool": "*"}), nginx, [f"{SELECTOR}.pool"]),
]


def going(*rules):
    return dataclasses.replace(nginx, egress=Egress(rules))


OPENED = "spec.egress.allow[0]"
HOME = EgressRule("10.1.0.0/16", (5432,))
MAIL = EgressRule(host="mail.example.com", ports=(25, 587))
ANY_NAME = EgressRule(host="*.example.com")
EGRESS = [
    (DENY, EgressCondition(("10.0.0.0/8",)), nginx, ["spec.egress"]),
    (DENY, EgressCondition(("10.0.0.0/8",)), going(), []),
    (DENY, EgressCondition(("10.0.0.0/8",)), going(HOME), [OPENED]),
    (DENY, EgressCondition(("10.1.7.0/24",)), going(HOME), [OPENED]),
    (DENY, EgressCondition(("10.2.0.0/16", "2001:db8::/32")), going(HOME), []),
    (DENY, EgressCondition(("0.0.0.0/0",)), going(EgressRule("::/0")), []),
    (DENY, EgressCondition(ports=("1-1023",)), going(HOME, MAIL), ["spec.egress.allow[1]"]),
    (DENY, EgressCondition(("mail.example.com",)), going(ANY_NAME), [OPENED]),
    (DENY, EgressCondition(("*.example.com",)), going(MAIL), [OPENED]),
    (DENY, EgressCondition(("example.com", "*.other.com", "10.0.0.0/8")), going(MAIL), []),
    (ALLOW, EgressCondition(("10.0.0.0/8",)), nginx, ["spec.egress"]),
    (ALLOW, EgressCondition(("*",)), nginx, []),
    (ALLOW, EgressCondition(("10.0.0.0/8",)), going(HOME), []),
    (ALLOW, EgressCondition(("10.1.7.0/24",)), going(HOME), [OPENED]),
    (ALLOW, EgressCondition(("10.0.0.0/8",), ("5000-6000",)), going(HOME), []),
    (ALLOW, EgressCondition(("10.0.0.0/8",), ("80",)), going(HOME), [OPENED]),
    (ALLOW, EgressCondition(ports=("25",)), going(MAIL), [OPENED]),
    (ALLOW, EgressCondition(ports=("25",)), going(ANY_NAME), [OPENED]),
    (ALLOW, EgressCondition(("*.example.com",)), going(MAIL, ANY_NAME), []),
    (ALLOW, EgressCondition(("mail.example.com",)), going(ANY_NAME), [OPENED]),
    (ALLOW, EgressCondition(("2001:db8::/32",)), going(EgressRule("2001:db8:1::/48")), []),
    (ALLOW, EgressCondition(("0.0.0.0/0",)), going(EgressRule("2001:db8:1::/48")), [OPENED]),
]


def profiled(field, **values):
    return workload(secured(**{field: SecurityProfile(**values)}))


def context(**fields):
    return SecurityContextCondition(**fields)


SECURITY_CONTEXT = [
    (DENY, context(run_as_non_root=True), workload(secured(run_as_non_root=True)), []),
    (DENY, context(run_as_non_root=True), workload(secured(run_as_user=1000)), []),
    (DENY, context(run_as_non_root=True), nginx, [f"{CONTEXT}.runAsNonRoot"]),
    (DENY, context(run_as_non_root=True), workload(secured(run_as_user=0, run_as_non_root=True)),
     [f"{CONTEXT}.runAsNonRoot"]),
    (DENY, context(run_as_user=("1000-1999", "5")), workload(secured(run_as_user=5)), []),
    (DENY, context(run_as_user=("1000-1999",)), workload(secured(run_as_user=0)), [f"{CONTEXT}.runAsUser"]),
    (DENY, context(run_as_user=("0-9",)), nginx, [f"{CONTEXT}.runAsUser"]),
    (DENY, context(run_as_group=("1-9",)), workload(secured(run_as_group=1)), []),
    (DENY, context(run_as_group=("1-9",)), workload(secured(run_as_group=10)), [f"{CONTEXT}.runAsGroup"]),
    (DENY, context(read_only_root_filesystem=True), nginx, [f"{CONTEXT}.readOnlyRootFilesystem"]),
    (DENY, context(read_only_root_filesystem=True), workload(secured(read_only_root_filesystem=True)), []),
    (DENY, context(seccomp_types=("RuntimeDefault", "Strict")), nginx, []),
    (DENY, context(seccomp_types=("RuntimeDefault", "Strict")), profiled("seccomp_profile", type="Unconfined"),
     [f"{CONTEXT}.seccompProfile.type"]),
    (DENY, context(app_armor_types=("RuntimeDefault",)), nginx, []),
    (DENY, context(app_armor_types=("RuntimeDefault",)), profiled("app_armor_profile", type="Unconfined"),
     [f"{CONTEXT}.appArmorProfile.type"]),
    (DENY, context(se_linux=SELinuxCondition(types=("container_*",))),
     workload(secured(se_linux_options=SELinuxOptions(type="container_t"))), []),
    (DENY, context(se_linux=SELinuxCondition(types=("container_*",))),
     workload(secured(se_linux_options=SELinuxOptions(type="spc_t"))), [f"{CONTEXT}.seLinuxOptions.type"]),
    (DENY, context(se_linux=SELinuxCondition(levels=("s0",), users=("u",), roles=("r",))),
     workload(secured(se_linux_options=SELinuxOptions(user="u", role="r"))), [f"{CONTEXT}.seLinuxOptions.level"]),
    (DENY, context(runtime_classes=("gvisor", "kata")), nginx, [f"{CONTEXT}.runtimeClassName"]),
    (DENY, context(runtime_classes=("gvisor", "kata")), workload(secured(runtime_class_name="kata")), []),
    (DENY, context(runtime_classes=("runc",)), nginx, []),
    (DENY, context(runtime_classes=("runc",)), workload(container(image="", process=("sh",))),
     [f"{CONTEXT}.runtimeClassName"]),
    (DENY, context(sysctls=("net.ipv4.*",)), workload(secured(sysctls=(Sysctl("net.ipv4.tcp_syncookies", "1"),))), []),
    (DENY, context(sysctls=("net.ipv4.*",)), workload(secured(sysctls=(Sysctl("kernel.msgmax", "1"),))),
     [f"{CONTEXT}.sysctls"]),
    (DENY, context(forbidden_sysctls=("kernel.*",)), workload(secured(sysctls=(Sysctl("kernel/msgmax", "1"),))),
     [f"{CONTEXT}.sysctls"]),
    (DENY, context(containers=("db",), run_as_non_root=True), nginx, []),
    (DENY, context(run_as_non_root=True), workload(security_context=SecurityContext(run_as_non_root=True)), []),
    (DENY, context(run_as_user=("1-9",)), workload(security_context=SecurityContext(run_as_user=0)),
     ["spec.securityContext.runAsUser"]),
    (ALLOW, context(run_as_non_root=True), workload(secured(run_as_user=1)), []),
    (ALLOW, context(run_as_non_root=True), nginx, [f"{CONTEXT}.runAsNonRoot"]),
]  # fmt: skip
process = workload(container(image="", process=("/usr/bin/python3", "-m", "http.server")))
SOURCES = [
    (DENY, SourceCondition(("process",)), process, [f"{PATH}.process"]),
    (DENY, SourceCondition(("process",)), nginx, []),
    (DENY, SourceCondition(("process",), ("/usr/bin/*",)), process, [f"{PATH}.process"]),
    (DENY, SourceCondition(("process",), ("/opt/*",)), process, []),
    (ALLOW, SourceCondition(("image",)), nginx, []),
    (ALLOW, SourceCondition(("image",)), workload(container(image="", module="m")), [f"{PATH}.module"]),
]
CEL = [
    (DENY, "spec.replicas > 5", workload(), []),
    (DENY, "spec.replicas == 1", workload(), [""]),
    (DENY, "spec.containers.exists(c, c.image.endsWith(':latest'))", nginx, []),
    (DENY, "actor.role == 'operator' && metadata.namespace == 'default'", nginx, [""]),
    (DENY, "actor.role == 'operator' && metadata.namespace == 'other'", nginx, []),
    (DENY, "actor.name == 'user/bob'", nginx, []),
    (DENY, "has(spec.securityContext)", nginx, []),
    (DENY, "spec.containers[0].resources.limits.memory > 1000000", nginx, [""]),
    (DENY, "!('team' in metadata.labels)", nginx, [""]),
    (DENY, "metadata.labels.team == 'x'", nginx, [""]),  # the label is missing, so evaluation fails and the rule denies
    (ALLOW, "spec.type == 'service'", nginx, []),
    (ALLOW, "spec.type == 'job'", nginx, [""]),
    (ALLOW, "spec.nope == 'job'", nginx, ["", ""]),
]

TABLES = {
    "images": IMAGES,
    "registries": REGISTRIES,
    "signatures": SIGNATURES,
    "capabilities": CAPABILITIES,
    "privileged": PRIVILEGED,
    "host_namespaces": HOST_NAMESPACES,
    "host_ports": HOST_PORTS,
    "host_access": HOST_ACCESS,
    "volumes": VOLUMES,
    "resources": RESOURCES,
    "node_selector": NODE_SELECTOR,
    "egress": EGRESS,
    "security_context": SECURITY_CONTEXT,
    "sources": SOURCES,
    "cel": CEL,
}
ROWS = [(name, *row) for name, rows in TABLES.items() for row in rows]


@pytest.mark.parametrize(("name", "effect", "condition", "spec", "paths"), ROWS)
def test_condition_reports_the_matching_field_paths(name, effect, condition, spec, paths):
    assert found(rule(effect, **{name: condition}), spec) == paths


@pytest.mark.parametrize(
    ("name", "condition", "path"),
    [
        ("registries", RegistryCondition(("evil.example",)), "spec.initContainers[0].image"),
        ("privileged", PrivilegedCondition(), "spec.initContainers[0].securityContext.privileged"),
        (
            "security_context",
            SecurityContextCondition(run_as_user=("7",)),
            "spec.securityContext.runAsUser",
        ),
        (
            "security_context",
            SecurityContextCondition(run_as_group=("7",)),
            "spec.initContainers[0].securityContext.supplementalGroups",
        ),
        ("resources", ResourceCondition(require_limits=("memory",)), "spec.initContainers[0].resources.limits.memory"),
        ("cel", "spec.containers.exists(c, c.image.startsWith('evil'))", ""),
    ],
)
def test_an_init_container_escapes_no_rule(name, condition, path):
    context = SecurityContext(privileged=True, user="root", supplemental_groups=("0",))
    first = Container("first", "evil.example/a:1", security_context=context, resources=Resources(unlimited=True))
    spec = workload(init_containers=(first,), security_context=SecurityContext(run_as_user=7, run_as_group=7))
    assert found(rule(DENY, **{name: condition}), spec) == [path]


@pytest.mark.parametrize(
    ("condition", "is_denied"),
    [
        (ResourceCondition(max_limits=ResourceAmounts(memory_bytes=2**30)), True),
        (ResourceCondition(max_limit_percent_of_request=400), True),
        (ResourceCondition(min_limits=ResourceAmounts(memory_bytes=2**20)), False),
    ],
)
def test_unlimited_resources_exceed_every_amount(condition, is_denied):
    spec = workload(container(resources=Resources(unlimited=True)))
    assert found(rule(DENY, resources=condition), spec) == [f"{PATH}.resources.limits.memory"] * is_denied


def test_the_default_policy_accepts_unlimited_containers_until_its_label_is_removed():
    spec = workload(container(resources=Resources(unlimited=True)))
    assert not PolicySet(default_policies()).evaluate(Metadata("w"), spec, actor=None).denials
    own = [dataclasses.replace(each, metadata=Metadata(each.metadata.name)) for each in default_policies()]
    assert PolicySet(own).evaluate(Metadata("w"), spec, actor=None).denials


def test_there_is_a_table_for_every_condition():
    from cloudless.core.policy import CONDITIONS

    assert set(TABLES) == set(CONDITIONS) - {"ingress_hosts"}  # not about workloads: see test_ingress_feed.py


@pytest.mark.parametrize("name", sorted(TABLES))
def test_every_table_has_a_workload_that_passes_and_one_that_does_not(name):
    for effect in (DENY, ALLOW):
        outcomes = {bool(paths) for e, _, _, paths in TABLES[name] if e is effect}
        assert outcomes == {True, False}, (name, effect)
