"""One sentence for each manifest field, by dataclass and attribute, for `cloudlessctl explain`.

Registered kinds contribute their `spec_docs`. A test checks that no field is missing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from cloudless.core import spec
from cloudless.core.model import Taint
from cloudless.core.node_spec import NodeSpec
from cloudless.manifest.documents import CLASSES

DOCS: Final[Mapping[Any, Mapping[str, str]]] = {
    **{cls: docs for document in CLASSES.values() for cls, docs in document.spec_docs.items()},
    NodeSpec: {"taints": "What keeps replicas away that do not tolerate it; taints that are not named here stay."},
    Taint: {
        "key": "Name of the taint.",
        "value": "Its value, which a toleration may ask for.",
        "effect": "NoSchedule keeps new replicas away, NoExecute also those that run; PreferNoSchedule ranks it lower.",
    },
    spec.Metadata: {
        "name": "Name within the namespace: at most 63 of a-z, 0-9 and -.",
        "namespace": "Namespace that the workload lives in.",
        "labels": "Labels to select workloads by.",
        "annotations": "Notes for people and programs; the fabric reads cloudless.dev/change-cause and "
        "cloudless.dev/rebalance.",
    },
    spec.WorkloadSpec: {
        "type": "service keeps a number of replicas running, system one on each matching node; job and cron end.",
        "replicas": "How many replicas a service has, 0 to 10000.",
        "priority": "Importance, 0 to 100; preemption needs a difference of at least 10.",
        "containers": "What a replica runs: one or more containers that share its network.",
        "shm_size_bytes": "Size of /dev/shm, which the containers of a replica share; 64Mi when left out.",
        "placement": "Where replicas may and should run.",
        "restart_policy": "What happens when a container ends.",
        "rollout": "How replicas are replaced when the spec changes.",
        "disruption": "What happens while a node is away.",
        "termination": "How a replica is stopped.",
        "security_context": "What containers may do; a container's own context overrides it.",
        "schedule": "When a workload of type cron runs.",
        "completion": "What a run of type job or cron is.",
        "volumes": "What containers of a replica mount.",
        "image_pull_secrets": "Secrets with credentials for the registries of its images.",
        "egress": "Where its replicas may connect to outside of the fabric; anywhere when left out.",
    },
    spec.Egress: {"allow": "Networks and names that they may connect to; none for nowhere."},
    spec.EgressRule: {
        "cidr": "A network, such as 192.0.2.0/24 or 2001:db8::/32.",
        "host": "Instead of a network, a name such as api.example.com, or *.example.com for all below it.",
        "ports": "Ports there; all of them, and every protocol, when left out.",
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
        "working_dir": "Directory to start in; the image's own by default.",
        "env": "Environment variables.",
        "ports": "Ports that it listens on.",
        "resources": "What it reserves, and what it may use at most.",
        "startup_probe": "Until it succeeds, the other probes wait; when it fails, the container restarts.",
        "liveness_probe": "When it fails, the container restarts.",
        "readiness_probe": "While it fails, the replica is not ready.",
        "security_context": "What this container may do, over the workload's context.",
        "image_pull_policy": "When the registry is asked for the image: Always, IfNotPresent or Never. By default "
        "Always for :latest and for a name without a tag or digest, else IfNotPresent. What is there starts while the "
        "registry is away.",
        "module": "WebAssembly module, by the name that it was imported under. A container may name an image, a module "
        "and a process: it runs as the first of them that its device can.",
        "volume_mounts": "Where volumes are seen.",
    },
    spec.EnvVar: {
        "name": "Name of the variable.",
        "value": "Its value.",
        "value_from": "Where its value is, instead.",
    },
    spec.ValueSource: {"secret_key_ref": "In a secret; the value is in memory alone on the node."},
    spec.SecretKeyReference: {"name": "Name of a secret of the workload's namespace.", "key": "Which of its values."},
    spec.ContainerPort: {
        "name": "Name that probes may use: at most 15 of a-z, 0-9 and -.",
        "container_port": "Number, 1 to 65535.",
        "protocol": "TCP or UDP.",
        "host_port": "Port of the node that leads here; 0 for none.",
    },
    spec.Resources: {
        "requests": "What the replica reserves on its node; a limit without a request reserves the limit.",
        "limits": "What the container may use at most.",
    },
    spec.ResourceAmounts: {
        "cpu_millis": "CPU time.",
        "memory_bytes": "Memory; above its limit a container is killed. The limit is twice the request by default.",
        "storage_bytes": "Disk space; as a limit, of what the container writes to its own file system.",
        "egress_bps": "Outgoing traffic; containers of a replica share the sum of their limits.",
        "pids": "Processes and threads.",
    },
    spec.Probe: {
        "http": "Asks for a page; 200 to 399 is a success.",
        "tcp": "Opens a connection.",
        "exec": "Runs a command in the container; exit code 0 is a success.",
        "grpc": "Asks the gRPC health service.",
        "initial_delay_ms": "Time from the start to the first probe.",
        "period_ms": "Time between probes.",
        "timeout_ms": "A probe that takes longer has failed.",
        "success_threshold": "Successes in a row that make it good.",
        "failure_threshold": "Failures in a row that make it bad.",
    },
    spec.HttpProbe: {
        "path": "Path to ask for, starting with /.",
        "port": "Number or name of the port.",
        "scheme": "HTTP or HTTPS.",
        "headers": "Headers to send.",
    },
    spec.TcpProbe: {"port": "Number or name of the port."},
    spec.ExecProbe: {"command": "Program and arguments."},
    spec.GrpcProbe: {"port": "Number or name of the port.", "service": "Service to ask about; empty for the server."},
    spec.Placement: {
        "regions": "Preferred regions, best first.",
        "zones": "Preferred zones, best first.",
        "required": "Whether other regions and zones are ruled out.",
        "node_selector": "Labels that a node must have.",
        "require_limits": "Whether to rule out nodes that cannot enforce CPU, memory and process limits.",
        "tolerations": "Taints that do not keep replicas away.",
        "affinity": "Workloads to be near to.",
        "anti_affinity": "Workloads to stay away from.",
        "spread": "Labels to spread replicas over.",
    },
    spec.Toleration: {
        "key": "The taint's key; empty, with Exists, for every taint.",
        "operator": "Equal compares the value; Exists takes any.",
        "value": "The taint's value.",
        "effect": "The taint's effect; every effect when left out.",
    },
    spec.Affinity: {
        "workload": "Workload to be near to; the workload itself when neither it nor labels are given.",
        "match_labels": "Labels of the workloads to be near to.",
        "topology_key": "What must be the same: node, zone, region or a node label.",
        "required": "Whether other places are ruled out instead of ranked lower.",
        "weight": "How much it counts where it is not required, 1 to 100; 100 outweighs all else.",
    },
    spec.AntiAffinity: {
        "workload": "Workload to stay away from; the workload itself when neither it nor labels are given.",
        "match_labels": "Labels of the workloads to stay away from.",
        "weight": "How much it counts where it is not required, 1 to 100; 100 outweighs all else.",
        "topology_key": "What must differ: node, zone, region or a node label.",
        "required": "Whether it rules nodes out instead of ranking them lower.",
    },
    spec.SpreadConstraint: {
        "topology_key": "What to spread over: node, zone, region or a node label.",
        "max_skew": "How far the fullest and the emptiest may differ, in replicas.",
        "required": "Whether a node that would exceed it is no candidate, instead of a worse one.",
    },
    spec.RestartPolicy: {
        "policy": "Always, OnFailure (exit code not 0) or Never.",
        "max_retries": "Restarts after which a replica has failed, 0 for no limit. For a job or cron: failures that a "
        "run survives, 6 unless stated, -1 for none.",
        "backoff": "Time between restarts.",
    },
    spec.Backoff: {
        "initial_ms": "Time before the first restart; it doubles with each one.",
        "max_ms": "Longest time between restarts.",
        "reset_ms": "Time of running well after which the backoff starts anew.",
    },
    spec.Rollout: {
        "strategy": "RollingUpdate replaces replicas a few at a time; Recreate stops all of them first; Canary goes by "
        "steps; BlueGreen starts a whole new set beside the old one and waits for `rollout promote`.",
        "max_surge": "Replicas above the wanted number meanwhile.",
        "max_unavailable": "Replicas below the wanted number meanwhile.",
        "min_available": "Ready replicas that a rollout or drain never goes below.",
        "min_ready_ms": "Time for which a new replica must be ready before it counts.",
        "progress_deadline_ms": "Time without a further available replica after which a rollout has failed; pauses do "
        "not count.",
        "auto_rollback": "Whether a failed rollout goes back to the last version that was complete.",
        "canary": "Steps of the strategy Canary; after the last one all replicas are replaced.",
    },
    spec.Canary: {"steps": "How many replicas are new, and for how long, before the next step."},
    spec.CanaryStep: {
        "weight": "Percent of the replicas that are new, rounded up; weights rise from step to step.",
        "pause_ms": "Time before the next step once they are available, or manual: until `rollout promote`.",
    },
    spec.Disruption: {
        "offline_grace_ms": "Time for which a node may be away before its replicas are replaced. auto, the "
        "default for services, is 1.5s for a stable node, and 30s or more for a node that is new, shut down "
        "gracefully, has a record of short absences or is part of a mass disconnect.",
        "on_reconnect": "Which copy stays when a node returns whose replica was replaced.",
        "lease_duration_ms": "Time for which a node without a coordinator keeps its replicas running, and starts them "
        "again after a reboot; they stop when it is over.",
    },
    spec.Termination: {
        "grace_period_ms": "Time between the request to stop (SIGTERM) and being killed.",
        "pre_stop": "What happens before the request to stop, while no new traffic comes; part of the grace period.",
    },
    spec.PreStop: {
        "exec": "Runs a command in each container that runs.",
        "http": "Asks the container with this port for a page.",
        "sleep_ms": "Waits for so long; shorter than the grace period.",
    },
    spec.Schedule: {
        "cron": "Minute, hour, day of month, month, day of week, as in */5 * * * *; or @hourly, @daily, @weekly.",
        "time_zone": "Time zone of the IANA database; UTC when left out.",
        "concurrency": "While one runs, the next starts beside it (Allow), is left out (Forbid) or ends it (Replace).",
        "missed": "What becomes of runs that were due while nothing could start them: Skip, RunOnce or RunAll.",
        "history": "Finished runs that are kept.",
        "suspend": "Whether it is on hold.",
    },
    spec.Completion: {
        "parallelism": "Replicas at the same time.",
        "completions": "Replicas that must succeed.",
        "ttl_after_finished_ms": "Time after its end after which it is deleted; never when left out.",
        "active_deadline_ms": "Time after which a run has failed; none when left out.",
    },
    spec.SecurityContext: {
        "run_as_non_root": "Refuse to run as user 0.",
        "run_as_user": "User id to run as; the image's own when left out.",
        "run_as_group": "Group id to run as.",
        "read_only_root_filesystem": "Mount the container's root read-only.",
        "capabilities": "Linux capabilities; a short safe list by default.",
        "privileged": "All rights on the host and its devices, where policies and the device's owner agree.",
        "host_network": "Use the host's network; each port is the host's. For the whole workload.",
        "seccomp_profile": "System calls that are allowed; RuntimeDefault when left out.",
        "app_armor_profile": "AppArmor profile; when named, only devices that have it are used.",
        "runtime_class_name": "runc, crun, gvisor, kata, firecracker or process; runc for images when left out.",
        "host_pid": "See the host's processes.",
        "host_ipc": "Use the host's shared memory and message queues.",
        "se_linux_options": "SELinux label; when named, only devices that have SELinux are used.",
        "host_users": "False: the replica has users of its own, so that its root is nobody on the host.",
        "sysctls": "Kernel settings of the replica's own namespaces; those of the network hold for all its containers.",
    },
    spec.Capabilities: {
        "drop": "Capabilities to take away, or ALL.",
        "add": "Capabilities to give, such as NET_BIND_SERVICE.",
    },
    spec.SecurityProfile: {
        "type": "RuntimeDefault, Localhost or Unconfined; of seccomp also Strict.",
        "path": "With Localhost: the name of a profile that the device's owner put there.",
    },
    spec.SELinuxOptions: {
        "user": "User of the SELinux label.",
        "role": "Role of the label.",
        "type": "Type of the label.",
        "level": "Level of the label.",
    },
    spec.Sysctl: {"name": "Kernel setting of the replica's own namespaces.", "value": "Its value."},
    spec.Volume: {
        "name": "Name that mounts refer to.",
        "ephemeral": "A folder of the replica's own: empty at first, gone with it.",
        "config": "Files that are written here.",
        "secret": "A file for each key of a secret, in memory and never on the node's disk.",
    },
    spec.ConfigVolume: {"files": "Their texts by name: `nginx.conf: |` and what is in it."},
    spec.SecretVolume: {"name": "Name of a secret of the workload's namespace."},
    spec.EphemeralVolume: {
        "size_limit_bytes": "Most that it may hold; as much as the device has when left out.",
        "from_image": "Whether it starts as a copy of the image's directory at its mount path.",
    },
    spec.VolumeMount: {
        "name": "Name of one of the workload's volumes.",
        "mount_path": "Where the container sees it.",
        "read_only": "Whether the container may only read it.",
    },
}
