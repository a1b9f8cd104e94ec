"""One sentence for each manifest field, by dataclass and attribute, for `cloudlessctl explain`.

Registered kinds contribute their `spec_docs`. A test checks that no field is missing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.core import spec
from cloudless.core.model import Taint
from cloudless.core.nodes.node_spec import NodeSpec
from cloudless.manifest.documents import CLASSES

DOCS: Final[Mapping[Any, Mapping[str, str]]] = {
    **{cls: docs for document in CLASSES.values() for cls, docs in document.spec_docs.items()},
    NodeSpec: {
        "taints": ("Taints, which repel replicas that do not tolerate them. Taints not listed here are unchanged.")
    },
    Taint: {
        "key": "Name of the taint.",
        "value": "Value of the taint, which a toleration may match.",
        "effect": (
            "NoSchedule blocks new replicas, NoExecute also evicts running ones, and PreferNoSchedule lowers the "
            "node's score."
        ),
    },
    spec.Metadata: {
        "name": "Name within the namespace: at most 63 of a-z, 0-9 and -.",
        "namespace": "Namespace of the workload.",
        "labels": "Labels to select workloads by.",
        "annotations": "Free-form metadata; the fabric reads cloudless.dev/change-cause and cloudless.dev/rebalance.",
    },
    spec.WorkloadSpec: {
        "type": (
            "service keeps a number of replicas running, and system one on each matching node; job and cron run to "
            "completion."
        ),
        "replicas": "Number of replicas of a service, 0 to 10000.",
        "priority": "Scheduling priority, 0 to 100; preemption needs a difference of at least 10.",
        "containers": "The containers of a replica: one or more, which share its network.",
        "share_process_namespace": "Whether the containers of a replica can see and signal each other's processes.",
        "shm_size_bytes": "Size of /dev/shm, which the containers of a replica share; 64Mi when left out.",
        "placement": "Placement constraints and preferences.",
        "restart_policy": "Whether and when a container is restarted after it exits.",
        "rollout": "How replicas are replaced when the spec changes.",
        "disruption": "Failover behaviour while a node is unreachable.",
        "termination": "How a replica is stopped.",
        "security_context": "Security settings of all containers; a container's own context overrides them.",
        "schedule": "When a workload of type cron runs.",
        "completion": "Completions, parallelism and deadlines of a job or cron run.",
        "volumes": "Volumes that the containers of a replica can mount.",
        "image_pull_secrets": "Secrets with credentials for the registries of its images.",
        "egress": "Allowed destinations outside the fabric; unrestricted when left out.",
        "init_containers": "Containers that run to completion, in order, before the containers of a replica start.",
        "ordinals": "Gives the replicas of a service stable numbers and names; {} starts at 0.",
        "depends_on": "Workloads that must be started, ready or completed first.",
        "replica_labels": (
            "Labels by which services, affinity and network policies select the replicas; the workload's labels when "
            "left out."
        ),
        "replica_annotations": "Annotations of the replicas, for the downward API. A change replaces the replicas.",
        "hostname": "Host name of the replicas; the replica's name when left out.",
        "subdomain": "Name of a headless service under which each replica resolves as HOSTNAME.SUBDOMAIN.",
        "service_account": "Service account in the same namespace, whose API token the replicas get.",
        "bucket": "Bucket whose S3 endpoint and access key the containers get, in the usual AWS_* variables.",
        "batch": "Read-only: the batch step of a workflow whose items these replicas take.",
        "step": "Read-only: the attempt of a workflow's step that this job runs.",
        "domainname": "NIS domain name of the replicas.",
        "host_aliases": "Additional entries of /etc/hosts.",
        "dns": "Additional resolver settings.",
    },
    spec.Egress: {"allow": "Allowed networks and host names; an empty list denies all."},
    spec.EgressRule: {
        "cidr": "A network, such as 192.0.2.0/24 or 2001:db8::/32.",
        "host": "A host name instead of a network, such as api.example.com, or *.example.com for all subdomains.",
        "ports": "Destination ports; all ports and protocols when left out.",
        "protocol": "TCP or UDP; both when left out.",
    },
    spec.SecretReference: {"name": "Name of a secret in the workload's namespace."},
    spec.Container: {
        "name": "Name within the replica.",
        "image": "Image to run, as registry/name:tag or registry/name@sha256:digest; or give a process.",
        "process": "Program and arguments to run on the device itself, without a container; or give an image.",
        "command": "Replaces the image's entrypoint.",
        "init": "Whether an init runs as process 1, to forward signals and reap orphaned processes.",
        "args": "Replaces the image's arguments.",
        "working_dir": "Working directory; the image's by default.",
        "env": "Environment variables.",
        "ports": "Ports that the container listens on.",
        "resources": "Resource requests and limits.",
        "startup_probe": "Until it succeeds, the other probes wait; when it fails, the container restarts.",
        "liveness_probe": "When it fails, the container restarts.",
        "readiness_probe": "While it fails, the replica is not ready.",
        "security_context": "Security settings of this container, which override the workload's.",
        "image_pull_policy": (
            "When to pull the image: Always, IfNotPresent or Never. The default is Always for :latest and for a name "
            "without a tag or digest, otherwise IfNotPresent. A cached image is used if the registry is unreachable. "
            "A tag is resolved once for each generation."
        ),
        "module": (
            "WebAssembly module, by the name that it was imported under. A container may name an image, a module and "
            "a process; it uses the first of them that its device supports."
        ),
        "volume_mounts": "Volumes to mount in the container.",
        "env_from": "Config maps and secrets whose keys become variables; later ones and env override earlier ones.",
        "substitution": (
            "How $(NAME) is replaced. Kubernetes: in command, args and env, from earlier variables, and $$ is a "
            "literal $. None: not at all. When left out: in env, from the fabric's variables and from secrets."
        ),
        "health_check": "A Docker health check, instead of a readiness probe; {} uses the image's HEALTHCHECK.",
        "post_start": "Actions to run in order after each start; the container is restarted if one fails.",
        "pre_stop": "Actions to run in order before the container is stopped, instead of termination.preStop.",
        "stop_signal": "Signal that stops the container, such as SIGINT; the image's STOPSIGNAL by default.",
        "stdin": "Whether standard input stays open, so that a shell keeps running.",
        "tty": "Whether the container has a terminal, whose output goes to the log.",
        "ulimits": "Resource limits of its processes. It does not start on a node that cannot grant them.",
        "devices": "Devices of the node to pass to the container.",
        "sidecar": (
            "For an init container: whether it keeps running beside the containers, instead of running to completion."
        ),
    },
    spec.EnvVar: {
        "name": "Name of the variable.",
        "value": "Its value.",
        "value_from": "Source of the value, instead of a literal value.",
    },
    spec.ValueSource: {
        "secret_key_ref": "A key of a secret; the node keeps the value only in memory.",
        "config_map_key_ref": "A key of a config map, read when the container starts.",
        "field_ref": "A fact about the replica, such as its name or address.",
        "resource_field_ref": "A request or limit of a container.",
    },
    spec.SecretKeyReference: {
        "name": "Name of a secret of the workload's namespace.",
        "key": "Key within the secret.",
        "optional": "Whether to leave the variable unset if the secret or the key is missing, instead of waiting.",
    },
    spec.ContainerPort: {
        "name": "Name that probes may use: at most 15 of a-z, 0-9 and -.",
        "container_port": "Number, 1 to 65535.",
        "protocol": "TCP or UDP.",
        "host_port": "Port of the node that forwards to this port; 0 for none.",
    },
    spec.Resources: {
        "requests": "Resources reserved on the node; a request defaults to the limit if only that is set.",
        "limits": "Maximum resources that the container may use.",
        "unlimited": (
            "Whether to apply no default memory and process limit. The container is then bounded by what the node's "
            "owner lends, and is evicted first."
        ),
    },
    spec.ResourceAmounts: {
        "cpu_millis": "CPU time.",
        "memory_bytes": "Memory; above its limit a container is killed. The limit is twice the request by default.",
        "storage_bytes": "Disk space; the limit applies to the container's writable layer.",
        "egress_bps": "Outgoing traffic; containers of a replica share the sum of their limits.",
        "pids": "Processes and threads. To start `exec`, an exec probe or a hook, a container needs room for 8 more.",
    },
    spec.Probe: {
        "http": "Sends an HTTP GET request; status 200 to 399 is a success.",
        "tcp": "Opens a TCP connection.",
        "exec": "Runs a command in the container; exit code 0 is a success.",
        "grpc": "Calls the gRPC health service.",
        "initial_delay_ms": "Time from the start to the first probe.",
        "period_ms": "Time between probes.",
        "timeout_ms": "Time after which a probe attempt fails.",
        "success_threshold": "Consecutive successes after which the probe passes.",
        "failure_threshold": "Consecutive failures after which the probe fails.",
    },
    spec.HttpProbe: {
        "path": "Request path, starting with /.",
        "port": "Number or name of the port.",
        "scheme": "HTTP or HTTPS.",
        "headers": "Headers to send.",
    },
    spec.TcpProbe: {"port": "Number or name of the port."},
    spec.ExecProbe: {"command": "Program and arguments."},
    spec.GrpcProbe: {"port": "Number or name of the port.", "service": "Service to check; empty for the whole server."},
    spec.Placement: {
        "regions": "Preferred regions, best first.",
        "zones": "Preferred zones, best first.",
        "required": "Whether other regions and zones are ruled out.",
        "node_selector": "Labels that a node must have.",
        "require_limits": "Whether to rule out nodes that cannot enforce CPU, memory and process limits.",
        "tolerations": "Taints that the replicas tolerate.",
        "affinity": "Workloads to place replicas near.",
        "anti_affinity": "Workloads to place replicas away from.",
        "spread": "Topology spread constraints.",
        "node_affinity": "Required and preferred nodes, by set-based conditions on their labels.",
    },
    spec.Toleration: {
        "key": "The taint's key; empty, with Exists, for every taint.",
        "operator": "Equal compares the value; Exists matches any value.",
        "value": "The taint's value.",
        "effect": "The taint's effect; every effect when left out.",
    },
    spec.Affinity: {
        "workload": "Workload to place replicas near; this workload when neither a name nor labels are given.",
        "match_labels": "Labels of the workloads to place replicas near.",
        "topology_key": "Topology domain to share: node, zone, region or a node label.",
        "required": "Whether other nodes are excluded instead of ranked lower.",
        "weight": "Weight of a term that is not required, 1 to 100; 100 outweighs all other preferences.",
        "match_expressions": "Further conditions on the labels of the workloads.",
    },
    spec.AntiAffinity: {
        "workload": "Workload to avoid; this workload when neither a name nor labels are given.",
        "match_labels": "Labels of the workloads to avoid.",
        "weight": "Weight of a term that is not required, 1 to 100; 100 outweighs all other preferences.",
        "topology_key": "Topology domain that must differ: node, zone, region or a node label.",
        "required": "Whether conflicting nodes are excluded instead of ranked lower.",
        "match_expressions": "Further conditions on the labels of the workloads.",
    },
    spec.SpreadConstraint: {
        "topology_key": "Topology domain to spread over: node, zone, region or a node label.",
        "max_skew": "Maximum difference in replica count between any two domains.",
        "required": "Whether nodes that would exceed maxSkew are excluded instead of ranked lower.",
    },
    spec.RestartPolicy: {
        "policy": "Always, OnFailure (exit code not 0) or Never.",
        "max_retries": (
            "Restarts after which a replica fails; 0 for no limit. For a job or cron: failures that a run tolerates, "
            "6 by default, -1 for none."
        ),
        "backoff": "Time between restarts.",
        "keep_finished": (
            "Whether a replica that has exited stays Completed or Failed until the next generation, instead of being "
            "replaced after a failure. Needs the policy Never or OnFailure."
        ),
    },
    spec.Backoff: {
        "initial_ms": "Time before the first restart; it doubles with each one.",
        "max_ms": "Longest time between restarts.",
        "reset_ms": "Time without a failure after which the backoff is reset.",
    },
    spec.Rollout: {
        "strategy": (
            "RollingUpdate replaces replicas a few at a time; Recreate stops all of them first; Canary proceeds in "
            "steps; BlueGreen starts a complete new set next to the old one and waits for `rollout promote`."
        ),
        "max_surge": "Maximum replicas above the desired count during a rollout.",
        "max_unavailable": "Maximum replicas below the desired count during a rollout.",
        "min_available": "Minimum number of ready replicas during a rollout or drain.",
        "min_ready_ms": "Time for which a new replica must be ready before it counts as available.",
        "progress_deadline_ms": (
            "A rollout fails if no further replica becomes available within this time; pauses do not count."
        ),
        "auto_rollback": "Whether a failed rollout reverts to the last fully rolled out version.",
        "restart_on_secret_change": "Whether each new version of a secret in its volumes or variables starts a "
        "rollout.",
        "on_delete": "Whether a replica keeps its version until it is deleted. Needs ordinals, or the type system.",
        "canary": "Steps of the strategy Canary; after the last one all replicas are replaced.",
    },
    spec.Canary: {"steps": "The steps, each with a share of new replicas and a pause."},
    spec.CanaryStep: {
        "weight": "Percentage of replicas that run the new version, rounded up; weights must increase.",
        "pause_ms": "Pause after the step's replicas are available, or manual to wait for `rollout promote`.",
    },
    spec.Disruption: {
        "offline_grace_ms": (
            "How long a node may be unreachable before its replicas are replaced. auto, the default for services, is "
            "1.5s for a stable node, and 30s or more for a node that is new, shut down gracefully, has a record of "
            "short absences or is part of a mass disconnect."
        ),
        "on_reconnect": "Which replica is kept when a node reconnects after its replica was replaced.",
        "lease_duration_ms": (
            "How long a node without coordinator contact keeps its replicas running and restarts them after a reboot; "
            "they stop when the lease expires."
        ),
    },
    spec.Termination: {
        "grace_period_ms": "Time between SIGTERM and SIGKILL.",
        "pre_stop": (
            "Hook that runs before SIGTERM, while the replica gets no new traffic; it counts towards the grace period."
        ),
    },
    spec.PreStop: {
        "exec": "Runs a command in each running container.",
        "http": "Sends an HTTP GET request to the container that has this port.",
        "sleep_ms": "Time to sleep; must be shorter than the grace period.",
    },
    spec.Schedule: {
        "cron": "Minute, hour, day of month, month, day of week, as in */5 * * * *; or @hourly, @daily, @weekly.",
        "time_zone": "Time zone of the IANA database; UTC when left out.",
        "concurrency": (
            "If a run is still active, the next one starts anyway (Allow), is skipped (Forbid) or replaces it "
            "(Replace)."
        ),
        "missed": "How missed runs are handled: Skip, RunOnce or RunAll.",
        "history": "Number of finished runs to keep.",
        "suspend": "Whether the schedule is suspended.",
    },
    spec.Completion: {
        "parallelism": "Maximum replicas that run in parallel.",
        "completions": "Replicas that must succeed.",
        "indexed": "Whether each replica gets an index from 0, in JOB_COMPLETION_INDEX. Each index must succeed once.",
        "max_retries_per_index": "Retries of one index, after which it has failed and the other indexes go on.",
        "max_failed_indexes": "Failed indexes that a run survives; when left out, all indexes run before it fails.",
        "ttl_after_finished_ms": "Time after finishing at which the job is deleted; never when left out.",
        "active_deadline_ms": "Time after which a run fails, not counting pauses and sleep; no deadline when left out.",
    },
    spec.SecurityContext: {
        "run_as_non_root": "Refuse to run as user 0.",
        "run_as_user": "User id to run as; the image's own when left out.",
        "run_as_group": "Group id to run as.",
        "read_only_root_filesystem": "Mount the container's root read-only.",
        "capabilities": "Linux capabilities; a short safe list by default.",
        "privileged": "Full access to the host and its devices, if policies and the device's owner allow it.",
        "host_network": (
            "Use the host's network namespace, so every port is a host port. Applies to the whole workload."
        ),
        "seccomp_profile": "Seccomp profile; RuntimeDefault when left out.",
        "app_armor_profile": "AppArmor profile; if set, only devices that have it are used.",
        "runtime_class_name": "runc, crun, gvisor, kata, firecracker or process; runc for images when left out.",
        "host_pid": "Use the host's PID namespace.",
        "host_ipc": "Use the host's IPC namespace (shared memory and message queues).",
        "se_linux_options": "SELinux label; if set, only devices that have SELinux are used.",
        "host_users": "False runs the replica in a user namespace, so its root user is unprivileged on the host.",
        "sysctls": "Namespaced kernel parameters; network parameters apply to all containers of the replica.",
        "user": "User to run as, by a name in the image's /etc/passwd, instead of runAsUser.",
        "group": "Group to run as, by a name in the image's /etc/group, instead of runAsGroup.",
        "supplemental_groups": "Additional groups, by number or by a name in the image's /etc/group.",
        "allow_unsandboxed": "Let the image run under proot, which is no sandbox, on a node without containers.",
        "fs_group": "Group that owns the replica's volumes and that its processes are members of.",
    },
    spec.Capabilities: {
        "drop": "Capabilities to drop, or ALL.",
        "add": "Capabilities to add, such as NET_BIND_SERVICE.",
    },
    spec.SecurityProfile: {
        "type": "RuntimeDefault, Localhost or Unconfined; for seccomp also Strict.",
        "path": "With Localhost: the name of a profile that the device's owner has installed.",
    },
    spec.SELinuxOptions: {
        "user": "User of the SELinux label.",
        "role": "Role of the label.",
        "type": "Type of the label.",
        "level": "Level of the label.",
    },
    spec.Sysctl: {"name": "Name of a namespaced kernel parameter.", "value": "Its value."},
    spec.Volume: {
        "name": "Name that mounts refer to.",
        "ephemeral": "A directory that starts empty and is deleted with the replica.",
        "config": "Files whose contents are given in the manifest.",
        "secret": "A file for each key of a secret, in memory and never on the node's disk.",
        "persistent": "A Volume resource, which keeps its data when replicas are replaced and pins them to its node.",
        "config_map": "A file for each key of a config map.",
        "projected": "Files from config maps, secrets and the downward API in one directory.",
        "host_path": "A path on the node, if its owner lists it.",
    },
    spec.ConfigVolume: {
        "files": "File contents by name, as in `nginx.conf: |` followed by the text.",
        "default_mode": "Permissions of the files; 0444 when left out.",
    },
    spec.SecretVolume: {
        "name": "Name of a secret of the workload's namespace.",
        "items": "The keys to include, and their paths; all keys when left out.",
        "default_mode": "Permissions of the files; 0444 when left out.",
        "optional": "Whether the volume is empty if its source is missing, instead of the replica waiting.",
    },
    spec.EphemeralVolume: {
        "size_limit_bytes": "Maximum size; limited only by the device's disk when left out.",
        "from_image": "Whether it starts as a copy of the image's directory at its mount path.",
        "memory": "Whether it is a tmpfs, whose contents count as the replica's memory.",
        "mode": "Permissions of its root directory; 0777 when left out, or 1777 in memory.",
    },
    spec.VolumeMount: {
        "name": "Name of one of the workload's volumes.",
        "mount_path": "Mount path in the container. A subPath of a persistent volume may be mounted at /.",
        "read_only": "Whether the mount is read-only.",
        "sub_path": "File or directory within the volume to mount, instead of its root.",
        "sub_path_expr": "Like subPath, with $(NAME) replaced by the container's variables.",
    },
    spec.ConfigMapKeyReference: {
        "name": "Name of a config map of the workload's namespace.",
        "key": "Key within the config map.",
        "optional": "Whether to leave the variable unset if the config map or the key is missing, instead of waiting.",
    },
    spec.FieldReference: {
        "field_path": (
            "metadata.name, metadata.namespace, metadata.uid, metadata.labels['KEY'], metadata.annotations['KEY'], "
            "spec.nodeName, status.podIP, status.podIPs, status.hostIP or status.hostIPs."
        ),
    },
    spec.ResourceFieldReference: {
        "container_name": "Name of the container; the one that has the variable when left out.",
        "resource": "requests.cpu, requests.memory, requests.storage, limits.cpu, limits.memory or limits.storage.",
        "divisor": "Unit of the value, which is rounded up: 1m or 1Mi, for example; 1 when left out.",
    },
    spec.EnvReference: {
        "name": "Name of the config map or secret.",
        "optional": "Whether to start without it if it is missing, instead of waiting.",
    },
    spec.EnvSource: {
        "prefix": "Text to put before each key.",
        "config_map_ref": "The config map whose keys become variables.",
        "secret_ref": "The secret whose keys become variables.",
    },
    spec.HealthCheck: {
        "command": (
            "Program and arguments; the image's HEALTHCHECK when left out. Without either, the container is ready "
            "once it runs."
        ),
        "interval_ms": "Time between checks; 30s by default.",
        "timeout_ms": "Time after which a check fails; 30s by default.",
        "start_period_ms": "Time after the start in which failures do not count. A success ends it.",
        "start_interval_ms": "Time between checks in the start period; 5s by default.",
        "retries": "Consecutive failures after which the container is not ready; 3 by default.",
    },
    spec.Hook: {
        "exec": "Runs a command in the container.",
        "http": "Sends an HTTP GET request.",
        "sleep_ms": "Waits for this time.",
    },
    spec.FileItem: {
        "key": "Key whose value the file holds.",
        "path": "Relative path of the file, which may include directories.",
        "mode": "Permissions of the file; the volume's defaultMode when left out.",
    },
    spec.ConfigMapVolume: {
        "name": "Name of a config map of the workload's namespace.",
        "items": "The keys to include, and their paths; all keys when left out.",
        "default_mode": "Permissions of the files; 0444 when left out.",
        "optional": "Whether the volume is empty if its source is missing, instead of the replica waiting.",
    },
    spec.DownwardFile: {
        "path": "Relative path of the file.",
        "field_ref": "A fact about the replica; here also metadata.labels and metadata.annotations.",
        "resource_field_ref": "A request or limit of a container.",
        "mode": "Permissions of the file; the volume's defaultMode when left out.",
    },
    spec.ProjectedVolume: {
        "config_maps": "Config maps whose keys become files.",
        "secrets": "Secrets whose keys become files.",
        "downward": "Files with facts about the replica.",
        "default_mode": "Permissions of files whose source states none; 0444 when left out.",
    },
    spec.VolumeTemplate: {
        "size_bytes": "Size of each volume. When left out, a volume starts small and grows as it fills.",
        "labels": "Labels of each volume.",
        "protection": "none exempts each volume from the fabric's default standby and snapshots.",
    },
    spec.PersistentVolumeSource: {
        "name": "Name of a Volume in the workload's namespace.",
        "per_replica": "Gives each replica its own Volume, named VOLUME-WORKLOAD-ORDINAL; needs ordinals.",
        "start_empty": "Whether a new volume stays empty, instead of starting as a copy of the image's directory.",
        "copy_from": (
            "Name of another volume of the workload whose files are copied into this one, each again when it changes, "
            "unless the application has changed it."
        ),
    },
    spec.HostPathVolume: {
        "path": "Absolute path on the node.",
        "type": (
            "What the path must be: Directory, DirectoryOrCreate, File, FileOrCreate, Socket, CharDevice or "
            "BlockDevice; anything that exists when left out."
        ),
    },
    spec.Ulimit: {
        "name": "Name of the limit, such as nofile, nproc or memlock.",
        "soft": "Soft limit; -1 for none.",
        "hard": "Hard limit; -1 for none.",
    },
    spec.Device: {
        "host_path": "Device file on the node, such as /dev/ttyUSB0.",
        "container_path": "Its path in the container; hostPath when left out.",
        "permissions": "Any of r, w and m; rwm when left out.",
        "cdi": "Container Device Interface kind, such as nvidia.com/gpu, or a name, such as nvidia.com/gpu=all.",
        "count": "Number of devices of the kind; 1 when left out.",
        "min_memory_bytes": "Least memory of each device of the kind.",
        "shared": "Lets other replicas that also share use the same devices of the kind.",
    },
    spec.LabelRequirement: {
        "key": "Key of the label.",
        "operator": "In, NotIn, Exists or DoesNotExist; for nodes also Gt and Lt.",
        "values": "Values for In and NotIn, or one integer for Gt and Lt.",
    },
    spec.LabelSelector: {
        "match_labels": "Labels that must have these values.",
        "match_expressions": "Further conditions, all of which must hold.",
    },
    spec.NodeAffinity: {
        "match_expressions": "Conditions on the node's labels, all of which must hold.",
        "required": "Whether this is one of the terms of which a node must match at least one.",
        "weight": "Weight of a term that is not required, 1 to 100.",
    },
    spec.Dependency: {
        "workload": "Name of the workload to wait for.",
        "condition": "Started, Ready or Completed (exited with 0); Started when left out.",
        "optional": "Whether to start anyway if that workload does not exist or has failed.",
    },
    spec.Ordinals: {
        "start": "Number of the first replica.",
        "parallel": (
            "Whether replicas start and stop together, instead of in order, each when the previous one is ready."
        ),
        "partition": "Replicas below this position keep their version in an update.",
    },
    spec.BucketUse: {
        "name": "Name of a bucket in the same namespace.",
        "read_only": "Whether the key may only read and list objects.",
    },
    spec.BatchCommand: {
        "command": "Command for one item, with the placeholders of GNU parallel.",
        "env": "Variables of the command, as plain text.",
        "cpu_millis": "CPU that one item uses, which decides how many run at a time on a node; 1 by default.",
        "memory_bytes": "Memory that one item uses, which also limits how many run at a time.",
        "slots": "Items that run at a time on each node, whatever its size.",
        "timeout_ms": "Limit of one attempt, without the time for which it is frozen or asleep.",
        "at_most_once": "Whether an item that has started is never started again.",
        "files": "Artifact with the files that every item sees.",
        "packages": "Artifacts with Python packages, by platform.",
        "programs": "Artifacts with programs from conda-forge, by platform.",
        "directory": "Absolute path of the user's working directory, of which each item has a private view.",
        "home": "Absolute path of the user's home directory.",
        "form": "How the values of an item enter the command; by default it has one value.",
        "columns": "Names of an item's values, for placeholders.",
        "scratch_bytes": "Disk space that one item may fill; by default, what its node can spare.",
    },
    spec.BatchWorker: {
        "workflow": "Name of the workflow.",
        "version": "Its version.",
        "step": "Id of the step.",
        "each": "What runs for each item.",
    },
    spec.StepAttempt: {
        "run": "Id of the workflow run.",
        "token": "Number of the step's visit or item within the run.",
        "attempt": "Number of the attempt, from 1.",
        "key": "The value of CLOUDLESS_STEP_KEY.",
        "redact": "Patterns that the node masks in the job's logs.",
        "downloads": "Whether the node fetches files or large outputs of earlier steps.",
        "has_input": "Whether the step's input is other than null.",
        "bucket": "Bucket for the attempt's logs and files.",
        "prefix": "Prefix of their keys.",
        "verbatim": "CONTAINER/NAME of the variables that hold values of the run, in which $(NAME) is not expanded.",
    },
    spec.HostAlias: {
        "ip": "An IP address, self for the replica's own, or host-gateway for its node's.",
        "hostnames": "Names for that address.",
    },
    spec.DnsConfig: {
        "nameservers": (
            "Servers for names outside the fabric, instead of the node's. 127.0.0.11 is no such server: listing it "
            "makes the node's resolver answer at that address too, as in Docker."
        ),
        "searches": "Additional search domains.",
        "options": "Resolver options, such as ndots:2.",
        "replace": "Whether the file has only these entries, so that service names do not resolve.",
    },
}
