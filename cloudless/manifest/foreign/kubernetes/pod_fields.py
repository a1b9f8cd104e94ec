"""Defines how each field of a Kubernetes Pod is treated; docs/kubernetes-fields.md is generated from it."""

from __future__ import annotations

from typing import Final

from cloudless.manifest.foreign.field_table import Field, Table, honoured, ignored, refused, satisfied

OFF: Final = ("false", "False", "FALSE", "no", "off")


def table(name: str, /, *plain: str, **fields: Field) -> Table:
    """Builds a lenient field table. `plain` names the fields that are honoured without a note."""
    return Table(name, {**dict.fromkeys(plain, honoured()), **fields}, lenient=True)


_RECORDED: Final = satisfied("Kubernetes writes it, and it asks for nothing")
_NO_API: Final = "there is no Kubernetes API"
_NO_DRA: Final = refused("there is no dynamic resource allocation", "request nvidia.com/gpu or amd.com/gpu as a limit")

METADATA: Final = table(
    "ObjectMeta",
    "namespace",
    "labels",
    name=honoured(
        "a name with dots or over 63 characters is changed, with a warning, except for a ConfigMap or Secret"
    ),
    generateName=honoured("the suffix is a hash of the object, so applying it again creates nothing new"),
    annotations=honoured("those of kubectl and the Deployment controller are dropped"),
    ownerReferences=honoured("an object whose controller is in the same files is skipped"),
    finalizers=ignored("nothing delays deletion"),
    **dict.fromkeys(("creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp"), _RECORDED),
    **dict.fromkeys(("generation", "managedFields", "resourceVersion", "selfLink", "uid"), _RECORDED),
)
TEMPLATE_METADATA: Final = table(
    "ObjectMeta of a template",
    **{
        **dict.fromkeys(METADATA.fields, satisfied("it has no effect in a template")),
        "labels": honoured("services, affinity and policies select by them"),
        "annotations": honoured("a change replaces the replicas"),
        "finalizers": METADATA.fields["finalizers"],
    },
)
SELECTOR: Final = table(
    "LabelSelector",
    "matchLabels",
    matchExpressions=honoured(of=table("LabelSelectorRequirement", "key", "operator", "values")),
)
REFERENCE: Final = table("LocalObjectReference", "name")

_FIELD_REF: Final = table(
    "ObjectFieldSelector", "fieldPath", apiVersion=satisfied("v1 is the only version of these fields")
)
_RESOURCE_REF: Final = table(
    "ResourceFieldSelector",
    "containerName",
    "divisor",
    resource=honoured("an unset limit gives what the node's owner lends"),
)
_KEY_REF: Final = table("ConfigMapKeySelector, SecretKeySelector", "name", "key", "optional")
_ENV_REF: Final = table("ConfigMapEnvSource, SecretEnvSource", "name", "optional")
_ENV_SOURCE: Final = table(
    "EnvVarSource",
    configMapKeyRef=honoured(of=_KEY_REF),
    secretKeyRef=honoured(of=_KEY_REF),
    fieldRef=honoured(of=_FIELD_REF),
    resourceFieldRef=honoured(of=_RESOURCE_REF),
    fileKeyRef=refused("variables cannot be read from a volume", "let a shell read the file in the command"),
)

_OWN_HOST: Final = honoured("only a loopback address; the replica's own address is used instead, with a warning")
_EXEC: Final = honoured(of=table("ExecAction", "command"))
_HTTP: Final = honoured(
    of=table(
        "HTTPGetAction",
        "path",
        "port",
        "scheme",
        httpHeaders=honoured(of=table("HTTPHeader", "name", "value")),
        host=_OWN_HOST,
        protocol=refused("requests use HTTP/1.1", unless=("HTTP1",)),
    )
)
_PROBE: Final = table(
    "Probe",
    *("initialDelaySeconds", "periodSeconds", "timeoutSeconds", "successThreshold", "failureThreshold"),
    exec=_EXEC,
    httpGet=_HTTP,
    tcpSocket=honoured(of=table("TCPSocketAction", "port", host=_OWN_HOST)),
    grpc=honoured(
        of=table("GRPCAction", "port", "service", mode=refused("gRPC probes do not use TLS", unless=("Plaintext",)))
    ),
    terminationGracePeriodSeconds=ignored("a container that fails the probe gets the Pod's grace period"),
)
_HANDLER: Final = table(
    "LifecycleHandler",
    exec=_EXEC,
    httpGet=_HTTP,
    sleep=honoured(of=table("SleepAction", "seconds")),
    tcpSocket=refused("it fails in Kubernetes too", "use exec or httpGet"),
)

_PROFILE: Final = honoured(of=table("SeccompProfile, AppArmorProfile", "type", "localhostProfile"))
_SYSCTLS: Final = honoured("only parameters of the replica's own namespaces", of=table("Sysctl", "name", "value"))
_CAPABILITIES: Final = honoured(of=table("Capabilities", "add", "drop"))
_SECURITY: Final = {
    **dict.fromkeys(("runAsUser", "runAsGroup", "runAsNonRoot", "readOnlyRootFilesystem"), honoured()),
    "privileged": honoured("policies and the node's owner must allow it"),
    "capabilities": _CAPABILITIES,
    "sysctls": _SYSCTLS,
    "seccompProfile": _PROFILE,
    "appArmorProfile": _PROFILE,
    "seLinuxOptions": honoured(of=table("SELinuxOptions", "user", "role", "type", "level")),
    "windowsOptions": ignored("it applies only to Windows nodes, and containers run on Linux"),
}
_CONTAINER_SECURITY: Final = table(
    "SecurityContext",
    **_SECURITY,
    allowPrivilegeEscalation=ignored("setuid programs such as sudo gain no privileges", unless=OFF),
    procMount=refused("/proc is always masked", unless=("Default",)),
)
_POD_SECURITY: Final = table(
    "PodSecurityContext",
    "fsGroup",
    "supplementalGroups",
    **_SECURITY,
    fsGroupChangePolicy=satisfied("it only chooses how the same ownership is reached"),
    seLinuxChangePolicy=satisfied("it only chooses how the same label is reached"),
    supplementalGroupsPolicy=refused("the user also gets its groups from the image", unless=("Merge",)),
)

CONTAINER: Final = table(
    "Container",
    *("name", "image", "imagePullPolicy", "command", "args", "workingDir", "stdin", "tty"),
    env=honoured(of=table("EnvVar", "name", "value", valueFrom=honoured(of=_ENV_SOURCE))),
    envFrom=honoured(
        of=table("EnvFromSource", "prefix", configMapRef=honoured(of=_ENV_REF), secretRef=honoured(of=_ENV_REF))
    ),
    ports=honoured(
        of=table(
            "ContainerPort",
            *("name", "containerPort", "hostPort"),
            protocol=honoured("TCP and UDP; SCTP is refused"),
            hostIP=refused(
                "a host port is open on all addresses of the node",
                "use a Service with nodeAddress in a cloudless.dev/v1 manifest",
                unless=("", "0.0.0.0"),  # noqa: S104 (where it listens anyway)
            ),
        )
    ),
    resources=honoured(
        of=table(
            "ResourceRequirements",
            requests=honoured("without a request or limit, 50m of CPU and 64Mi of memory are reserved"),
            limits=honoured(
                "cpu, memory, ephemeral-storage, and nvidia.com/gpu and amd.com/gpu for the container alone, or shared "
                "with the suffix .shared; huge pages and other resources are refused"
            ),
            claims=_NO_DRA,
        )
    ),
    volumeMounts=honoured(
        of=table(
            "VolumeMount",
            *("name", "mountPath", "readOnly", "subPath", "subPathExpr"),
            mountPropagation=honoured("HostToContainer and Bidirectional are refused"),
            recursiveReadOnly=refused("mounts below the volume may stay writable", unless=("Disabled", "IfPossible")),
            bindMountOptions=refused("mount options cannot be chosen"),
        )
    ),
    startupProbe=honoured(of=_PROBE),
    livenessProbe=honoured(of=_PROBE),
    readinessProbe=honoured(of=_PROBE),
    lifecycle=honoured(
        of=table("Lifecycle", "stopSignal", postStart=honoured(of=_HANDLER), preStop=honoured(of=_HANDLER))
    ),
    securityContext=honoured(of=_CONTAINER_SECURITY),
    restartPolicy=honoured("Always makes an init container a sidecar; otherwise it must equal the Pod's"),
    restartPolicyRules=refused("restarts do not depend on particular exit codes"),
    resizePolicy=ignored("a change of resources replaces the replica"),
    stdinOnce=ignored("standard input stays open after a client detaches", unless=OFF),
    terminationMessagePath=ignored(
        "the file is not read", "write the message to the log", unless=("/dev/termination-log",)
    ),
    terminationMessagePolicy=satisfied("the log of a terminated container stays readable"),
    volumeDevices=refused("volumes are file systems, not block devices", "use volumeMounts"),
)

_OWNER: Final = refused("the owner of a file cannot be chosen", "use fsGroup and a mode", unless=("0",))
_ITEMS: Final = honoured(of=table("KeyToPath", "key", "path", "mode", user=_OWNER))
_DOWNWARD_ITEMS: Final = honoured(
    of=table(
        "DownwardAPIVolumeFile",
        "path",
        "mode",
        fieldRef=honoured(of=_FIELD_REF),
        resourceFieldRef=honoured(of=_RESOURCE_REF),
        user=_OWNER,
    )
)
_PROJECTION: Final = honoured(of=table("ConfigMapProjection, SecretProjection", "name", "optional", items=_ITEMS))
CLAIM_SPEC: Final = table(
    "PersistentVolumeClaimSpec",
    accessModes=honoured("with ReadWriteMany or ReadOnlyMany, a warning says that all users run on one node"),
    resources=honoured(
        of=table(
            "VolumeResourceRequirements",
            requests=honoured("storage is the size, which is enforced and at least 16Mi"),
            limits=ignored("the requested size is also the limit"),
        )
    ),
    storageClassName=ignored("the volume is kept on the disk of one node", unless=("", "local-path")),
    **dict.fromkeys(
        ("volumeName", "selector"),
        refused(
            "no PersistentVolume in these files matches, so the claim would get an empty volume",
            "apply it together with its PersistentVolume, or leave this out for an empty one",
        ),
    ),
    volumeAttributesClassName=ignored("the volume is as fast as the node's disk"),
    volumeMode=refused("volumes are file systems, not block devices", unless=("Filesystem",)),
    **dict.fromkeys(
        ("dataSource", "dataSourceRef"),
        refused("the volume would start without that data", "create it with `cloudlessctl volume clone`"),
    ),
)
REMOTE_STORAGE: Final = dict.fromkeys(
    """awsElasticBlockStore azureDisk azureFile cephfs cinder fc flexVolume flocker gcePersistentDisk glusterfs
    iscsi photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume""".split(),  # noqa: SIM905
    refused(
        "of network and cloud storage, nodes mount only NFS and SMB",
        "use a PersistentVolumeClaim alone, or mount the storage on the node and use hostPath",
    ),
)
NFS_SOURCE: Final = honoured("a share", of=table("NFSVolumeSource", "server", "path", "readOnly"))
CSI_DRIVERS: Final = "a share, with the drivers nfs.csi.k8s.io and smb.csi.k8s.io; others are refused"
CSI_FIELDS: Final = {
    **dict.fromkeys(("driver", "readOnly", "volumeAttributes"), honoured()),
    "fsType": satisfied("the driver decides"),
}
_VOLUME: Final = table(
    "Volume",
    "name",
    emptyDir=honoured(
        of=table("EmptyDirVolumeSource", "sizeLimit", "mode", medium=honoured("Memory; huge pages are refused"))
    ),
    configMap=honoured(
        of=table("ConfigMapVolumeSource", "name", "optional", "defaultMode", items=_ITEMS, defaultUser=_OWNER)
    ),
    secret=honoured(
        of=table("SecretVolumeSource", "secretName", "optional", "defaultMode", items=_ITEMS, defaultUser=_OWNER)
    ),
    downwardAPI=honoured(of=table("DownwardAPIVolumeSource", "defaultMode", items=_DOWNWARD_ITEMS, defaultUser=_OWNER)),
    projected=honoured(
        of=table(
            "ProjectedVolumeSource",
            "defaultMode",
            defaultUser=_OWNER,
            sources=honoured(
                of=table(
                    "VolumeProjection",
                    configMap=_PROJECTION,
                    secret=_PROJECTION,
                    downwardAPI=honoured(of=table("DownwardAPIProjection", items=_DOWNWARD_ITEMS)),
                    serviceAccountToken=ignored(f"{_NO_API}, so the volume has no token"),
                    clusterTrustBundle=refused("there are no trust bundles", "put the certificates into a ConfigMap"),
                    podCertificate=refused("replicas are not issued certificates", "put one into a Secret"),
                )
            ),
        )
    ),
    persistentVolumeClaim=honoured(
        "a new volume starts as a copy of the image's directory",
        of=table("PersistentVolumeClaimVolumeSource", "claimName", "readOnly"),
    ),
    ephemeral=honoured(
        "a directory of the claim's size that is deleted with the replica",
        of=table(
            "EphemeralVolumeSource",
            volumeClaimTemplate=honoured(
                of=table(
                    "PersistentVolumeClaimTemplate",
                    metadata=satisfied("no claim is created that could carry it"),
                    spec=honoured(of=CLAIM_SPEC),
                )
            ),
        ),
    ),
    hostPath=honoured(
        "policies must allow it, and the node's owner must list the path",
        of=table("HostPathVolumeSource", "path", "type"),
    ),
    gitRepo=refused("Kubernetes has removed it too", "clone into an emptyDir in an init container"),
    image=refused("images cannot be mounted", "copy the files into an emptyDir in an init container"),
    nfs=NFS_SOURCE,
    csi=honoured(
        CSI_DRIVERS,
        of=table(
            "CSIVolumeSource",
            nodePublishSecretRef=honoured(
                "the login of an SMB share", of=table("LocalObjectReference of a CSI volume", "name")
            ),
            **CSI_FIELDS,
        ),
    ),
    **REMOTE_STORAGE,
)

REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED: Final = "preferredDuringSchedulingIgnoredDuringExecution"
_NODE_REQUIREMENTS: Final = honoured(of=table("NodeSelectorRequirement", "key", "operator", "values"))
_NODE_TERM: Final = table("NodeSelectorTerm", matchExpressions=_NODE_REQUIREMENTS, matchFields=_NODE_REQUIREMENTS)
_OWN_NAMESPACE: Final = honoured("only the Pod's own namespace; others are refused in a required term")
_POD_TERM: Final = table(
    "PodAffinityTerm",
    *("topologyKey", "matchLabelKeys", "mismatchLabelKeys"),
    labelSelector=honoured("an empty selector means the workload's own replicas", of=SELECTOR),
    namespaces=_OWN_NAMESPACE,
    namespaceSelector=_OWN_NAMESPACE,
)
_POD_AFFINITY: Final = honoured(
    of=table(
        "PodAffinity, PodAntiAffinity",
        **{
            REQUIRED: honoured(of=_POD_TERM),
            PREFERRED: honoured(of=table("WeightedPodAffinityTerm", "weight", podAffinityTerm=honoured(of=_POD_TERM))),
        },
    )
)
_NODE_AFFINITY: Final = table(
    "NodeAffinity",
    **{
        REQUIRED: honoured(of=table("NodeSelector", nodeSelectorTerms=honoured(of=_NODE_TERM))),
        PREFERRED: honoured(of=table("PreferredSchedulingTerm", "weight", preference=honoured(of=_NODE_TERM))),
    },
)
_SPREAD: Final = table(
    "TopologySpreadConstraint",
    *("maxSkew", "topologyKey", "whenUnsatisfiable"),
    labelSelector=honoured("only the workload's own replicas are counted", of=SELECTOR),
    matchLabelKeys=satisfied("during a rollout, only the new replicas are counted"),
    minDomains=ignored("replicas are spread over the domains that exist, however few", unless=("1",)),
    nodeAffinityPolicy=ignored("only nodes that the replicas may run on are counted", unless=("Honor",)),
    nodeTaintsPolicy=ignored("only nodes that the replicas may run on are counted", unless=("Honor",)),
)
_DEFAULT_PRIORITY: Final = "the workload has the default priority of 50"
_SET_PRIORITY: Final = "set priority in a cloudless.dev/v1 manifest"
_ACCOUNT: Final = honoured(f"its imagePullSecrets apply if it is in the same files; {_NO_API} to give a token for")
_HOST_ACCESS: Final = honoured("policies and the node's owner must allow it")

POD_SPEC: Final = table(
    "PodSpec",
    *("terminationGracePeriodSeconds", "hostname", "hostnameOverride", "subdomain", "hostUsers"),
    containers=honoured(of=CONTAINER),
    initContainers=honoured(of=CONTAINER),
    ephemeralContainers=ignored("debugging containers are not started", "use `cloudlessctl exec`"),
    volumes=honoured(of=_VOLUME),
    restartPolicy=honoured("as in Kubernetes, only a Pod, Job or CronJob may have another than Always"),
    activeDeadlineSeconds=honoured("only in a Pod or Job that is not always restarted"),
    imagePullSecrets=honoured(of=REFERENCE),
    securityContext=honoured(of=_POD_SECURITY),
    hostNetwork=_HOST_ACCESS,
    hostPID=_HOST_ACCESS,
    hostIPC=_HOST_ACCESS,
    shareProcessNamespace=honoured("the node needs catatonit"),
    runtimeClassName=honoured("runc, crun, gvisor, kata or firecracker; nvidia passes all GPUs through CDI"),
    os=honoured("it selects nodes", of=table("PodOS", "name")),
    serviceAccountName=_ACCOUNT,
    serviceAccount=_ACCOUNT,
    automountServiceAccountToken=ignored(f"{_NO_API}, so no token is mounted", unless=OFF),
    enableServiceLinks=ignored(
        "variables such as NAME_SERVICE_HOST are never set", "use the service's DNS name", unless=OFF
    ),
    hostAliases=honoured(of=table("HostAlias", "ip", "hostnames")),
    setHostnameAsFQDN=ignored("the host name stays short", unless=OFF),
    dnsPolicy=honoured("with Default, the names of services resolve too"),
    dnsConfig=honoured(
        of=table(
            "PodDNSConfig", "nameservers", "searches", options=honoured(of=table("PodDNSConfigOption", "name", "value"))
        )
    ),
    nodeName=honoured("ignored with a warning in a Pod that `kubectl get` wrote"),
    nodeSelector=honoured("well-known labels such as kubernetes.io/arch are translated"),
    affinity=honoured(
        of=table(
            "Affinity",
            nodeAffinity=honoured(of=_NODE_AFFINITY),
            podAffinity=_POD_AFFINITY,
            podAntiAffinity=_POD_AFFINITY,
        )
    ),
    tolerations=honoured(
        of=table(
            "Toleration",
            *("key", "operator", "value", "effect"),
            tolerationSeconds=ignored(
                "the taint is tolerated without a time limit, and disruption.offlineGrace decides about offline nodes"
            ),
        )
    ),
    topologySpreadConstraints=honoured(of=_SPREAD),
    priority=ignored(_DEFAULT_PRIORITY, _SET_PRIORITY, unless=("0",)),
    priorityClassName=ignored(_DEFAULT_PRIORITY, _SET_PRIORITY, unless=("",)),
    preemptionPolicy=ignored("the workload may preempt others of lower priority", unless=("PreemptLowerPriority",)),
    schedulerName=ignored("the fabric's scheduler places the replicas", unless=("", "default-scheduler")),
    schedulingGates=refused("nothing would remove the gate", "apply the workload when it should run"),
    schedulingGroup=refused("replicas are placed one by one, not as a group"),
    readinessGates=ignored("readiness depends only on the containers' probes"),
    evictionResponders=ignored("nothing is asked before an eviction", "use a PodDisruptionBudget or a preStop hook"),
    overhead=ignored("only the containers' requests are reserved"),
    resources=refused("limits apply to containers, not to a whole Pod", "set resources on each container"),
    resourceClaims=_NO_DRA,
)
POD_TEMPLATE: Final = table("PodTemplateSpec", metadata=honoured(of=TEMPLATE_METADATA), spec=honoured(of=POD_SPEC))
