"""Changes the user of an exec, by the container's own account files."""

import os
import stat
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any, Final

from cloudless.agent.runtime.containerd.oci import users
from cloudless.core.spec import SecurityContext

_FILE_BYTES_MAX: Final = 2**20


def with_user(own: Mapping[str, Any], context: SecurityContext, *, passwd: str, group: str) -> dict[str, object]:
    """Returns the process spec `own` as the context's user, with no capability beyond the container's. Raises
    InvalidArgument for an unknown name, and for root under `runAsNonRoot`."""
    user = users.resolve(
        "",
        run_as_user=context.run_as_user,
        run_as_group=context.run_as_group,
        non_root=bool(context.run_as_non_root),
        passwd=passwd,
        group=group,
        user_name=context.user,
        group_name=context.group,
        additional=(*context.supplemental_groups, *(() if context.fs_group is None else (str(context.fs_group),))),
    )
    before = users.resolve(
        str(own["user"].get("uid", 0)), run_as_user=None, run_as_group=None, non_root=False, passwd=passwd, group=group
    )
    sets = own.get("capabilities", {})
    ambient = sets.get("ambient", []) if user.uid else []
    effective = ambient if user.uid else sets.get("bounding", [])
    return {
        **own,
        "user": {"uid": user.uid, "gid": user.gid, "additionalGids": [user.gid, *user.groups]},
        "env": [f"HOME={user.home}" if entry == f"HOME={before.home}" else entry for entry in own.get("env", ())],
        "capabilities": {**sets, "effective": effective, "permitted": effective}
        | {"ambient": ambient, "inheritable": ambient},
    }


def read_account_file(root: str, name: str) -> str | None:
    """Reads /etc/NAME of a running container, whose entrypoint may have changed it. None unless it is a regular file
    that is reached without a link, because the container controls those. Blocks."""
    try:
        with ExitStack() as stack:
            stack.callback(os.close, etc := os.open(f"{root}/etc", os.O_PATH | os.O_NOFOLLOW | os.O_DIRECTORY))
            stack.callback(os.close, found := os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=etc))
            if not stat.S_ISREG(os.fstat(found).st_mode):
                return None
            with open(f"/proc/self/fd/{found}", "rb") as file:
                return file.read(_FILE_BYTES_MAX).decode(errors="replace")
    except OSError:
        return None
