"""Declares the fields of a workload as a whole: its replicas, rollout, schedule, names and network."""

from __future__ import annotations

from typing import Final

from cloudless.core import spec
from cloudless.core.declarations.support import (
    ALL_RUNTIMES,
    HONOURED,
    Ignored,
    Limited,
    Refused,
    RuntimeField,
    Runtimes,
    needs_image,
)
from cloudless.core.fields import Declarations, Declared

_IMAGE_ONLY: Final = Refused("{key} applies only to containers with an image", "remove it")
_NO_OWN_SHM: Final = Ignored("the replica has no /dev/shm of its own to limit")
_FIXED_NAME_FILES: Final = Ignored("its /etc/hosts and /etc/resolv.conf have fixed content")
_NEEDS_NETWORK: Final = Runtimes(
    containerd=HONOURED,
    proot=HONOURED,
    process=HONOURED,
    wasm=Limited("it is refused if any container, also an init container, names a module"),
)

FIELDS: Final[Declarations] = {
    spec.Metadata: {
        "name": "Name within the namespace: at most 63 of a-z, 0-9 and -.",
        "namespace": Declared(
            "Namespace of the workload.", if_empty="the default namespace applies, if the kind needs one"
        ),
        "labels": "Labels to select workloads by.",
        "annotations": "Free-form metadata; the fabric reads cloudless.dev/change-cause and cloudless.dev/rebalance.",
    },
    spec.WorkloadSpec: {
        "type": RuntimeField(
            "service keeps a number of replicas running, and system one on each matching node; job and cron run to "
            "completion.",
            runtimes=ALL_RUNTIMES,
        ),
        "replicas": RuntimeField("Number of replicas of a service, 0 to 10000.", runtimes=ALL_RUNTIMES),
        "priority": RuntimeField(
            "Scheduling priority, 0 to 100; preemption needs a difference of at least 10.", runtimes=ALL_RUNTIMES
        ),
        "containers": RuntimeField(
            "The containers of a replica: one or more, which share its network.", runtimes=ALL_RUNTIMES
        ),
        "share_process_namespace": RuntimeField(
            "Whether the containers of a replica can see and signal each other's processes.",
            runtimes=needs_image(
                Limited("it is refused if any container, also an init container, names one"),
                proot=Refused("shareProcessNamespace"),
            ),
        ),
        "shm_size_bytes": RuntimeField(
            "Size of /dev/shm, which the containers of a replica share; 64Mi when left out.",
            if_empty="the size is 64Mi",
            runtimes=needs_image(_NO_OWN_SHM, proot=_NO_OWN_SHM),
        ),
        "placement": RuntimeField("Placement constraints and preferences.", runtimes=ALL_RUNTIMES),
        "restart_policy": RuntimeField(
            "Whether and when a container is restarted after it exits.", runtimes=ALL_RUNTIMES
        ),
        "rollout": RuntimeField("How replicas are replaced when the spec changes.", runtimes=ALL_RUNTIMES),
        "disruption": RuntimeField("Failover behaviour while a node is unreachable.", runtimes=ALL_RUNTIMES),
        "termination": RuntimeField("How a replica is stopped.", runtimes=ALL_RUNTIMES),
        "security_context": RuntimeField(
            "Security settings of all containers; a container's own context overrides them.", runtimes=ALL_RUNTIMES
        ),
        "schedule": RuntimeField("When a workload of type cron runs.", runtimes=ALL_RUNTIMES),
        "completion": RuntimeField(
            "Completions, parallelism and deadlines of a job or cron run.", runtimes=ALL_RUNTIMES
        ),
        "volumes": RuntimeField("Volumes that the containers of a replica can mount.", runtimes=ALL_RUNTIMES),
        "image_pull_secrets": RuntimeField(
            "Secrets with credentials for the registries of its images.",
            runtimes=Runtimes(
                containerd=HONOURED, proot=HONOURED, process=Ignored("a process has no image to pull"), wasm=HONOURED
            ),
        ),
        "egress": RuntimeField(
            "Allowed destinations outside the fabric; unrestricted when left out.",
            runtimes=needs_image(
                Limited("it is refused unless every container also has an image"), proot=Refused("egress rules")
            ),
        ),
        "init_containers": RuntimeField(
            "Containers that run to completion, in order, before the containers of a replica start.",
            runtimes=ALL_RUNTIMES,
        ),
        "ordinals": RuntimeField(
            "Gives the replicas of a service stable numbers and names; {} starts at 0.", runtimes=ALL_RUNTIMES
        ),
        "depends_on": RuntimeField("Workloads that must be started, ready or completed first.", runtimes=ALL_RUNTIMES),
        "replica_labels": RuntimeField(
            "Labels by which services, affinity and network policies select the replicas; the workload's labels when "
            "left out.",
            if_empty="the workload's labels apply",
            runtimes=ALL_RUNTIMES,
        ),
        "replica_annotations": RuntimeField(
            "Annotations of the replicas, for the downward API. A change replaces the replicas.", runtimes=ALL_RUNTIMES
        ),
        "hostname": RuntimeField(
            "Host name of the replicas; the replica's name when left out.",
            if_empty="the replica's name applies",
            runtimes=needs_image(_IMAGE_ONLY, proot=HONOURED),
        ),
        "subdomain": RuntimeField(
            "Name of a headless service under which each replica resolves as HOSTNAME.SUBDOMAIN.",
            runtimes=needs_image(_IMAGE_ONLY, proot=HONOURED),
        ),
        "service_account": RuntimeField(
            "Service account in the same namespace, whose API token the replicas get.", runtimes=_NEEDS_NETWORK
        ),
        "bucket": RuntimeField(
            "Bucket whose S3 endpoint and access key the containers get, in the usual AWS_* variables.",
            runtimes=_NEEDS_NETWORK,
        ),
        "batch": RuntimeField(
            "Read-only: the batch step of a workflow whose items these replicas take.", runtimes=ALL_RUNTIMES
        ),
        "step": RuntimeField("Read-only: the attempt of a workflow's step that this job runs.", runtimes=ALL_RUNTIMES),
        "domainname": RuntimeField(
            "NIS domain name of the replicas.",
            runtimes=needs_image(_IMAGE_ONLY, proot=Ignored("it has no UTS namespace")),
        ),
        "host_aliases": RuntimeField(
            "Additional entries of /etc/hosts.", runtimes=needs_image(_IMAGE_ONLY, proot=_FIXED_NAME_FILES)
        ),
        "dns": RuntimeField(
            "Additional resolver settings.", runtimes=needs_image(_IMAGE_ONLY, proot=_FIXED_NAME_FILES)
        ),
    },
    spec.Egress: {"allow": "Allowed networks and host names; an empty list denies all."},
    spec.EgressRule: {
        "cidr": "A network, such as 192.0.2.0/24 or 2001:db8::/32.",
        "host": "A host name instead of a network, such as api.example.com, or *.example.com for all subdomains.",
        "ports": Declared(
            "Destination ports; all ports and protocols when left out.", if_empty="all ports are allowed"
        ),
        "protocol": "TCP or UDP; both when left out.",
    },
    spec.SecretReference: {"name": "Name of a secret in the workload's namespace."},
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
        "restart_on_secret_change": (
            "Whether each new version of a secret in its volumes or variables starts a rollout."
        ),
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
            "How long a node without coordinator contact keeps its replicas running and restarts them after a "
            "reboot; they stop when the lease expires."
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
        "ttl_after_finished_ms": Declared(
            "Time after finishing at which the job is deleted; never when left out.",
            if_empty="the job is never deleted",
        ),
        "active_deadline_ms": Declared(
            "Time after which a run fails, not counting pauses and sleep; no deadline when left out.",
            if_empty="there is no deadline",
        ),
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
        "cpu_millis": Declared(
            "CPU that one item uses, which decides how many run at a time on a node; 1 by default.",
            if_empty="an item counts as one core",
        ),
        "memory_bytes": Declared(
            "Memory that one item uses, which also limits how many run at a time.",
            if_empty="the node's size decides how many items run",
        ),
        "slots": Declared(
            "Items that run at a time on each node, whatever its size.",
            if_empty="the node's size decides how many items run",
        ),
        "timeout_ms": Declared(
            "Limit of one attempt, without the time for which it is frozen or asleep.",
            if_empty="an attempt has no limit",
        ),
        "at_most_once": "Whether an item that has started is never started again.",
        "files": "Artifact with the files that every item sees.",
        "packages": "Artifacts with Python packages, by platform.",
        "programs": "Artifacts with programs from conda-forge, by platform.",
        "directory": "Absolute path of the user's working directory, of which each item has a private view.",
        "home": "Absolute path of the user's home directory.",
        "form": Declared(
            "How the values of an item enter the command; by default it has one value.",
            if_empty="an item has one value",
        ),
        "columns": "Names of an item's values, for placeholders.",
        "scratch_bytes": Declared(
            "Disk space that one item may fill; by default, what its node can spare.",
            if_empty="an item may write what its node can spare",
        ),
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
