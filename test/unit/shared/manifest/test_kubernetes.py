"""Kubernetes workloads and services keep their meaning, and an unsupported field is named."""

from __future__ import annotations

import pytest
import yaml

from cloudless.core.service import ServicePort, ServiceSpec, SessionAffinity
from cloudless.core.spec import (
    NO_RETRIES,
    Affinity,
    AntiAffinity,
    ConcurrencyPolicy,
    ExecProbe,
    HttpProbe,
    Metadata,
    Probe,
    Protocol,
    RestartPolicyKind,
    SpreadConstraint,
    Toleration,
    WorkloadType,
)
from cloudless.manifest import Parsed, Source, parse


def read(*documents: dict | str) -> Parsed:
    texts = [each if isinstance(each, str) else yaml.safe_dump(each) for each in documents]
    return parse([Source("k.yaml", "\n---\n".join(texts))])


def problems(*documents: dict | str) -> list[str]:
    return [f"{problem.path}: {problem.message}; {problem.remedy}" for problem in read(*documents).problems]


def deployment(kind="Deployment", *, container=None, pod=None, **spec):
    one = {"name": "main", "image": "web:1", **(container or {})}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [one], **(pod or {})}}
    selector = {"matchLabels": {"app": "web"}}
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": "web"},
        "spec": {"selector": selector, "template": template, **spec},
    }


def webhooks(*policies):
    hooks = [{"name": f"hook{index}", "failurePolicy": each} for index, each in enumerate(policies)]
    return {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "webhooks": hooks}


def only(parsed):
    assert [str(problem) for problem in parsed.problems] == []
    (manifest,) = parsed.manifests
    return manifest


def test_a_deployment_is_a_service_workload_with_its_pods_labels():
    document = deployment(replicas=5, minReadySeconds=3, progressDeadlineSeconds=90, revisionHistoryLimit=10)
    document["metadata"] |= {"namespace": "shop", "labels": {"team": "a"}, "uid": "x", "generation": 3}
    document["metadata"]["annotations"] = {"deployment.kubernetes.io/revision": "3", "note": "n"}
    document["status"] = {"readyReplicas": 5}
    manifest = only(read(document))
    assert manifest.metadata == Metadata("web", "shop", {"team": "a", "app": "web"}, {"note": "n"})
    spec = manifest.spec
    assert (spec.type, spec.replicas, spec.termination.grace_period_ms) == (WorkloadType.SERVICE, 5, 30_000)
    assert (spec.rollout.min_ready_ms, spec.rollout.progress_deadline_ms) == (3_000, 90_000)


@pytest.mark.parametrize(
    ("replicas", "surge", "unavailable", "wanted"),
    [
        (4, "25%", "25%", (1, 1)),
        (5, "25%", "30%", (2, 1)),
        (3, 2, 0, (2, 0)),
        (None, "100%", "0%", (1, 0)),
        (3, 0, "10%", (0, 1)),
        (9, None, None, (3, 2)),
    ],
)
def test_shares_of_replicas_are_rounded_as_kubernetes_does(replicas, surge, unavailable, wanted):
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}
    spec = {"strategy": strategy} | ({} if replicas is None else {"replicas": replicas})
    rollout = only(read(deployment(**spec))).spec.rollout
    assert (rollout.max_surge, rollout.max_unavailable) == wanted


def test_probes_hooks_resources_and_security_context():
    container = {
        "ports": [{"name": "http", "containerPort": 80, "hostPort": 8080, "protocol": "TCP"}],
        "resources": {"requests": {"cpu": "100m"}, "limits": {"memory": "1Gi", "ephemeral-storage": "2Gi"}},
        "startupProbe": {"tcpSocket": {"port": "http"}, "failureThreshold": 30},
        "livenessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 5, "periodSeconds": 7},
        "readinessProbe": {"httpGet": {"path": "/ok", "port": 80, "httpHeaders": [{"name": "Host", "value": "x"}]}},
        "lifecycle": {"preStop": {"sleep": {"seconds": 3}}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "terminationMessagePath": "/dev/termination-log",
    }
    pod = {
        "runtimeClassName": "runc",
        "securityContext": {"runAsUser": 7, "runAsNonRoot": True},
        "dnsPolicy": "ClusterFirst",
    }
    spec = only(read(deployment(container=container, pod=pod))).spec
    (main,) = spec.containers
    assert (main.ports[0].name, main.ports[0].container_port, main.ports[0].host_port) == ("http", 80, 8080)
    assert (main.resources.requests.cpu_millis, main.resources.limits.storage_bytes) == (100, 2**31)
    assert main.startup_probe.tcp.port == "http"
    assert main.liveness_probe == Probe(exec=ExecProbe(("true",)), initial_delay_ms=5_000, period_ms=7_000)
    assert main.readiness_probe.http == HttpProbe("/ok", "80", headers={"Host": "x"})
    assert spec.termination.pre_stop.sleep_ms == 3_000
    assert main.security_context.capabilities.drop == ("ALL",)
    assert main.security_context.seccomp_profile.type == "RuntimeDefault"
    context = spec.security_context
    assert (context.run_as_user, context.run_as_non_root, context.runtime_class_name) == (7, True, "runc")
    assert only(read(deployment(pod={"hostNetwork": True}))).spec.security_context.host_network


def test_kubernetes_placement_fields():
    term = {"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": "topology.kubernetes.io/zone"}
    hard, soft = "requiredDuringSchedulingIgnoredDuringExecution", "preferredDuringSchedulingIgnoredDuringExecution"
    expression = {"key": "kubernetes.io/arch", "operator": "In", "values": ["arm64"]}
    pod = {
        "nodeSelector": {"disk": "ssd", "kubernetes.io/hostname": "n1"},
        "affinity": {
            "nodeAffinity": {hard: {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}},
            "podAffinity": {soft: [{"weight": 40, "podAffinityTerm": term}]},
            "podAntiAffinity": {hard: [term]},
        },
        "tolerations": [{"key": "battery", "operator": "Exists", "effect": "NoSchedule"}],
        "topologySpreadConstraints": [
            {
                "maxSkew": 2,
                "topologyKey": "kubernetes.io/hostname",
                "whenUnsatisfiable": "DoNotSchedule",
                "labelSelector": {"matchLabels": {"app": "web"}},
            }
        ],
    }
    placement = only(read(deployment(pod=pod))).spec.placement
    assert placement.node_selector == {"disk": "ssd", "node": "n1", "arch": "arm64"}
    assert placement.affinity == (Affinity(match_labels={"app": "db"}, topology_key="zone", weight=40),)
    assert placement.anti_affinity == (AntiAffinity(match_labels={"app": "db"}, topology_key="zone", required=True),)
    (toleration,) = placement.tolerations
    assert toleration == Toleration("battery", "Exists", "", toleration.effect)
    assert placement.spread == (SpreadConstraint("node", 2, required=True),)


def test_the_other_kinds_of_workload():
    assert only(read(deployment("DaemonSet"))).spec.type is WorkloadType.SYSTEM
    state = only(read(deployment("StatefulSet", serviceName="web", replicas=3))).spec
    assert (state.type, state.rollout.max_surge, state.rollout.max_unavailable) == (WorkloadType.SERVICE, 0, 1)
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "a"}]}}
    run = {"template": template, "backoffLimit": 2, "completions": 5, "parallelism": 2, "activeDeadlineSeconds": 60}
    job = only(read({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "j"}, "spec": run})).spec
    assert (job.type, job.completion.completions, job.completion.active_deadline_ms) == (WorkloadType.JOB, 5, 60_000)
    assert (job.restart_policy.policy, job.restart_policy.max_retries) == (RestartPolicyKind.NEVER, 2)
    cron = {"schedule": "@daily", "timeZone": "Europe/Berlin", "jobTemplate": {"spec": run}}
    cron |= {"successfulJobsHistoryLimit": 5, "failedJobsHistoryLimit": 1}
    document = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "c"}, "spec": cron}
    schedule = only(read(document)).spec.schedule
    assert (schedule.cron, schedule.time_zone, schedule.history) == ("@daily", "Europe/Berlin", 5)
    assert schedule.concurrency is ConcurrencyPolicy.ALLOW


def test_services_secrets_lists_and_namespaces():
    ports = [{"name": "http", "port": 80, "targetPort": "web", "nodePort": 30080, "protocol": "TCP"}]
    spec = {"type": "NodePort", "selector": {"app": "web"}, "ports": ports, "sessionAffinity": "ClientIP"}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    bare = {"clusterIP": "None", "clusterIPs": ["None"], "selector": {"app": "web"}}
    headless = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "each"}, "spec": bare}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": "x"}}
    space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
    parsed = read({"apiVersion": "v1", "kind": "List", "items": [service, headless, secret, space]})
    assert parsed.problems == ()
    assert [each.spec for each in parsed.services] == [
        ServiceSpec(
            {"app": "web"},
            ports=(ServicePort("http", 80, "web", Protocol.TCP, 30080),),
            session_affinity=SessionAffinity.CLIENT_IP,
        ),
        ServiceSpec({"app": "web"}, headless=True),
    ]
    assert parsed.secrets[0].data == {"password": b"x"}


POD = "spec.template.spec"
MAIN = f"{POD}.containers[0]"


@pytest.mark.parametrize(
    ("document", "wanted"),
    [
        (deployment(pod={"restartPolicy": "Never"}), f"{POD}.restartPolicy: only Always is allowed here"),
        (deployment(pod={"volume": [1]}), f"{POD}.volume: unknown field 'volume'; did you mean 'volumes'?"),
        (deployment(container={"resources": {"limits": {"hugepages-2Mi": "4Mi"}}}), "limits.hugepages-2Mi: not supp"),
        (deployment(container={"resources": {"limits": {"memory": "1GB"}}}), "'1GB' is not a quantity"),
        (deployment(pod={"volumes": [{"name": "d", "rbd": {"pool": "a"}}]}), f"{POD}.volumes[0].rbd: not supported"),
        (deployment(pod={"shareProcessNamespace": True, "hostPID": True}), "cannot be combined with hostPID"),
        (deployment(selector={"matchLabels": {"app": "api"}}), "the template has no label app=api"),
        (deployment(paused=True), "spec.paused: not supported: the change would be rolled out; use `cloudlessctl"),
        (deployment(strategy={"type": "OnDelete"}), "can be updated by deletion"),
        (webhooks("Ignore", "Fail"), "its failurePolicy is not Ignore"),
        (deployment("Deploymnet"), "kind: unknown kind 'Deploymnet'; did you mean 'Deployment'?"),
        ({"apiVersion": "cert-manager.io/v1", "kind": "Certificate"}, "the kind Certificate is not supported"),
        ({"apiVersion": "v1", "kind": "LimitRange"}, "its limits would not be enforced"),
        ({"apiVersion": "v1", "kind": "ResourceQuota", "spec": {"scopes": ["BestEffort"]}}, "its whole namespace"),
        ({"apiVersion": "v1", "kind": "ResourceQuota", "spec": {"hard": {"count/jobs.batch": 1}}}, "counted by type"),
        (deployment(template="x"), "spec.template: expected a mapping, got the text 'x'"),
        (deployment(minReadySeconds="soon"), "spec.minReadySeconds: expected a whole number"),
        (deployment(container={"image": 7}), f"{MAIN}.image: expected text"),
        (deployment(container={"image": None}), f"{MAIN}.image: an image is required"),
        (deployment(container={"livenessProbe": {"httpGet": {"port": "a"}}}), f"{MAIN}.livenessProbe.httpGet.port: "),
        (deployment(container={"args": ["a", 7]}), f"{MAIN}.args[1]: expected text"),
        (deployment(pod={"nodeSelector": {"a b": "c"}}), f"{POD}.nodeSelector.a b: "),
        (deployment(replicas="2"), "spec.replicas: expected a whole number, got the text '2'; remove the quotes"),
        (deployment("DEPLOYMENT"), "did you mean 'Deployment'?"),
        (deployment(pod={"volumes": [{"name": "a"}, {"name": "a"}]}), f"already used by {POD}.volumes[0]"),
        (deployment(replicas=-1), "spec.replicas: "),
    ],
)  # fmt: skip
def test_untranslatable_fields_are_reported(document, wanted):
    found = problems(document)
    assert any(wanted in problem for problem in found), found


@pytest.mark.parametrize(
    ("spec", "wanted"),
    [
        ({"type": "Balancer"}, "spec.type: 'Balancer' is not a type of Service"),
        ({"externalIPs": ["192.0.2.1"]}, "spec.externalIPs: not supported"),
        ({"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"]}, "would be open to every address"),
        ({"ports": [{"port": 80, "protocol": "SCTP"}]}, "spec.ports[0].protocol: 'SCTP' is not one of TCP, UDP"),
    ],
)
def test_unsupported_service_fields_are_refused(spec, wanted):
    document = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}}
    found = problems(document | {"spec": {"selector": {"app": "web"}, "ports": [{"port": 80}], **spec}})
    assert any(wanted in problem for problem in found), found


def test_a_problem_has_the_line_of_the_file():
    text = yaml.safe_dump(deployment(container={"livenessProbe": {"httpGet": {"port": 80, "host": "x"}}}))
    (problem,) = read(text).problems
    assert text.splitlines()[problem.line - 1].strip() == "host: x"


def job_of(kind="Job", policy="Never", **fields):
    template = {"spec": {"restartPolicy": policy, "containers": [{"name": "main", "image": "a"}]}}
    run = {"template": template, **fields}
    spec = run if kind == "Job" else {"schedule": "@daily", "jobTemplate": {"spec": run}}
    return {"apiVersion": "batch/v1", "kind": kind, "metadata": {"name": "migrate"}, "spec": spec}


@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
@pytest.mark.parametrize("kind", ["Job", "CronJob"])
def test_a_job_without_retries_runs_once(kind, policy):
    restarts = only(read(job_of(kind, policy, backoffLimit=0))).spec.restart_policy
    assert (restarts.policy, restarts.max_retries) == (RestartPolicyKind.NEVER, NO_RETRIES)


def test_a_zero_ttl_does_not_keep_a_job_forever():
    completion = only(read(job_of(ttlSecondsAfterFinished=0))).spec.completion
    assert completion.ttl_after_finished_ms == 1000, "0 would be never"
    (problem,) = read(job_of(activeDeadlineSeconds=0)).problems
    assert "spec.activeDeadlineSeconds: a deadline of 0 would terminate the job before it starts; leave it out" in str(
        problem
    )


def test_selectors_that_contradict_each_other_are_named():
    hard = "requiredDuringSchedulingIgnoredDuringExecution"

    def pod(value):
        expression = {"key": "disk", "operator": "In", "values": [value]}
        terms = {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}
        return {"nodeSelector": {"disk": "ssd"}, "affinity": {"nodeAffinity": {hard: terms}}}

    assert only(read(deployment(pod=pod("ssd")))).spec.placement.node_selector == {"disk": "ssd"}
    (problem,) = problems(deployment(pod=pod("hdd")))
    assert "disk must be both ssd and hdd, so no node matches; remove one of the two" in problem


@pytest.mark.parametrize("word", ["PreferClose", "PreferSameZone", "PreferSameNode"])
def test_services_that_prefer_close_replicas(word):
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}], "trafficDistribution": word}
    document = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    assert read(document).services[0].spec.prefer_close
    found = problems({**document, "spec": {**spec, "trafficDistribution": "Elsewhere"}})
    assert any("spec.trafficDistribution: 'Elsewhere' is not known" in problem for problem in found), found


@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
def test_fields_used_by_the_nats_and_vault_charts(kind):
    workload = deployment(kind, pod={"shareProcessNamespace": True}, updateStrategy={"type": "OnDelete"})
    parsed = read(workload, webhooks("Ignore"))
    assert not parsed.problems
    assert parsed.manifests[0].spec.share_process_namespace
    assert parsed.manifests[0].spec.rollout.on_delete
    assert "changes and checks nothing" in str(parsed.warnings)
