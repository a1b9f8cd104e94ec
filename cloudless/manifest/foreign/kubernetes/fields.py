"""Defines how each Kubernetes kind and its fields are treated; a Pod's fields are in `pod_fields`.

docs/kubernetes-fields.md is generated from these tables.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.field_table import Field, Table, honoured, ignored, refused, satisfied
from cloudless.manifest.foreign.kubernetes.ingress_fields import INGRESS_SPEC
from cloudless.manifest.foreign.kubernetes.pod_fields import (
    CLAIM_SPEC,
    CSI_DRIVERS,
    CSI_FIELDS,
    METADATA,
    NFS_SOURCE,
    OFF,
    POD_SPEC,
    POD_TEMPLATE,
    REFERENCE,
    REMOTE_STORAGE,
    SELECTOR,
    table,
)

_STATUS: Final = satisfied("Kubernetes writes it, and it asks for nothing")


def _kind(name: str, spec: Table | None = None, /, **fields: Field) -> Table:
    """Returns the field table of a kind: apiVersion, kind, metadata, status, and the given spec and fields."""
    if spec is not None:
        fields["spec"] = honoured(of=spec)
    return table(name, "apiVersion", "kind", metadata=honoured(of=METADATA), **fields, status=_STATUS)


_OWN_PODS: Final = "it must match the template's labels; existing Pods are not adopted"
_REPLICAS: Final = honoured("1 when left out")
_RUNNING: Final = {
    "template": honoured(of=POD_TEMPLATE),
    "selector": honoured(_OWN_PODS, of=SELECTOR),
    "minReadySeconds": honoured(),
}
_HISTORY: Final = ignored("the last 10 revisions are kept", unless=("10",))
_SHARE: Final = honoured("a percentage is converted with the manifest's replica count")
_ON_DELETE: Final = honoured("with OnDelete, `cloudlessctl delete replica` updates a replica")
_REPLACED: Final = honoured("a changed template replaces the replicas, as in a Deployment", of=POD_TEMPLATE)

_DEPLOYMENT: Final = table(
    "DeploymentSpec",
    "progressDeadlineSeconds",
    **_RUNNING,
    replicas=_REPLICAS,
    revisionHistoryLimit=_HISTORY,
    strategy=honoured(
        of=table(
            "DeploymentStrategy",
            "type",
            rollingUpdate=honoured(of=table("RollingUpdateDeployment", maxSurge=_SHARE, maxUnavailable=_SHARE)),
        )
    ),
    paused=refused("the change would be rolled out", "use `cloudlessctl rollout pause`", unless=OFF),
)
_KEPT: Final = ignored("the volumes are kept", "delete them with `cloudlessctl delete volume`", unless=("Retain",))
_CLAIM: Final = _kind("PersistentVolumeClaim", CLAIM_SPEC)
_STATEFUL_SET: Final = table(
    "StatefulSetSpec",
    "serviceName",
    "podManagementPolicy",
    **_RUNNING,
    replicas=_REPLICAS,
    revisionHistoryLimit=_HISTORY,
    ordinals=honoured(of=table("StatefulSetOrdinals", "start")),
    volumeClaimTemplates=honoured("each replica gets the volume CLAIM-NAME-ORDINAL", of=_CLAIM),
    persistentVolumeClaimRetentionPolicy=honoured(
        of=table("StatefulSetPersistentVolumeClaimRetentionPolicy", whenDeleted=_KEPT, whenScaled=_KEPT)
    ),
    updateStrategy=honoured(
        of=table(
            "StatefulSetUpdateStrategy",
            type=_ON_DELETE,
            rollingUpdate=honoured(of=table("RollingUpdateStatefulSetStrategy", "partition", maxUnavailable=_SHARE)),
        )
    ),
)
_OF_NODES: Final = honoured("a percentage counts as one node, with a warning")
_DAEMON_SET: Final = table(
    "DaemonSetSpec",
    **_RUNNING,
    replicas=ignored("a DaemonSet has one replica on each matching node"),
    revisionHistoryLimit=_HISTORY,
    updateStrategy=honoured(
        of=table(
            "DaemonSetUpdateStrategy",
            type=_ON_DELETE,
            rollingUpdate=honoured(of=table("RollingUpdateDaemonSet", maxSurge=_OF_NODES, maxUnavailable=_OF_NODES)),
        )
    ),
)
_JOB: Final = table(
    "JobSpec",
    *("parallelism", "activeDeadlineSeconds"),
    template=honoured(of=POD_TEMPLATE),
    completions=honoured("equal to parallelism when left out"),
    backoffLimit=honoured("an eviction or a lost node does not count as a failure"),
    ttlSecondsAfterFinished=honoured("at least one second; ignored with a warning in a CronJob"),
    selector=satisfied("a job always has exactly its own replicas"),
    manualSelector=satisfied("a job always has exactly its own replicas"),
    completionMode=honoured("an index may be started twice if its node sleeps; the first success counts"),
    backoffLimitPerIndex=honoured(),
    maxFailedIndexes=honoured(),
    successPolicy=refused("a job succeeds only when all of its indexes have"),
    podFailurePolicy=refused("every failure is retried up to backoffLimit, whatever its exit code"),
    podReplacementPolicy=ignored(
        "a replacement may start while an evicted replica is still stopping", unless=("TerminatingOrFailed",)
    ),
    suspend=refused("the job would start at once", "apply it when it should run", unless=OFF),
    managedBy=refused("the job would start at once", unless=("kubernetes.io/job-controller",)),
    scheduling=refused("replicas are placed one by one, not as a group"),
)
_RUNS_KEPT: Final = honoured("the larger of the two limits, from 1 to 50, applies to all finished runs together")
_CRON_JOB: Final = table(
    "CronJobSpec",
    *("schedule", "timeZone", "concurrencyPolicy", "suspend"),
    jobTemplate=honoured(
        of=table(
            "JobTemplateSpec", metadata=satisfied("runs are no objects that could carry it"), spec=honoured(of=_JOB)
        )
    ),
    successfulJobsHistoryLimit=_RUNS_KEPT,
    failedJobsHistoryLimit=_RUNS_KEPT,
    startingDeadlineSeconds=honoured(
        "with a warning: up to 300 s, a missed run is skipped; above, it starts once however late"
    ),
)

_ALLOCATED: Final = "the fabric allocates the service's address"
_SERVICE: Final = table(
    "ServiceSpec",
    *("selector", "externalName", "sessionAffinity", "publishNotReadyAddresses", "ipFamilies", "ipFamilyPolicy"),
    type=honoured("a LoadBalancer opens its own ports on every node, or free ones if they are taken"),
    ports=honoured(
        of=table(
            "ServicePort",
            *("name", "port", "targetPort", "nodePort"),
            protocol=honoured("TCP and UDP; SCTP is refused"),
            appProtocol=satisfied("an Ingress in the same files speaks HTTP/2 to kubernetes.io/h2c and grpc"),
        )
    ),
    clusterIP=honoured(f"None makes it headless; an address is ignored with a warning, because {_ALLOCATED}"),
    clusterIPs=satisfied("it repeats clusterIP"),
    trafficDistribution=honoured("every value prefers the client's node, then its zone, then its region"),
    internalTrafficPolicy=honoured("Local prefers the client's node, and warns that other nodes are the fallback"),
    externalTrafficPolicy=ignored(
        "every node forwards to every replica, which may not see the client's address", unless=("Cluster",)
    ),
    sessionAffinityConfig=ignored("a client keeps its replica while the set of ready replicas is unchanged"),
    externalIPs=refused("the service would not answer on these addresses", "use type: LoadBalancer"),
    loadBalancerIP=ignored("the service answers on the nodes' own addresses", unless=("",)),
    loadBalancerClass=ignored("the service answers on the nodes' own addresses"),
    loadBalancerSourceRanges=honoured("refused unless it allows every address, because the ports are open to all"),
    allocateLoadBalancerNodePorts=satisfied("a LoadBalancer needs no node ports beside its own"),
    healthCheckNodePort=ignored("that port is not opened", unless=("0",)),
)
_INFORMATION: Final = satisfied("it only describes the address")
_ENDPOINT_PORT: Final = honoured(
    of=table(
        "EndpointPort",
        "name",
        "port",
        protocol=satisfied("the Service's port of the same name states it"),
        appProtocol=satisfied("connections are forwarded as they are"),
    )
)
_NO_RECORD: Final = ignored("the address gets no DNS name of its own")
_ENDPOINTS: Final = _kind(
    "Endpoints",
    subsets=honoured(
        "all subsets must have the same ports",
        of=table(
            "EndpointSubset",
            addresses=honoured(
                of=table("EndpointAddress", "ip", hostname=_NO_RECORD, nodeName=_INFORMATION, targetRef=_INFORMATION)
            ),
            notReadyAddresses=satisfied("they get no traffic"),
            ports=_ENDPOINT_PORT,
        ),
    ),
)
_ENDPOINT_SLICE: Final = _kind(
    "EndpointSlice",
    addressType=refused("external addresses must be IPv4", unless=("IPv4",)),
    ports=_ENDPOINT_PORT,
    endpoints=honoured(
        of=table(
            "Endpoint",
            "addresses",
            conditions=honoured(
                of=table("EndpointConditions", "ready", serving=_INFORMATION, terminating=_INFORMATION)
            ),
            hostname=_NO_RECORD,
            hints=ignored("all addresses get the same share of the traffic"),
            **dict.fromkeys(("nodeName", "targetRef", "zone", "deprecatedTopology"), _INFORMATION),
        )
    ),
)

_PEER: Final = honoured(
    of=table(
        "NetworkPolicyPeer",
        podSelector=honoured(of=SELECTOR),
        namespaceSelector=honoured(
            "labels other than kubernetes.io/metadata.name are looked up in the Namespaces of the same files",
            of=SELECTOR,
        ),
        ipBlock=honoured("it never matches replicas", of=table("IPBlock", "cidr", "except")),
    )
)
_POLICY_PORTS: Final = honoured(
    of=table("NetworkPolicyPort", "port", "endPort", protocol=honoured("TCP and UDP; SCTP is refused"))
)
_NETWORK_POLICY: Final = table(
    "NetworkPolicySpec",
    "policyTypes",
    podSelector=honoured(of=SELECTOR),
    ingress=honoured(of=table("NetworkPolicyIngressRule", **{"from": _PEER, "ports": _POLICY_PORTS})),
    egress=honoured(
        "queries to the node's resolver always pass", of=table("NetworkPolicyEgressRule", to=_PEER, ports=_POLICY_PORTS)
    ),
)
_BUDGET: Final = table(
    "PodDisruptionBudgetSpec",
    "minAvailable",
    "maxUnavailable",
    selector=honoured(of=SELECTOR),
    unhealthyPodEvictionPolicy=ignored("a replica that is not ready can always be evicted", unless=("AlwaysAllow",)),
)

_WHOLE_NAMESPACE: Final = refused("a quota covers its whole namespace", "put these workloads into another namespace")
_QUOTA: Final = table(
    "ResourceQuotaSpec",
    hard=honoured("CPU, memory, storage and counts, except those by storage class or by type of workload"),
    scopes=_WHOLE_NAMESPACE,
    scopeSelector=_WHOLE_NAMESPACE,
)

_TARGET: Final = honoured(
    of=table(
        "MetricTarget",
        *("type", "averageUtilization", "averageValue"),
        value=refused("Kubernetes does not allow it for CPU and memory either", "use averageValue"),
    )
)
_RULES: Final = honoured(
    of=table(
        "HPAScalingRules",
        *("stabilizationWindowSeconds", "selectPolicy"),
        policies=honoured(of=table("HPAScalingPolicy", "type", "value", "periodSeconds")),
        tolerance=ignored("use within 10 % of the target causes no scaling", unless=("0.1", "100m")),
    )
)
_AUTOSCALER: Final = table(
    "HorizontalPodAutoscalerSpec",
    *("minReplicas", "maxReplicas", "targetCPUUtilizationPercentage"),
    scaleTargetRef=honoured(
        of=table(
            "CrossVersionObjectReference",
            "name",
            kind=honoured("Deployment, StatefulSet, ReplicaSet or ReplicationController"),
            apiVersion=satisfied("the kind and name identify the workload"),
        )
    ),
    metrics=honoured(
        of=table(
            "MetricSpec",
            "type",
            resource=honoured(of=table("ResourceMetricSource", "name", target=_TARGET)),
            containerResource=honoured(of=table("ContainerResourceMetricSource", "name", "container", target=_TARGET)),
            **dict.fromkeys(
                ("pods", "object", "external"), refused("only CPU and memory are measured", "scale on one of them")
            ),
        )
    ),
    behavior=honoured(of=table("HorizontalPodAutoscalerBehavior", scaleUp=_RULES, scaleDown=_RULES)),
)

_OF_THE_CLAIM: Final = satisfied("the claim decides")
_CSI: Final = table(
    "CSIPersistentVolumeSource",
    **CSI_FIELDS,
    **dict.fromkeys(
        ("nodeStageSecretRef", "nodePublishSecretRef"),
        honoured(
            "the login of an SMB share, in the claim's namespace", of=table("SecretReference", "name", "namespace")
        ),
    ),
    volumeHandle=satisfied("the attributes name the share"),
    **dict.fromkeys(
        ("controllerExpandSecretRef", "controllerPublishSecretRef", "nodeExpandSecretRef"),
        satisfied("a share is neither attached nor expanded"),
    ),
)
_NODE_RULES: Final = honoured(of=table("NodeSelectorRequirement of a volume", "key", "operator", "values"))
_NODE_TERM: Final = table("NodeSelectorTerm of a volume", matchExpressions=_NODE_RULES, matchFields=_NODE_RULES)
_VOLUME_AFFINITY: Final = table(
    "VolumeNodeAffinity",
    required=honoured(of=table("NodeSelector of a volume", nodeSelectorTerms=honoured(of=_NODE_TERM))),
)
_DIRECTORY: Final = "a directory volume, for which the directory must exist"
PERSISTENT_VOLUME_SPEC: Final = table(
    "PersistentVolumeSpec",
    **dict.fromkeys(("accessModes", "capacity", "claimRef", "storageClassName"), _OF_THE_CLAIM),
    **dict.fromkeys(("volumeAttributesClassName", "volumeMode"), _OF_THE_CLAIM),
    hostPath=honoured(
        _DIRECTORY,
        of=table("HostPathVolumeSource of a PersistentVolume", "path", type=satisfied("it must be a directory")),
    ),
    local=honoured(_DIRECTORY, of=table("LocalVolumeSource", "path", fsType=satisfied("it must be mounted already"))),
    nfs=NFS_SOURCE,
    csi=honoured(CSI_DRIVERS, of=_CSI),
    nodeAffinity=honoured("one value of kubernetes.io/hostname names the node", of=_VOLUME_AFFINITY),
    mountOptions=honoured("the common ones, for a share"),
    persistentVolumeReclaimPolicy=ignored("its files are never deleted", unless=("Retain",)),
    **REMOTE_STORAGE,
)

_SERVICE_WORKLOAD: Final = "a workload of type service"
_NO_API: Final = ignored("there is no Kubernetes API, so it grants nothing")
_NOT_SERVED: Final = ignored("it is not served, so its hosts and paths do not answer", "write an Ingress")
_NO_SCRAPING: Final = ignored("no operator reads it, so nothing is scraped or alerted on")
_USE_POLICY: Final = refused("its limits would not be enforced", "write a cloudless.dev/v1 Policy")
_NO_EXTENSIONS: Final = refused("there is no Kubernetes API to extend")
_NO_WEBHOOKS: Final = refused("there is no Kubernetes API to extend, and its failurePolicy is not Ignore")
OPTIONAL_WEBHOOKS: Final = ignored(
    "there is no Kubernetes API, so it changes and checks nothing", "turn off the component that serves it"
)

KINDS: Final[Mapping[str, Field]] = {
    "Pod": honoured("a workload with one replica, which is replaced if its node is lost", of=_kind("Pod", POD_SPEC)),
    "Deployment": honoured(_SERVICE_WORKLOAD, of=_kind("Deployment", _DEPLOYMENT)),
    "ReplicaSet": honoured(
        _SERVICE_WORKLOAD,
        of=_kind("ReplicaSet", table("ReplicaSetSpec", **{**_RUNNING, "template": _REPLACED}, replicas=_REPLICAS)),
    ),
    "ReplicationController": honoured(
        _SERVICE_WORKLOAD,
        of=_kind(
            "ReplicationController",
            table(
                "ReplicationControllerSpec",
                "minReadySeconds",
                template=_REPLACED,
                selector=honoured(_OWN_PODS),
                replicas=_REPLICAS,
            ),
        ),
    ),
    "StatefulSet": honoured(f"{_SERVICE_WORKLOAD} with ordinals", of=_kind("StatefulSet", _STATEFUL_SET)),
    "DaemonSet": honoured("a workload of type system", of=_kind("DaemonSet", _DAEMON_SET)),
    "Job": honoured("a workload of type job", of=_kind("Job", _JOB)),
    "CronJob": honoured("a workload of type cron", of=_kind("CronJob", _CRON_JOB)),
    "Service": honoured("a service", of=_kind("Service", _SERVICE)),
    "Endpoints": honoured("the addresses of a Service without a selector in the same files", of=_ENDPOINTS),
    "EndpointSlice": honoured("the addresses of a Service without a selector in the same files", of=_ENDPOINT_SLICE),
    "ConfigMap": honoured(
        "a config map", of=_kind("ConfigMap", data=honoured(), binaryData=honoured(), immutable=honoured())
    ),
    "Secret": honoured(
        "a secret",
        of=_kind(
            "Secret",
            data=honoured(),
            stringData=honoured(),
            type=honoured("a type that the fabric does not know is stored as Opaque, with a warning"),
            immutable=honoured(),
        ),
    ),
    "PersistentVolumeClaim": honoured("a volume", of=_CLAIM),
    "PersistentVolume": honoured(
        "the location of the claim in the same files that binds it",
        of=_kind("PersistentVolume", PERSISTENT_VOLUME_SPEC),
    ),
    "ServiceAccount": honoured(
        "the imagePullSecrets of Pods in the same files",
        of=_kind(
            "ServiceAccount",
            imagePullSecrets=honoured(of=REFERENCE),
            automountServiceAccountToken=satisfied("the warning for the ServiceAccount says that there is no token"),
            secrets=ignored("Pods may use every secret of their namespace"),
        ),
    ),
    "Ingress": honoured("an ingress", of=_kind("Ingress", INGRESS_SPEC)),
    "NetworkPolicy": honoured("a network policy", of=_kind("NetworkPolicy", _NETWORK_POLICY)),
    "PodDisruptionBudget": honoured("a disruption budget", of=_kind("PodDisruptionBudget", _BUDGET)),
    "HorizontalPodAutoscaler": honoured("an autoscaler", of=_kind("HorizontalPodAutoscaler", _AUTOSCALER)),
    "ResourceQuota": honoured("a quota", of=_kind("ResourceQuota", _QUOTA)),
    "Namespace": honoured(
        "nothing, because a namespace exists while it holds a resource",
        of=table(
            "Namespace",
            "apiVersion",
            "kind",
            metadata=honoured(of=METADATA),
            spec=satisfied("it only says how Kubernetes deletes the namespace"),
            status=_STATUS,
        ),
    ),
    **dict.fromkeys(("Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"), _NO_API),
    **dict.fromkeys(("IngressRoute", "Gateway", "GatewayClass"), _NOT_SERVED),
    "IngressClass": ignored("the fabric's own proxy serves every Ingress"),
    **dict.fromkeys(("HTTPRoute", "GRPCRoute"), _NOT_SERVED),
    **dict.fromkeys(("ServiceMonitor", "PodMonitor", "PodMonitoring", "PrometheusRule"), _NO_SCRAPING),
    "StorageClass": ignored("every volume is kept on the disk of one node"),
    "PriorityClass": ignored(
        "workloads have the default priority of 50", "set priority in a cloudless.dev/v1 manifest"
    ),
    "VerticalPodAutoscaler": ignored("requests and limits stay as they are written"),
    **dict.fromkeys(("LimitRange", "PodSecurityPolicy"), _USE_POLICY),
    **dict.fromkeys(("ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"), _USE_POLICY),
    **dict.fromkeys(("CustomResourceDefinition", "APIService"), _NO_EXTENSIONS),
    **dict.fromkeys(("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"), _NO_WEBHOOKS),
    "Kustomization": refused("it must be rendered first", "run: kubectl kustomize DIRECTORY | cloudlessctl apply -f -"),
}
OTHER_KINDS: Final = refused("it needs a controller that runs only in Kubernetes")
ROOTS: Final = tuple(kind.of for kind in KINDS.values() if kind.of is not None)
