"""Defines the follower workload of a namespace, and the build job of an app.

Their credential applies commits with the rights of other users. So a replica is believed to be one of them only if its
spec is exactly the one given here, apart from its placement.
"""

from functools import lru_cache
from typing import Final

from cloudless.coordinator.apps.git.state import followed
from cloudless.core import spec as s
from cloudless.core.nodes.leases import EARLIER_LEASE_MS
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.git_follower.names import IMAGE, NAME, PRIVATE, SCRIPT, WORK
from cloudless.resources.app.git import BUILDER_IMAGE
from cloudless.resources.app.model import App

BUILD_MS: Final = 3_600_000
_NOBODY: Final = 65534
_MIB: Final = 2**20
_UNCONFINED: Final = s.SecurityProfile("Unconfined")


def _own(name: str, *args: str, mounts: tuple[str, ...]) -> s.Container:
    """Returns an unprivileged container that runs the follower's own image with these arguments."""
    return s.Container(
        name=name,
        image=IMAGE,
        args=args,
        image_pull_policy=s.ImagePullPolicy.NEVER,
        resources=s.Resources(
            requests=s.ResourceAmounts(cpu_millis=20, memory_bytes=64 * _MIB),
            limits=s.ResourceAmounts(cpu_millis=1000, memory_bytes=1024 * _MIB, pids=2048),
        ),
        security_context=s.SecurityContext(
            run_as_non_root=True,
            run_as_user=_NOBODY,
            run_as_group=_NOBODY,
            read_only_root_filesystem=True,
            capabilities=s.Capabilities(drop=("ALL",)),
        ),
        volume_mounts=tuple(s.VolumeMount(path[1:], path) for path in mounts),
    )


def _volumes(*paths: str) -> tuple[s.Volume, ...]:
    return tuple(s.Volume(path[1:], ephemeral=s.EphemeralVolume()) for path in paths)


FOLLOWER: Final = defaults.spec_of(
    s.WorkloadSpec(
        replicas=1,
        containers=(_own("follower", "follow", mounts=(WORK,)),),
        volumes=_volumes(WORK),
        # It has no state, and a second one is harmless. `is_follower` must recognise the lease of a stored one.
        disruption=s.Disruption(offline_grace_ms=30_000, lease_duration_ms=EARLIER_LEASE_MS),
        termination=s.Termination(grace_period_ms=2000),
        service_account=NAME,
    )
)


def build_spec(app: App, *, own_users: bool) -> s.WorkloadSpec:
    """Returns the build job for the app's present commit. With `own_users`, root in a build is not root on the node."""
    source, git = followed(app)
    work = (app.metadata.name, str(git.epoch), git.commit.id)
    return _build_spec(work, source.builder_image or BUILDER_IMAGE, own_users)


@lru_cache(maxsize=256)
def _build_spec(work: tuple[str, ...], image: str, own_users: bool) -> s.WorkloadSpec:
    """Returns the spec of the job that fetches a commit, builds its images and applies it."""
    builder = s.Container(
        name="build",
        image=image,
        command=("sh", f"{WORK}/{SCRIPT}"),
        resources=s.Resources(
            requests=s.ResourceAmounts(cpu_millis=100, memory_bytes=256 * _MIB),
            limits=s.ResourceAmounts(cpu_millis=4000, memory_bytes=4096 * _MIB, pids=4096),
        ),
        # buildah mounts in a user namespace of its own, which both default profiles forbid. That needs no capability
        # that reaches beyond the container, and nothing that a service of the same repository could not ask for.
        security_context=s.SecurityContext(
            run_as_user=0,
            capabilities=s.Capabilities(add=("SETFCAP", "SETPCAP", "SYS_CHROOT")),
            seccomp_profile=_UNCONFINED,
            app_armor_profile=_UNCONFINED,
        ),
        volume_mounts=(s.VolumeMount(WORK[1:], WORK),),
    )
    return defaults.spec_of(
        s.WorkloadSpec(
            type=s.WorkloadType.JOB,
            replicas=1,
            init_containers=(_own("fetch", "fetch", *work, mounts=(WORK, PRIVATE)), builder),
            containers=(_own("apply", "apply", *work, mounts=(WORK, PRIVATE)),),
            volumes=_volumes(WORK, PRIVATE),
            security_context=s.SecurityContext(host_users=False) if own_users else None,
            restart_policy=s.RestartPolicy(s.RestartPolicyKind.NEVER, max_retries=s.NO_RETRIES),
            completion=s.Completion(active_deadline_ms=BUILD_MS),
            termination=s.Termination(grace_period_ms=2000),
            service_account=NAME,
        )
    )


def is_follower(spec: s.WorkloadSpec) -> bool:
    """Returns whether the spec equals the follower's, apart from its placement."""
    return replace(spec, placement=FOLLOWER.placement) == FOLLOWER


def is_build_of(spec: s.WorkloadSpec, app: App) -> bool:
    """Returns whether the spec equals that of the app's present build job, apart from its placement."""
    wanted = build_spec(app, own_users=spec.security_context is not None)
    return replace(spec, placement=wanted.placement) == wanted
