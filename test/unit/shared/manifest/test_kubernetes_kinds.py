"""The Kubernetes kinds beside workloads, and objects that refer to each other."""

from __future__ import annotations

import base64
import json

import pytest

from cloudless.core.service import ServiceBackend, ServicePort
from cloudless.core.spec import LabelSelector
from cloudless.core.syntax.label_matching import selects
from cloudless.manifest import Parsed, Source, parse
from cloudless.resources.autoscaler.model import AutoscalerMetric, ScalingPolicy, ScalingRules
from cloudless.resources.networkpolicy.model import NetworkPolicyPeer, NetworkPolicyRule, NetworkPolicyRules

POD = "{containers: [{name: main, image: a}]}"


def one(kind: str, rest: str = "", *, version: str = "v1", metadata: str = "name: web") -> str:
    return f"{{apiVersion: {version}, kind: {kind}, metadata: {{{metadata}}}, {rest}}}"


def parsed(*documents: str) -> Parsed:
    return parse([Source("k.yaml", "\n---\n".join(documents))])


def read(*documents: str) -> Parsed:
    found = parsed(*documents)
    assert [str(problem) for problem in found.problems] == []
    return found


def only(*documents: str):
    (document,) = read(*documents).documents
    return document


def warnings(*documents: str) -> str:
    return "\n".join(map(str, read(*documents).warnings))


def service(spec: str, *more: str):
    return only(one("Service", f"spec: {{{spec}}}"), *more).spec


def test_node_ports_and_load_balancers():
    assert service("type: NodePort, selector: {a: b}, ports: [{port: 80}]").ports == (
        ServicePort(port=80, auto_node_port=True),
    )
    assert service(
        "type: LoadBalancer, selector: {a: b}, ports: [{port: 80, targetPort: 8, nodePort: 30080}]"
    ).ports == (
        ServicePort(port=80, target_port="8", node_port=80, auto_node_port=True),
        ServicePort(port=80, target_port="8", node_port=30080, node_only=True),
    )


def test_external_names_and_replicas_that_are_not_ready():
    assert service("type: ExternalName, externalName: db.example.com.").external_name == "db.example.com"
    assert service("type: ExternalName, externalName: 192.0.2.1").backends == (
        ServiceBackend(addresses=("192.0.2.1",)),
    )
    assert service("clusterIP: None, selector: {a: b}, publishNotReadyAddresses: true").publish_not_ready


@pytest.mark.parametrize(
    "endpoints",
    [
        one(
            "Endpoints",
            "subsets: [{addresses: [{ip: 192.0.2.1}], notReadyAddresses: [{ip: 192.0.2.2}], ports: [{port: 81}]}]",
        ),
        one(
            "EndpointSlice",
            "addressType: IPv4, ports: [{port: 81}], endpoints: [{addresses: [192.0.2.1]}, "
            "{addresses: [192.0.2.2], conditions: {ready: false}}]",
            version="discovery.k8s.io/v1",
            metadata="name: web-1, labels: {kubernetes.io/service-name: web}",
        ),
    ],
    ids=["Endpoints", "EndpointSlice"],
)
def test_a_service_without_a_selector_takes_the_ready_addresses_of_its_endpoints(endpoints):
    spec = service("ports: [{port: 80}]", endpoints)
    assert (spec.backends, spec.ports[0].target_port) == ((ServiceBackend(addresses=("192.0.2.1",)),), "81")
    assert "there is no Service 'web' in these files" in str(parsed(endpoints).problems[0])
    assert "nothing answers" in warnings(one("Service", "spec: {ports: [{port: 80}]}"))


def test_other_namespaces_reach_a_service_only_if_it_says_so():
    rest, client = (
        "spec: {selector: {a: b}, ports: [{port: 80}]}",
        one("Pod", f"spec: {POD}", metadata="name: a, namespace: b"),
    )
    assert "namespaces are isolated" in warnings(one("Service", rest), client)
    opened = read(one("Service", rest, metadata="name: web, annotations: {cloudless.dev/allow-from: 'b, c'}"), client)
    assert (opened.services[0].spec.allow_from, opened.warnings) == (("b", "c"), ())


def policy(spec: str, *more: str):
    return read(one("NetworkPolicy", f"spec: {{{spec}}}", version="networking.k8s.io/v1"), *more).others[0].spec


CLOSED, OPEN = NetworkPolicyRules(), NetworkPolicyRules((NetworkPolicyRule(),))


@pytest.mark.parametrize(
    ("spec", "ingress", "egress"),
    [
        ("podSelector: {}", CLOSED, None),
        ("ingress: [{}]", OPEN, None),
        ("egress: [{}]", CLOSED, OPEN),
        ("egress: []", CLOSED, None),
        ("policyTypes: [Egress], ingress: [{}]", None, CLOSED),
        ("policyTypes: [Ingress, Egress]", CLOSED, CLOSED),
    ],
)
def test_policy_types_default_as_in_kubernetes(spec, ingress, egress):
    found = policy(spec)
    assert (found.ingress, found.egress) == (ingress, egress)


def test_an_empty_selector_of_a_peer_differs_from_none():
    peers = "[{podSelector: {}}, {namespaceSelector: {}}, {ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]"
    (rule,) = policy(f"ingress: [{{from: {peers}, ports: [{{port: 80, endPort: 90}}]}}]").ingress.allow
    assert rule.peers == (
        NetworkPolicyPeer(replicas=LabelSelector()),
        NetworkPolicyPeer(namespaces=LabelSelector()),
        NetworkPolicyPeer(cidr="10.0.0.0/8", except_cidrs=("10.1.0.0/16",)),
    )
    assert (rule.ports[0].port, rule.ports[0].end_port) == ("80", 90)


@pytest.mark.parametrize(
    "selector", ["matchLabels: {team: a}", "matchExpressions: [{key: team, operator: NotIn, values: [b]}]"]
)
def test_labels_of_namespaces_match_only_the_namespaces_in_the_files(selector):
    spec = f"egress: [{{to: [{{namespaceSelector: {{{selector}}}}}]}}]"
    spaces = [one("Namespace", metadata=f"name: {name}, labels: {{team: {name}}}") for name in "ab"]
    for given, wanted in ((spaces, ["a"]), ([], [])):
        found = policy(spec, *given).egress.allow[0].peers[0].namespaces
        assert [name for name in "abc" if selects(found, {"kubernetes.io/metadata.name": name})] == wanted


def test_a_disruption_budget():
    spec = only(
        one("PodDisruptionBudget", "spec: {selector: {matchLabels: {a: b}}, minAvailable: 50%}", version="policy/v1")
    ).spec
    assert (spec.selector.match_labels, spec.min_available) == ({"a": "b"}, "50%")
    assert read(one("PodDisruptionBudget", "spec: {minAvailable: 1}", version="policy/v1")).documents == ()


def test_autoscalers_of_both_versions():
    def scaler(version: str, spec: str):
        target = "scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 5"
        return only(
            one("HorizontalPodAutoscaler", f"spec: {{{target}, {spec}}}", version=f"autoscaling/{version}")
        ).spec

    first = scaler("v1", "targetCPUUtilizationPercentage: 60")
    assert (first.workload, first.max_replicas, first.metrics) == ("web", 5, (AutoscalerMetric("cpu", utilization=60),))
    second = scaler(
        "v2",
        """metrics: [{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: .5Gi}}},
        {type: ContainerResource, containerResource: {name: cpu, container: a, target: {averageUtilization: 70}}}],
        behavior: {scaleDown: {stabilizationWindowSeconds: 0,
        policies: [{type: Pods, value: 2, periodSeconds: 60}]}}""",
    )
    assert second.metrics == (AutoscalerMetric("memory", average="512Mi"), AutoscalerMetric("cpu", "a", 70))
    assert second.scale_down == ScalingRules(0, (ScalingPolicy(2, period_ms=60_000),))


def test_a_claim_becomes_a_volume_and_its_unsupported_fields_are_reported():
    spec = "accessModes: [ReadWriteMany], storageClassName: fast, resources: {requests: {storage: 1Gi}}"
    claim = one("PersistentVolumeClaim", f"spec: {{{spec}}}")
    assert (only(claim).kind.name, only(claim).spec.size_bytes) == ("Volume", 2**30)
    assert "all replicas that mount it run on that node" in warnings(claim)
    assert "spec.storageClassName: ignored" in warnings(claim)
    assert "no claim in these files binds it" in warnings(one("PersistentVolume", "spec: {hostPath: {path: /a}}"))
    assert parsed(one("PersistentVolume", "spec: {rbd: {pool: a}}")).problems


def test_a_config_map_may_stand_alone():
    spec = only(one("ConfigMap", "data: {a: b, c: }, binaryData: {d: AAE=}, immutable: yes")).spec
    assert (spec.data, spec.binary_data, spec.immutable) == ({"a": "b", "c": ""}, {"d": "AAE="}, True)


def test_secrets_of_every_type():
    assert only(one("Secret")).data == {}
    assert only(one("Secret", "type: example.com/own, stringData: {a: b}")).type == "Opaque"
    assert only(one("Secret", "type: kubernetes.io/basic-auth, stringData: {username: a}")).data == {"username": b"a"}
    auths = {"registry.example.com": {"username": "a", "password": "b"}}
    old = base64.b64encode(json.dumps(auths).encode()).decode()
    converted = only(one("Secret", f"type: kubernetes.io/dockercfg, data: {{.dockercfg: {old}}}"))
    assert json.loads(converted.data[".dockerconfigjson"]) == {"auths": auths}


@pytest.mark.parametrize(
    "rest", ["data: hunter2", "data: {a: hunter2}", "stringData: [hunter2]", "stringData: {a: [hunter2]}"]
)
def test_no_message_quotes_a_secret(rest):
    (problem,) = parsed(one("Secret", rest)).problems
    assert "hunter2" not in str(problem)


@pytest.mark.parametrize(
    ("kind", "version", "consequence"),
    [
        ("HTTPRoute", "gateway.networking.k8s.io/v1", "it is not served"),
        ("Role", "rbac.authorization.k8s.io/v1", "grants nothing"),
    ],
)
def test_an_ignored_kind_gets_a_warning(kind, version, consequence):
    document = one(kind, "spec: {a: b}", version=version)
    assert read(document).documents == ()
    assert consequence in warnings(document)


def test_a_name_with_dots_is_changed_in_every_reference():
    claim = one("PersistentVolumeClaim", metadata="name: data.example.com")
    volumes = "volumes: [{name: v, persistentVolumeClaim: {claimName: data.example.com}}]"
    found = read(
        claim, one("Pod", f"spec: {{containers: [{{name: a, image: a}}], {volumes}}}", metadata=f"name: {'a' * 253}")
    )
    name = found.others[0].metadata.name
    assert name.startswith("data-example-com-")
    assert found.manifests[0].spec.volumes[0].persistent.name == name
    assert len(found.manifests[0].metadata.name) == 63


def test_a_generated_name_follows_the_content():
    def name(spec: str) -> str:
        return only(one("Pod", f"spec: {spec}", metadata="generateName: run-")).metadata.name

    assert name(POD).startswith("run-")
    assert name(POD) == name("{containers: [{image: a, name: main}]}") != name(POD.replace("image: a", "image: b"))


def test_a_pod_and_a_deployment_cannot_share_a_name():
    deployment = one("Deployment", f"spec: {{template: {{spec: {POD}}}}}", version="apps/v1")
    (problem,) = parsed(one("Pod", f"spec: {POD}"), deployment).problems
    assert "metadata.name: workload/web is already defined in k.yaml:1" in str(problem)


def test_the_output_of_kubectl_get_all_runs_each_workload_once():
    def owned(kind: str, name: str) -> str:
        return f"name: {name}-1, uid: u, ownerReferences: [{{kind: {kind}, name: {name}, controller: true}}]"

    template = f"spec: {{template: {{metadata: {{creationTimestamp: null}}, spec: {POD}}}}}, status: {{replicas: 1}}"
    items = [
        one("Pod", f"spec: {POD}", metadata=owned("ReplicaSet", "web-1")),
        one("ReplicaSet", template, version="apps/v1", metadata=owned("Deployment", "web")),
        one("Deployment", template, version="apps/v1"),
    ]
    assert only(f"{{apiVersion: v1, kind: List, items: [{', '.join(items)}]}}").metadata.name == "web"


def test_typed_lists_and_old_versions():
    assert (
        only(f"{{apiVersion: v1, kind: PodList, items: [{{metadata: {{name: a}}, spec: {POD}}}]}}").metadata.name == "a"
    )
    assert only(one("Deployment", f"spec: {{template: {{spec: {POD}}}}}", version="extensions/v1beta1")).spec.containers
