"""The fields of a Kubernetes Pod keep their meaning."""

from __future__ import annotations

import textwrap

import pytest

from cloudless.core.rules import defaults
from cloudless.core.spec import (
    ConfigMapKeyReference,
    ConfigMapVolume,
    Device,
    DnsConfig,
    EnvReference,
    EnvSource,
    EnvVar,
    EphemeralVolume,
    ExecProbe,
    FieldReference,
    FileItem,
    Hook,
    HostAlias,
    HostPathVolume,
    LabelRequirement,
    NodeAffinity,
    Ordinals,
    ResourceFieldReference,
    RestartPolicyKind,
    SecretReference,
    SecretVolume,
    Substitution,
    ValueSource,
    VolumeMount,
    VolumeTemplate,
    WorkloadType,
)
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.translated.config_digest import CONFIG_DIGEST
from cloudless.manifest import Parsed, Source, parse


def read(*documents: str) -> Parsed:
    parsed = parse([Source("k.yaml", "\n---\n".join(map(textwrap.dedent, documents)))])
    assert [str(problem) for problem in parsed.problems] == []
    return parsed


def pod(container: str = "", spec: str = "", more: str = "") -> str:
    containers = f"[{{name: main, image: 'web:1', {container}}}, {more}]"
    return f"{{apiVersion: v1, kind: Pod, metadata: {{name: web}}, spec: {{containers: {containers}, {spec}}}}}"


def spec_of(*documents: str):
    return read(*documents).manifests[0].spec


def warnings(*documents: str) -> str:
    return "\n".join(map(str, read(*documents).warnings))


def config(data: str) -> str:
    return f"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: site}}, data: {{{data}}}}}"


def controller(kind: str, *, labels: str = "", template: str = "app: web", spec: str = "", pod: str = "") -> str:
    inner = f"{{metadata: {{labels: {{{template}}}}}, spec: {{containers: [{{name: main, image: a}}], {pod}}}}}"
    head = f"apiVersion: apps/v1, kind: {kind}, metadata: {{name: web, labels: {{{labels}}}}}"
    return f"{{{head}, spec: {{template: {inner}, {spec}}}}}"


def test_a_pod_has_its_name_as_host_name_and_never_runs_twice():
    spec = spec_of(pod("env: [{name: ME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]"))
    assert (spec.type, spec.replicas, spec.hostname, spec.rollout.strategy) == (
        WorkloadType.SERVICE,
        1,
        "web",
        "Recreate",
    )
    assert spec.containers[0].env == (EnvVar("ME", "web"),)
    once = spec_of(pod(spec="restartPolicy: Never")).restart_policy
    assert (once.policy, once.keep_finished) == (RestartPolicyKind.NEVER, True)
    bounded = spec_of(pod(spec="restartPolicy: Never, activeDeadlineSeconds: 9"))
    assert (bounded.type, bounded.completion.active_deadline_ms) == (WorkloadType.JOB, 9000)


@pytest.mark.parametrize(
    ("kind", "template"), [("Deployment", "role: admin"), ("ReplicaSet", "a: b"), ("Job", ""), ("DaemonSet", "")]
)
def test_replicas_do_not_have_their_controllers_labels(kind, template):
    (manifest,) = read(controller(kind, labels="app: shop", template=template)).manifests
    assert manifest.metadata.labels["app"] == "shop"
    assert "app" not in replica_labels(manifest.metadata, manifest.spec)


def test_a_container_without_limits_gets_none_and_a_limit_is_also_the_request():
    bare = defaults.spec_of(spec_of(pod())).containers[0].resources
    assert (bare.limits.memory_bytes, bare.limits.pids) == (0, 0)
    limited = defaults.spec_of(spec_of(pod("resources: {limits: {memory: 1Gi, cpu: 2}}"))).containers[0].resources
    assert (limited.requests.memory_bytes, limited.requests.cpu_millis) == (2**30, 2000)


@pytest.mark.parametrize(
    ("cpu", "memory", "wanted"),
    [
        (".5", "129M", (500, 129_000_000)),
        ("1.", "129e6", (1000, 129_000_000)),
        ("1e3", "1.1Gi", (1_000_000, 1_181_116_007)),
        ("100u", "128974848000m", (1, 123 * 2**20)),
        ("0", "'0'", (0, 0)),
    ],
)
def test_quantities_are_rounded_up(cpu, memory, wanted):
    requests = (
        spec_of(pod(f"resources: {{requests: {{cpu: {cpu}, memory: {memory}}}}}")).containers[0].resources.requests
    )
    assert (requests.cpu_millis, requests.memory_bytes) == wanted


def test_the_environment_is_left_for_the_node_to_substitute():
    container = """args: [$(A), $$A], envFrom: [{prefix: X_, secretRef: {name: db, optional: yes}}], env: [
        {name: A, value: pa$$word}, {name: EMPTY, value: },
        {name: B, valueFrom: {configMapKeyRef: {name: site, key: b}}},
        {name: IP, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: status.podIP}}},
        {name: SA, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}},
        {name: DISK, valueFrom: {resourceFieldRef: {resource: limits.ephemeral-storage, divisor: "0"}}}]"""
    (main,) = spec_of(pod(container)).containers
    assert (main.substitution, main.args) == (Substitution.KUBERNETES, ("$(A)", "$$A"))
    assert main.env_from == (EnvSource("X_", secret_ref=EnvReference("db", optional=True)),)
    assert main.env == (
        EnvVar("A", "pa$$word"),
        EnvVar("EMPTY"),
        EnvVar("B", value_from=ValueSource(config_map_key_ref=ConfigMapKeyReference("site", "b"))),
        EnvVar("IP", value_from=ValueSource(field_ref=FieldReference("status.podIP"))),
        EnvVar("SA", "default"),
        EnvVar("DISK", value_from=ValueSource(resource_field_ref=ResourceFieldReference("", "limits.storage"))),
    )


def test_the_digest_changes_only_with_the_values_that_the_pod_uses():
    user = pod(
        "env: [{name: A, valueFrom: {configMapKeyRef: {name: site, key: a}}}]",
        "volumes: [{name: v, configMap: {name: site, items: [{key: b, path: b}]}}]",
    )

    def digest(data: str) -> str:
        return spec_of(config(data), user).replica_annotations[CONFIG_DIGEST]

    assert digest("a: x, b: y") == digest("b: y, a: x, unused: z")
    assert len({digest("a: x, b: y"), digest("a: X, b: y"), digest("a: x, b: Y")}) == 3
    assert CONFIG_DIGEST not in spec_of(user).replica_annotations
    assert "has no key 'b', so the replica will not start" in warnings(config("a: x"), user)


def test_volumes():
    volumes = """securityContext: {fsGroup: 999, supplementalGroups: [5]}, volumes: [
        {name: tools, configMap: {name: tools, defaultMode: 0755, items: [{key: a, path: bin/a, mode: 256}]}},
        {name: key, secret: {secretName: tls.example.com}},
        {name: shm, emptyDir: {medium: Memory, sizeLimit: 256Mi}}, {name: bare},
        {name: data, persistentVolumeClaim: {claimName: data, readOnly: true}},
        {name: logs, hostPath: {path: /var/log/, type: Directory}},
        {name: all, projected: {sources: [{secret: {name: a}}, {serviceAccountToken: {path: token}},
            {downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}]}}]"""
    document = pod("volumeMounts: [{name: data, mountPath: data, subPath: a}]", volumes)
    spec = spec_of(document)
    tools, key, shm, bare, data, logs, projected = spec.volumes
    assert tools.config_map == ConfigMapVolume("tools", (FileItem("a", "bin/a", 0o400),), 0o755)
    assert key.secret == SecretVolume("tls.example.com", default_mode=0o644)
    assert shm.ephemeral == EphemeralVolume(2**28, memory=True, mode=0o1777)
    assert bare.ephemeral == EphemeralVolume(mode=0o777)
    assert (data.persistent.name, logs.host_path) == ("data", HostPathVolume("/var/log", "Directory"))
    assert (projected.projected.secrets[0].name, projected.projected.downward[0].path) == ("a", "labels")
    assert spec.containers[0].volume_mounts == (VolumeMount("data", "/data", read_only=True, sub_path="a"),)
    assert (spec.security_context.fs_group, spec.security_context.supplemental_groups) == (999, ("5",))
    assert "sources[1].serviceAccountToken: ignored: there is no Kubernetes API" in warnings(document)


def test_a_stateful_set_has_ordinals_and_a_volume_for_each():
    fields = """serviceName: db, podManagementPolicy: Parallel, ordinals: {start: 1}, replicas: 3,
        updateStrategy: {rollingUpdate: {partition: 2}}, volumeClaimTemplates: [
        {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]"""
    spec = spec_of(controller("StatefulSet", spec=fields, pod="volumes: [{name: data, emptyDir: {}}]"))
    assert (spec.ordinals, spec.subdomain) == (Ordinals(1, parallel=True, partition=2), "db")
    assert [(each.name, each.persistent.per_replica) for each in spec.volumes] == [("data", VolumeTemplate(2**30))]


def test_init_containers_sidecars_and_the_hooks_of_each_container():
    hooks = "lifecycle: {postStart: {exec: {command: [up]}}, preStop: {exec: {command: [down]}}}"
    init = "initContainers: [{name: first, image: a}, {name: proxy, image: b, restartPolicy: Always}]"
    spec = spec_of(pod(hooks, init))
    assert [(each.name, each.sidecar) for each in spec.init_containers] == [("first", False), ("proxy", True)]
    (main,) = spec.containers
    assert (main.post_start, main.pre_stop) == ((Hook(ExecProbe(("up",))),), (Hook(ExecProbe(("down",))),))
    assert spec.termination.pre_stop is None


def test_two_containers_may_declare_the_same_port():
    ports = "ports: [{containerPort: 80}]"
    spec = spec_of(pod(ports, more=f"{{name: second, image: a, {ports}}}"))
    assert [len(each.ports) for each in spec.containers] == [1, 0]


def test_zero_means_the_default_in_a_probe_and_no_wait_in_a_grace_period():
    probe = "livenessProbe: {httpGet: {path: healthz, port: 80}, periodSeconds: 0, failureThreshold: 0}"
    spec = defaults.spec_of(spec_of(pod(probe, "terminationGracePeriodSeconds: 0")))
    found = spec.containers[0].liveness_probe
    assert (found.http.path, found.period_ms, found.timeout_ms, found.failure_threshold) == (
        "/healthz",
        10_000,
        1000,
        3,
    )
    assert spec.termination.grace_period_ms == 1


def test_gpus_are_cdi_devices():
    document = pod("resources: {requests: {nvidia.com/gpu: 2}, limits: {nvidia.com/gpu: 2}}")
    assert spec_of(document).containers[0].devices == (Device(cdi="nvidia.com/gpu", count=2),)
    shared = spec_of(pod("resources: {limits: {nvidia.com/gpu.shared: 1}}"))
    assert shared.containers[0].devices == (Device(cdi="nvidia.com/gpu", count=1, shared=True),)


def test_set_based_node_affinity():
    affinity = """affinity: {nodeAffinity: {
        requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
            {matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}]},
            {matchFields: [{key: metadata.name, operator: NotIn, values: [n1]}]}]},
        preferredDuringSchedulingIgnoredDuringExecution: [
            {weight: 5, preference: {matchExpressions: [{key: cores, operator: Gt, values: ["4"]}]}}]}}"""
    assert spec_of(pod(spec=affinity)).placement.node_affinity == (
        NodeAffinity((LabelRequirement("arch", "In", ("amd64", "arm64")),), required=True),
        NodeAffinity((LabelRequirement("node", "NotIn", ("n1",)),), required=True),
        NodeAffinity((LabelRequirement("cores", "Gt", ("4",)),), weight=5),
    )


def test_names_and_the_resolver():
    fields = """hostname: a, subdomain: b, hostAliases: [{ip: 192.0.2.1, hostnames: [c]}], dnsPolicy: None,
        dnsConfig: {nameservers: [192.0.2.2], options: [{name: ndots, value: "2"}, {name: edns0}]}"""
    spec = spec_of(pod(spec=fields))
    assert (spec.hostname, spec.subdomain, spec.host_aliases) == ("a", "b", (HostAlias("192.0.2.1", ("c",)),))
    assert spec.dns == DnsConfig(("192.0.2.2",), options=("ndots:2", "edns0"), replace=True)


def test_a_service_account_gives_its_pull_secrets_to_a_pod_that_has_none():
    account = "{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}, imagePullSecrets: [{name: registry}]}"
    assert spec_of(account, pod(spec="serviceAccountName: robot")).image_pull_secrets == (SecretReference("registry"),)
    own = pod(spec="serviceAccountName: robot, imagePullSecrets: [{name: mine}]")
    assert spec_of(account, own).image_pull_secrets == (SecretReference("mine"),)
    assert "spec.serviceAccountName: the ServiceAccount is not in these files" in warnings(own)


def test_a_reference_to_a_service_variable_gets_a_warning():
    assert "$(DB_SERVICE_HOST) stays as it is" in warnings(pod("args: [--db=$(DB_SERVICE_HOST)]"))


def test_an_empty_unknown_field_is_only_a_warning():
    assert "spec.hostNetwrok: unknown field 'hostNetwrok'; did you mean 'hostNetwork'?" in warnings(
        pod(spec="hostNetwrok: false")
    )
