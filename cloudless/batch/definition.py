"""Defines the workflow of a batch: one fan-out over the items of each run."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

from cloudless.api.v1 import control_pb2, spec_pb2, workflow_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.batch import world
from cloudless.batch.core import batch_names
from cloudless.batch.model import MapOptions
from cloudless.core import batch_variables
from cloudless.core import spec as s
from cloudless.core.batch import BATCH_LABEL
from cloudless.core.nodes.own_machines import OWN_SELECTOR
from cloudless.core.replacing import replace
from cloudless.core.rules.defaults import MEMORY_REQUEST_BYTES
from cloudless.resources.workflow import model as w

STEP: Final = "items"
ONCE: Final = "once-"  # begins the settings of a batch whose items run at most once
RETRIES: Final = 2
PRIORITY: Final = 10  # below the default, so that a service which needs the capacity gets it
_PROBE_S: Final = 60
_GPU_KIND: Final = "nvidia.com/gpu"
_CPU_REQUEST_MILLIS: Final = 10  # the lowest weight: on a busy node, items get only what services leave


def command_of(words: Sequence[str], options: MapOptions) -> s.BatchCommand:
    """Builds the batch command from the options, without its artifacts and its directory."""
    return s.BatchCommand(
        command=tuple(words),
        env=dict(options.env),
        cpu_millis=options.cpu_millis,
        memory_bytes=options.memory_bytes,
        slots=options.jobs,
        timeout_ms=options.timeout_ms,
        at_most_once=options.at_most_once,
        form=options.form,
        columns=tuple(options.columns),
        scratch_bytes=options.scratch_bytes,
    )


def settings_of(options: MapOptions) -> str:
    """Returns a label that identifies the options which decide where and how items run, but not their results."""
    limits = options.cpu_millis, options.memory_bytes, options.jobs, options.retries, options.timeout_ms
    text = repr(
        (sorted(options.node_selector.items()), sorted(options.pull_secrets), options.allow_unsandboxed, limits)
    )
    if options.gpus or options.shm_size_bytes:  # without them, a batch of an earlier release keeps its label
        text += repr((options.gpus, options.shm_size_bytes))
    return (ONCE if options.at_most_once else "") + hashlib.sha256(text.encode()).hexdigest()[:12]


def _resources(options: MapOptions) -> s.Resources:
    """Returns the resources of the container that a node's items share, with limits only if --jobs is set."""
    memory_bytes = max(MEMORY_REQUEST_BYTES, options.memory_bytes * max(options.jobs, 1))
    requests = s.ResourceAmounts(cpu_millis=_CPU_REQUEST_MILLIS, memory_bytes=memory_bytes)
    limits = s.ResourceAmounts(
        cpu_millis=max(options.cpu_millis * options.jobs, _CPU_REQUEST_MILLIS)
        if options.cpu_millis and options.jobs
        else 0,
        memory_bytes=memory_bytes if options.memory_bytes and options.jobs else 0,
    )
    return s.Resources(requests, limits, unlimited=True)


def _job(options: MapOptions, secrets: Sequence[str], *, bucket: str = "", only_own: bool = False) -> s.WorkloadSpec:
    """Returns the spec of the warm replicas. Without an image, a node that runs none uses its own programs, in the
    sandbox of processes."""
    # A process would run without the GPUs and with a /dev/shm of another size.
    needs_container = options.image or options.gpus or options.shm_size_bytes
    container = s.Container(
        name="main",
        image=options.image or batch_names.IMAGE,
        image_pull_policy=None if options.image else s.ImagePullPolicy.NEVER,
        process=() if needs_container else ("sh",),
        devices=(s.Device(cdi=_GPU_KIND, count=options.gpus),) if options.gpus else (),
        env_from=tuple(s.EnvSource(secret_ref=s.EnvReference(secret)) for secret in secrets),
        resources=_resources(options),
    )
    return s.WorkloadSpec(
        priority=PRIORITY,
        containers=(container,),
        shm_size_bytes=options.shm_size_bytes,
        placement=s.Placement(node_selector={**options.node_selector, **(OWN_SELECTOR if only_own else {})}),
        termination=s.Termination(grace_period_ms=1000),
        security_context=s.SecurityContext(allow_unsandboxed=True) if options.allow_unsandboxed else None,
        image_pull_secrets=tuple(map(s.SecretReference, options.pull_secrets)),
        bucket=s.BucketUse(bucket, read_only=True) if bucket else None,
    )


def probe_of(namespace: str, name: str, options: MapOptions) -> control_pb2.CreateWorkloadRequest:
    """Builds the request for an idle job with the batch's image and pull secrets, which removes itself."""
    job = _job(options, ())
    container = replace(job.containers[0], command=("sh", "-c", f"sleep {_PROBE_S}"), devices=())
    completion = s.Completion(active_deadline_ms=1000 * _PROBE_S, ttl_after_finished_ms=1000)
    job = replace(job, type=s.WorkloadType.JOB, containers=(container,), completion=completion)
    request = control_pb2.CreateWorkloadRequest(spec=to_proto(job, spec_pb2.WorkloadSpec))
    request.metadata.name, request.metadata.namespace = name, namespace
    return request


def request_of(
    namespace: str, name: str, each: s.BatchCommand, options: MapOptions, *, bucket: str = "", only_own: bool = False
) -> workflow_pb2.PutWorkflowRequest:
    """Builds the request that defines a batch's workflow."""
    job = _job(options, (batch_variables.secret_of(name), *options.secrets), bucket=bucket, only_own=only_own)
    retries = (0 if options.at_most_once else RETRIES) if options.retries is None else options.retries
    step = w.WorkflowStep(
        name=STEP,
        for_each=w.StepForEach(items_json='"${{ input.items }}"'),
        job=job,
        batch=replace(each, env={**each.env, **world.settings(options)}),
        retry=w.StepRetry(max_retries=retries) if retries else None,
    )
    spec = w.WorkflowSpec(
        description=f"cloudlessctl map -- {' '.join(each.command)}"[:200], steps=(step,), output_json="{}"
    )
    request = workflow_pb2.PutWorkflowRequest(spec=to_proto(spec, workflow_pb2.WorkflowSpec))
    request.metadata.name, request.metadata.namespace = name, namespace
    request.metadata.labels[BATCH_LABEL] = settings_of(options)
    return request
