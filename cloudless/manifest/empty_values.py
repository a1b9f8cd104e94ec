"""Reports empty values in a manifest (0, 0s, "" and []) that do not mean what they appear to.

Stored specs cannot distinguish such a value from an omitted field. If omitting the field selects a default, only the
parser can warn the user. Fields are named `Class.key`, so that this module imports no kind.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from cloudless.core.rules import defaults
from cloudless.core.spec import NO_RETRIES, WorkloadSpec, WorkloadType
from cloudless.core.syntax import quantity
from cloudless.manifest.decode import Attributes, Decoder, EmptyValue
from cloudless.resources.document import Document
from cloudless.yamlfile.problem import Problem


def _each(outcome: str, names: str) -> dict[str, str]:
    return dict.fromkeys(names.split(), outcome)


# The effect of omitting each field, which an empty value has too. Defaults from `core.rules.defaults` are computed, not
# listed here.
REPLACED: Final[Mapping[str, str]] = {
    "Metadata.namespace": "the default namespace applies, if the kind needs one",
    # Proxies
    "IngressProxy.config": "the namespace's proxy config applies",
    "IngressRouter.entryPoints": "the proxy's default entry points apply",
    "ProxyConfigSpec.program": "the config only shares middlewares",
    "ProxyMiddleware.allowFrom": "all addresses may pass",
    "ProxyMiddleware.maxBodySize": "the body has no limit",
    # Workloads
    **_each("the image's own applies", "Container.command Container.workingDir Container.stopSignal"),
    **_each("the image's own applies, or else the default", "HealthCheck.command HealthCheck.interval"),
    **_each("the image's own applies, or else the default", "HealthCheck.timeout HealthCheck.startInterval"),
    **_each("the image's own applies, or else the default", "HealthCheck.retries HealthCheck.startPeriod"),
    **_each("the image's user applies", "SecurityContext.user SecurityContext.group"),
    **_each("the weight is 100", "Affinity.weight AntiAffinity.weight NodeAffinity.weight"),
    **_each("the default mode applies", "EphemeralVolume.mode FileItem.mode DownwardFile.mode"),
    **_each("the mode is 0444", "ConfigVolume.defaultMode SecretVolume.defaultMode"),
    **_each("the mode is 0444", "ConfigMapVolume.defaultMode ProjectedVolume.defaultMode"),
    **_each("all keys are included", "SecretVolume.items ConfigMapVolume.items"),
    **_each("the volume starts small and grows", "VolumeTemplate.size VolumeSpec.size"),
    "Container.args": "the image's own apply, unless command is set",
    "SecurityContext.runtimeClassName": "the default runtime applies",
    "ResourceFieldReference.containerName": "the container with the variable is meant",
    "ResourceFieldReference.divisor": "the divisor is 1",
    "Device.containerPath": "hostPath applies",
    "Device.count": "one device is reserved, if cdi is a kind",
    "Device.minMemory": "any device of the kind is accepted",
    "Device.permissions": "the permissions are rwm",
    "HostPathVolume.type": "anything that exists at the path is accepted",
    "Completion.ttlAfterFinished": "the job is never deleted",
    "Completion.activeDeadline": "there is no deadline",
    "EphemeralVolume.sizeLimit": "there is no limit",
    "WorkloadSpec.shmSize": "the size is 64Mi",
    "WorkloadSpec.hostname": "the replica's name applies",
    "WorkloadSpec.replicaLabels": "the workload's labels apply",
    # Policies
    **_each("there is no limit", "VolumeCondition.maxSize ResourceCondition.maxReplicas"),
    **_each("there is no limit", "ResourceCondition.maxLimitPercentOfRequest"),
    **_each("all of them match", "PolicyMatch.namespaces PolicyMatch.types PolicyMatch.actors PolicyMatch.roles"),
    **_each("all of them match", "CapabilityCondition.add HostPortCondition.ports HostPortCondition.protocols"),
    **_each("all of them match", "VolumeCondition.kinds EgressCondition.destinations EgressCondition.ports"),
    **_each("all of them match", "SourceCondition.kinds PrivilegedCondition.containers ResourceCondition.containers"),
    **_each("all of them match", "SecurityContextCondition.containers"),
    **_each("all paths and devices match, unless the other list has entries", "HostAccessCondition.paths"),
    # Networks
    **_each("all ports are allowed", "EgressRule.ports NetworkPolicyRule.ports NetworkPolicyPort.port"),
    **_each("the protocol is http", "IngressRule.protocol IngressBackend.protocol"),
    "NetworkPolicyRule.peers": "all peers are allowed",
    "ServicePort.nodeAddress": "the port is open on all addresses",
    "ServiceSpec.nodeSelector": "all nodes open the node ports",
    "ServiceSpec.ipFamilies": "the family is IPv4",
    "IngressForwardAuth.style": "the style is traefik",
    "IngressForwardAuth.method": "the method is GET",
    "IngressForwardAuth.requestHeaders": "the checker gets all headers",
    "IngressForwardAuth.cookies": "the style decides: nginx passes all cookies, and the others none",
    "IngressSpec.maxBodySize": "there is no limit",
    "IngressSpec.timeout": "the timeout is 60s",
    "IngressSpec.allowFrom": "all clients are allowed",
    "IngressRule.host": "the rule serves every host that no other rule names",
    "IngressRedirect.port": "the ingress node's port applies",
    "IngressRedirect.status": "the status depends on the method",
    "IngressCors.maxAge": "the browser's default applies",
    "IngressCompress.types": "the common text formats are compressed",
    "IngressRateLimit.period": "the period is 1s",
    "IngressRateLimit.burst": "the burst equals requests",
    **_each("each client has its own limit", "IngressRateLimit.by IngressInFlightLimit.by"),
    "IngressStickyCookie.name": "the name is derived from the service",
    "IngressStickyCookie.maxAge": "the cookie lasts until the browser closes",
    "IngressBackendTls.serverName": "the request's host applies",
    "IngressRule.path": "the path is /",
    "IngressRule.pathType": "the type is Prefix",
    "IngressSpec.tls": "each host gets its default issuer; issuer: none turns TLS off",
    "IngressTls.hosts": "the entry covers every host that no other entry names",
    "IngressTls.issuer": "the host's default issuer applies",
    # Storage
    **_each("the rule removes nothing by it", "ExpiryRule.after ExpiryRule.noncurrentAfter ExpiryRule.uploadsAfter"),
    "VolumeSpec.node": "the first replica's node gets the volume",
    "VolumeSpec.disk": "the volume is in the node's data directory",
    "VolumeShare.secret": "an SMB share is mounted as a guest",
    **_each("the fabric's default applies", "VolumeSpec.protection VolumeTemplate.protection"),
    "VolumeSpec.onDrain": "a drain moves the volume",
    "StandbyPolicy.node": "the coordinator chooses the node",
    "StandbyPolicy.interval": "the changes are sent every minute",
    "SnapshotPolicy.timeZone": "the time zone is UTC",
    "SnapshotPolicy.keep": "7 snapshots are kept",
    "SnapshotPolicy.keepFor": "no snapshot is deleted for its age",
    "SnapshotPolicy.maxPause": "the replicas may be frozen for 10s",
    "SnapshotScheduleSpec.app": "it applies to the whole namespace",
    "SnapshotHook.container": "the hook runs in the first container",
    "SnapshotHook.timeout": "the timeout is 30s",
    "SnapshotDestination.region": "the region is us-east-1",
    "BucketSpec.replicationFactor": "each object has 3 copies",
    "BucketSpec.storageClass": "the class is hot",
    "BucketSnapshotPolicy.schedule": "the schedule is @daily",
    "BucketSnapshotPolicy.timeZone": "the time zone is UTC",
    "BucketSnapshotPolicy.keep": "7 snapshots are kept",
    "BucketSnapshotPolicy.keepFor": "no snapshot is deleted for its age",
    "BucketSpec.publicAccess": "public access is blocked",
    "BucketWebsite.indexPage": "the index page is index.html",
    "BucketWebsite.errorPage": "the error page is 404.html",
    "IngressBucket.mode": "the bucket is served as an S3 endpoint",
    "BucketSpec.quota": "there is no limit",
    "CorsRule.maxAgeSeconds": "the browser's default applies",
    # Apps
    "AppGitSource.branch": "the default branch is followed, unless there is a tag",
    "AppGitSource.files": "the directory's Compose project or manifests apply",
    "AppGitSource.interval": "the interval is 1m",
    "AppGitSource.hostKeys": "the first key that the server presents is pinned",
    "AppGitSource.builderImage": "the default image applies",
    "AppUpdatePolicy.timeZone": "the time zone is UTC",
    "AppUpdatePolicy.timeout": "the timeout is 15m",
    "AppUpdatePolicy.settle": "the new images must run for 1m",
    "AppUpdatePolicy.keep": "3 snapshots are kept",
    # Autoscalers
    "AutoscalerSpec.sleepAfter": "the workload sleeps only with minReplicas: 0, and then after 15m",
    "AutoscalerSpec.metrics": "the target is 80 percent of the CPU request",
    "AutoscalerMetric.container": "all containers count",
    "ScalingRules.policies": "the default rates apply; select: Disabled stops the scaling",
    "ScalingRules.select": "Max applies",
    # Workflows
    **_each("there is no limit", "WorkflowSpec.maxActiveRuns StepForEach.parallelism StepLoop.maxRounds"),
    **_each("any operator may answer", "FormStep.candidates ApprovalStep.approvers"),
    **_each("the step's name is the title", "FormStep.title ApprovalStep.title"),
    **_each("the default code applies", "FailStep.code StepInterrupt.code"),
    **_each("there is no limit", "WorkflowSpec.maxActiveJobs WorkflowStep.maxActive"),
    "WorkflowSpec.pauseAfterFailures": "failures never pause the workflow",
    "WorkflowSpec.allowedCauses": "all causes are allowed",
    "WorkflowSchedule.window": "the data interval starts at the due time",
    "WorkflowSchedule.timeZone": "the time zone is UTC",
    "WorkflowSpec.timeout": "there is no timeout",
    "WorkflowSpec.due": "no run is overdue",
    "WorkflowSpec.retention": "finished runs are kept for 30d",
    "WorkflowLineage.namespace": "the workflow's namespace applies",
    "WorkflowStep.timeout": "the step has the default timeout of its type, or none",
    "BatchCommand.cpu": "an item counts as one core",
    **_each("the node's size decides how many items run", "BatchCommand.memory BatchCommand.slots"),
    "BatchCommand.form": "an item has one value",
    "BatchCommand.scratch": "an item may write what its node can spare",
    "BatchCommand.timeout": "an attempt has no limit",
    "WorkflowStep.startTimeout": "the limit follows from timeout",
    "WorkflowStep.when": "the step always runs",
    "SwitchCase.when": "this is the default branch",
    "HttpStep.method": "the method is GET, or POST with a body",
    "AiStep.model": "the provider's model applies",
    "AiStep.maxTokens": "the provider's limit applies",
    "PromptReference.version": "the highest version applies",
    "StepNotification.message": "the default text is sent",
    "WorkflowSchedule.every": "the cron expression applies",
    "StepSensor.every": "the period is 1m",
    "StepSensor.timeout": "the timeout is 7d",
    "WorkflowStep.poolSlots": "an attempt needs one slot",
    "StepRetry.factor": "the factor is 2",
    "StepRetry.maxDelay": "the longest delay is 1h",
    "StepCatch.codes": "all errors are caught",
}
# In these fields 0 is an amount. In the other fields of the same class it removes a bound.
_REQUESTS: Final = frozenset({"requests", "min_requests", "min_limits"})
_UNITS: Final[tuple[tuple[str, Callable[[Any], str]], ...]] = (  # attribute suffixes and their formatters
    ("offline_grace_ms", quantity.format_grace),
    ("_ms", quantity.format_duration),
    ("_millis", quantity.format_cpu),
    ("_bytes", quantity.format_bytes),
    ("_bps", quantity.format_bitrate),
)


def refuse_zeros(decoder: Decoder, filled: WorkloadSpec) -> None:
    """Refuses each zero of a workload for which `filled`, the spec with its defaults, has another value."""
    for empty in decoder.empty_values:
        if empty.is_number and (default := _at(filled, empty.attributes)):
            if empty.path == "spec.rollout.maxSurge":
                decoder.report(empty.path, "maxSurge and maxUnavailable cannot both be 0", "raise one of the two")
                continue
            remedy = f"leave it out for the default of {_written(empty, default)}, or raise it"
            if empty.path == "spec.restartPolicy.maxRetries":
                remedy = f"write {NO_RETRIES} for none; the default is {default}"
            decoder.report(empty.path, "0 is not allowed here", remedy)


def warnings(decoder: Decoder, document: Document, *, only_numbers: bool = False) -> Iterator[Problem]:
    """Yields warnings, not errors, because earlier releases accepted such files. Skips fields that have an error."""
    refused = {problem.path for problem in decoder.problems}
    spec, filled = getattr(document, "spec", None), dict[Attributes, WorkloadSpec]()
    for empty in decoder.empty_values:
        if empty.path in refused or (only_numbers and not empty.is_number):
            continue
        if outcome := _outcome(empty, spec, filled):
            what = f"{'0' if empty.is_number else 'an empty value'} counts as not set, so {outcome}"
            yield Problem(decoder.file, *decoder.locate(empty.path), empty.path, what, "leave it out, or change it")


def _outcome(empty: EmptyValue, spec: Any, filled: dict[Attributes, WorkloadSpec]) -> str:
    if empty.path.startswith("spec.") and (default := _default(spec, empty.attributes, filled)):
        return f"the default of {_written(empty, default)} applies"
    if empty.field.startswith("ResourceAmounts.") and empty.attributes[-2] not in _REQUESTS:
        return "there is no limit"
    return REPLACED.get(empty.field, "")


def _default(spec: Any, attributes: Attributes, filled: dict[Attributes, WorkloadSpec]) -> Any:
    """The default that `core.rules.defaults` gives a field of a workload or a step's job. `filled` is a cache."""
    for depth in range(len(attributes)):
        if isinstance(workload := _at(spec, above := attributes[:depth]), WorkloadSpec):
            if above not in filled:
                filled[above] = defaults.spec_of(replace(workload, type=WorkloadType.JOB) if above else workload)
            return _at(filled[above], attributes[depth:])
    return None


def _at(value: Any, attributes: Attributes) -> Any:
    for attribute in attributes:
        if isinstance(attribute, int):
            value = value[attribute] if value is not None and attribute < len(value) else None
        else:
            value = getattr(value, attribute, None)
    return value


def _written(empty: EmptyValue, value: Any) -> str:
    return next((write for unit, write in _UNITS if str(empty.attributes[-1]).endswith(unit)), str)(value)
