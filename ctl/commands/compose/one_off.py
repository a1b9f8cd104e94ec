"""Defines the job of a `compose run`: a copy of a service's workload that runs one command.

In the foreground, the command is an exec (`attached_runs`). The job then has a deadline that the CLI extends, so it
ends and is deleted if the CLI dies.
"""

import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.methods import Unary
from cloudless.api.v1 import control_pb2, convert
from cloudless.core import spec as s
from cloudless.core.containers import attached_runs
from cloudless.core.rules.exec_user import user_fields
from cloudless.core.syntax.labels import APP, COMPOSE_ADDRESSES, COMPOSE_ONE_OFF, NAME_LENGTH_MAX
from cloudless.ctl.app import App
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound

LEASE_MS: Final = 120_000
_RENEWAL_S: Final = 30.0
_READ_MS: Final = 30_000  # for the CLI to read the result of a finished job
_KEPT_MS: Final = 24 * 3_600_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Overrides:
    entrypoint: Sequence[str] | None  # None: the service's
    program: Sequence[str]  # empty: the service's, unless there is an `entrypoint`
    env: Mapping[str, str]
    user: str
    working_dir: str


def metadata_of(service: s.Metadata, *, app: str, suffix: str) -> s.Metadata:
    """Returns the job's metadata, with a name and labels derived from the service's.

    The service's labels give the job its networks. Services select by the workload's name, so it is no endpoint.
    """
    ending = f"-run-{suffix}"
    name = service.name[: NAME_LENGTH_MAX - len(ending)].rstrip("-") + ending
    addresses = {key: value for key, value in service.annotations.items() if key == COMPOSE_ADDRESSES}
    return s.Metadata(name, service.namespace, {**service.labels, APP: app, COMPOSE_ONE_OFF: "True"}, addresses)


def spec_of(service: s.WorkloadSpec, given: Overrides, *, keep: bool) -> s.WorkloadSpec:
    """Returns the spec of a job that runs the command as its first process. With `keep`, its logs stay for a day."""
    own = service.containers[0]
    command, args = own.command, tuple(given.program) or own.args
    if given.entrypoint is not None:
        command, args = (*given.entrypoint, *given.program), ()
    variables = (s.EnvVar(name, value) for name, value in given.env.items())
    container = replace(
        own,
        command=command,
        args=args,
        env=(*(var for var in own.env if var.name not in given.env), *variables),
        working_dir=given.working_dir or own.working_dir,
        ports=(),
        health_check=None,
        startup_probe=None,
        liveness_probe=None,
        readiness_probe=None,
        post_start=(),
        pre_stop=(),
    )
    context = service.security_context
    if given.user:
        context = replace(context or s.SecurityContext(), **user_fields(given.user))
    return replace(
        service,
        security_context=context,
        type=s.WorkloadType.JOB,
        replicas=1,
        containers=(container,),
        ordinals=None,
        rollout=s.Rollout(),
        restart_policy=s.RestartPolicy(s.RestartPolicyKind.NEVER, max_retries=s.NO_RETRIES),
        completion=s.Completion(ttl_after_finished_ms=_KEPT_MS if keep else _READ_MS),
        volumes=tuple(map(_own_volume, service.volumes)),
        host_aliases=_aliases(service),
    )


def _own_volume(volume: s.Volume) -> s.Volume:
    """Returns an ephemeral volume in place of an anonymous one, which, as in Docker, the service does not share."""
    if volume.persistent is None or volume.persistent.per_replica is None:
        return volume
    return s.Volume(volume.name, ephemeral=s.EphemeralVolume(from_image=not volume.persistent.start_empty))


def _aliases(service: s.WorkloadSpec) -> tuple[s.HostAlias, ...]:
    """Returns the host aliases without those of `self`, so that `compose run db psql -h db` reaches the service."""
    return tuple(alias for alias in service.host_aliases if alias.ip != "self")


def attached(app: App, spec: s.WorkloadSpec) -> s.WorkloadSpec:
    """Returns the spec of a job whose command runs as an exec. Raises FailedPrecondition if a coordinator is too
    old."""
    for member in rpc.ListCoordinators(app.client, control_pb2.ListCoordinatorsRequest()).coordinators:
        if not member.removed and 0 < member.schema < attached_runs.SCHEMA:
            what = f"coordinator {member.id} runs version {member.version}, which cannot check the command"
            raise FailedPrecondition(what, reason="UpgradeNotFinished", remedy="upgrade it, or add -d")
    return attached_runs.attached(spec)


def with_lease(spec: s.WorkloadSpec, elapsed_ms: int) -> s.WorkloadSpec:
    """Returns the spec with a deadline one lease after `elapsed_ms`.

    `completion` is no part of the template, so a new deadline replaces no replica.
    """
    completion = s.Completion(ttl_after_finished_ms=_READ_MS, active_deadline_ms=elapsed_ms + LEASE_MS)
    return replace(spec, completion=completion)


def create(app: App, metadata: s.Metadata, spec: s.WorkloadSpec) -> None:
    """Creates the one-off workload on the coordinator, without waiting for it."""
    _send_workload(app, rpc.CreateWorkload, metadata, spec)


@contextmanager
def leased(app: App, metadata: s.Metadata, spec: s.WorkloadSpec) -> Iterator[None]:
    """Creates the job, keeps it alive, and deletes it. Raises CloudlessError."""
    done, began_ms = threading.Event(), app.clock.monotonic_ms()

    def extended() -> s.WorkloadSpec:
        return with_lease(spec, app.clock.monotonic_ms() - began_ms)

    def renew() -> None:
        """Extends the job's lease by updating its workload periodically, until `done` is set."""
        while not done.wait(_RENEWAL_S):
            with suppress(CloudlessError):  # the next attempts are in time too
                _send_workload(app, rpc.UpdateWorkload, metadata, extended())

    create(app, metadata, extended())
    try:
        threading.Thread(target=renew, daemon=True).start()
        yield
    finally:
        done.set()
        request = control_pb2.DeleteWorkloadRequest(namespace=metadata.namespace, name=metadata.name, erase_data=True)
        try:
            with suppress(NotFound):
                rpc.DeleteWorkload(app.client, request)
        except CloudlessError as error:  # the command's result matters more
            app.note(f"warning: workload/{metadata.name} is deleted within 3 minutes, not now: {error.message}")


def _send_workload(app: App, method: Unary[Any, Any], metadata: s.Metadata, spec: s.WorkloadSpec) -> None:
    """Calls the RPC with the workload's metadata and spec, and discards the response."""
    request = method.request()
    convert.fill(metadata, request.metadata)
    convert.fill(spec, request.spec)
    method(app.client, request)
