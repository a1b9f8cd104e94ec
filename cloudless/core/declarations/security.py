"""Declares the fields of a security context."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from cloudless.core import spec
from cloudless.core.declarations.support import HONOURED, Ignored, Limited, Refused, RuntimeField, Runtimes, needs_image
from cloudless.core.fields import Declarations

_USER_ID: Final = needs_image(Limited("root is refused, and another user needs an agent that is root"), proot=HONOURED)
_NEEDS_LANDLOCK: Final = Limited("it needs Landlock")
_HOST_NAMESPACE: Final = Refused("{runtime} does not support namespace options")
_ONE_USER: Final = Ignored("users are only simulated, and all files belong to the agent's")
_ONLY_FOR_PROOT: Final = Ignored("it concerns only proot")


def _has_type(*types: str) -> Callable[[spec.SecurityProfile | None], bool]:
    """Returns a predicate that tests whether a security profile has one of these types."""
    return lambda profile: profile is not None and profile.type in types


_PROFILE: Final = needs_image(
    [
        Refused(f"{{runtime}} has a fixed profile and cannot use {name}", when=_has_type(name), below=".type")
        for name in ("Strict", "Localhost")
    ],
    proot=Refused("a seccomp or AppArmor profile", when=_has_type("RuntimeDefault", "Strict", "Localhost")),
)

FIELDS: Final[Declarations] = {
    spec.SecurityContext: {
        "run_as_non_root": RuntimeField(
            "Refuse to run as user 0.",
            runtimes=needs_image(Ignored("the program never runs with the rights of root"), proot=HONOURED),
        ),
        "run_as_user": RuntimeField("User id to run as; the image's own when left out.", runtimes=_USER_ID),
        "run_as_group": RuntimeField("Group id to run as.", runtimes=_USER_ID),
        "read_only_root_filesystem": RuntimeField(
            "Mount the container's root read-only.", runtimes=needs_image(_NEEDS_LANDLOCK, proot=_NEEDS_LANDLOCK)
        ),
        "capabilities": RuntimeField(
            "Linux capabilities; a short safe list by default.",
            runtimes=needs_image(
                Limited("the node refuses most added capabilities"),
                proot=Limited("those that reach the host are refused"),
            ),
        ),
        "privileged": RuntimeField(
            "Full access to the host and its devices, if policies and the device's owner allow it.",
            runtimes=needs_image(Refused("{runtime} cannot be privileged"), proot=Refused("privileged")),
        ),
        "host_network": RuntimeField(
            "Use the host's network namespace, so every port is a host port. Applies to the whole workload.",
            runtimes=needs_image(_HOST_NAMESPACE, proot=Refused("hostNetwork")),
        ),
        "seccomp_profile": RuntimeField("Seccomp profile; RuntimeDefault when left out.", runtimes=_PROFILE),
        "app_armor_profile": RuntimeField(
            "AppArmor profile; if set, only devices that have it are used.", runtimes=_PROFILE
        ),
        "runtime_class_name": RuntimeField(
            "runc, crun, gvisor, kata, firecracker or process; runc for images when left out.",
            if_empty="the default runtime applies",
            runtimes=Runtimes(containerd=HONOURED, proot=Refused("a runtime class"), process=HONOURED, wasm=HONOURED),
        ),
        "host_pid": RuntimeField(
            "Use the host's PID namespace.", runtimes=needs_image(_HOST_NAMESPACE, proot=Refused("hostPID"))
        ),
        "host_ipc": RuntimeField(
            "Use the host's IPC namespace (shared memory and message queues).",
            runtimes=needs_image(_HOST_NAMESPACE, proot=Refused("hostIPC")),
        ),
        "se_linux_options": RuntimeField(
            "SELinux label; if set, only devices that have SELinux are used.",
            runtimes=needs_image(
                Refused("{runtime} does not support SELinux options"), proot=Refused("an SELinux label")
            ),
        ),
        "host_users": RuntimeField(
            "False runs the replica in a user namespace, so its root user is unprivileged on the host.",
            runtimes=needs_image(
                Refused(_HOST_NAMESPACE.message, when=lambda value: value is False),
                proot=Refused("hostUsers: false", when=lambda value: value is False),
            ),
        ),
        "sysctls": RuntimeField(
            "Namespaced kernel parameters; network parameters apply to all containers of the replica.",
            runtimes=needs_image(Refused(), proot=Refused("sysctls")),
        ),
        "user": RuntimeField(
            "User to run as, by a name in the image's /etc/passwd, instead of runAsUser.",
            if_empty="the image's user applies",
            runtimes=needs_image(
                Refused("{runtime} has no image in which to look up a user", "use runAsUser"), proot=HONOURED
            ),
        ),
        "group": RuntimeField(
            "Group to run as, by a name in the image's /etc/group, instead of runAsGroup.",
            if_empty="the image's user applies",
            runtimes=needs_image(
                Refused("{runtime} has no image in which to look up a group", "use runAsGroup"), proot=HONOURED
            ),
        ),
        "supplemental_groups": RuntimeField(
            "Additional groups, by number or by a name in the image's /etc/group.",
            runtimes=needs_image(Refused("{runtime} does not support additional groups"), proot=_ONE_USER),
        ),
        "allow_unsandboxed": RuntimeField(
            "Let the image run under proot, which is no sandbox, on a node without containers.",
            runtimes=Runtimes(
                containerd=_ONLY_FOR_PROOT, proot=HONOURED, process=_ONLY_FOR_PROOT, wasm=_ONLY_FOR_PROOT
            ),
        ),
        "fs_group": RuntimeField(
            "Group that owns the replica's volumes and that its processes are members of.",
            runtimes=needs_image(Refused(when=lambda group: group is not None), proot=_ONE_USER),
        ),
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
}
