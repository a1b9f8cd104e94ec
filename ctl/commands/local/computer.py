"""Runs the installer and other scripts on this computer, as the user or as root."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from cloudless.ctl.app import App
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.commands.machine.layout import SYSTEM, Layout
from cloudless.ctl.commands.machine.ssh import Remote, Running
from cloudless.ctl.commands.machine.survey import survey
from cloudless.errors import FailedPrecondition, PermissionDenied
from cloudless.release import building, metadata

ROLES: Final = ("coordinator", "agent")
# Arguments: the role, the directory of the programs, and --user or nothing.
_IS_RUNNING: Final = """
script=$2/service
[ "$1" = agent ] || script=$2/$1-service
[ ! -e "$script" ] || exec "$script" status
[ -z "$3" ] || export XDG_RUNTIME_DIR="${XDG_RUNTIME_DIR:-/run/user/$(id -u)}"
systemctl $3 is-active -q "cloudless-$1" && systemctl $3 is-enabled -q "cloudless-$1"
"""
# `start` says these things itself, or has already done what they ask for.
_UNSHOWN: Final = (
    "To connect to it",
    "Its recovery key",
    "The coordinator is running.",
    "The agent is running,",
    "Host access and enforced volume sizes",
    "# start a coordinator",
)


def leave_sudo(app: App) -> bool:
    """Under sudo, makes this process the user who ran sudo, so that the context, the release key and the caches become
    theirs. The saved user id stays root, for `_as_root`. Returns whether the process can act as root."""
    if sys.platform != "linux":
        raise FailedPrecondition(
            "a fabric needs Linux, and this computer runs another system",
            reason="MachineUnsupported",
            remedy="run this in WSL 2 or a Linux virtual machine (see docs/lend.md), or create the fabric on another "
            "machine with `cloudlessctl machine init USER@HOST`",
        )
    import pwd

    if os.geteuid() != 0:
        return False
    try:
        user = pwd.getpwuid(int(app.environment.get("SUDO_UID", "0")))
    except KeyError, ValueError:
        return True
    if user.pw_uid == 0:
        return True
    os.initgroups(user.pw_name, user.pw_gid)
    os.setresgid(user.pw_gid, user.pw_gid, 0)
    os.setresuid(user.pw_uid, user.pw_uid, 0)
    if not (os.access(__file__, os.R_OK) and os.access(sys.executable, os.X_OK) and os.access(user.pw_dir, os.W_OK)):
        _become_root()  # cloudlessctl is root's own, so the context must be root's too
        return True
    os.environ.update(HOME=user.pw_dir, USER=user.pw_name, LOGNAME=user.pw_name)
    return True


def _become_root() -> None:
    """Sets the process's real, effective and saved user and group ids, and its groups, to root."""
    os.setresuid(0, 0, 0)
    os.setresgid(0, 0, 0)
    os.setgroups([0])


@contextmanager
def _as_root() -> Iterator[None]:
    """Runs the block as root if the saved user id is root's, and restores the user's ids afterwards."""
    users, groups, others = os.getresuid(), os.getresgid(), os.getgroups()
    if users[0] == 0 or users[2] != 0:
        yield
        return
    _become_root()
    try:
        yield
    finally:
        os.setgroups(others)
        os.setresgid(*groups)
        os.setresuid(*users)


class _Script(Running):
    """A process that is root's if this one has kept root as its saved user id."""

    def __init__(self, command: Sequence[str], **streams: object) -> None:
        with _as_root():
            super().__init__(command, **streams)

    def terminate(self) -> None:
        """Terminates the script's process, using root privileges to signal it."""
        with _as_root():
            super().terminate()


class Computer(Remote):
    """Stands in for an SSH connection. Its scripts are root's if `layout` is the system's."""

    def __init__(self, layout: Layout, *, has_root: bool) -> None:
        """Asks for the password of sudo if it is needed. Raises PermissionDenied."""
        super().__init__("this computer", (), directory="", address="")
        self.layout = layout
        if not (layout.for_user or has_root):
            try:
                self.become_root()
            except PermissionDenied as error:
                if any(map(SYSTEM.has, ROLES)):
                    remedy = "Cloudless is installed here as root, so run this as a user who may use sudo"
                else:
                    remedy = "enter the password of a user who may use sudo, or omit --root"
                raise PermissionDenied(error.message, reason=error.reason, remedy=remedy) from None

    def host_name(self) -> str:
        return "localhost"

    def is_running(self, role: str) -> bool:
        """Returns whether the role's service is running and enabled to start again."""
        return self.attempt(_IS_RUNNING, role, self.layout.programs, "--user" if self.layout.for_user else "")[0] == 0

    def _started(self, command: Sequence[str], **streams: object) -> Running:
        """Starts the command on this computer, as root unless the layout is the user's."""
        # Through a shell, which reports a missing sudo by its exit status. Root's programs must not write to the home.
        environment = os.environ if self.layout.for_user else {**os.environ, "HOME": "/root"}
        shell = ["sh", "-c", 'exec "$@"', "sh", *command]
        return (Running if self.layout.for_user else _Script)(shell, env=environment, **streams)


def layout_of(*, wants_root: bool) -> Layout:
    """Returns the layout to use: that of an existing installation, or else the system's or the user's.

    Raises FailedPrecondition if root is wanted beside a user's own installation.
    """
    own = Layout.of_user(Path.home())
    if any(map(SYSTEM.has, ROLES)) and (wants_root or not any(map(own.has, ROLES))):
        return SYSTEM
    if wants_root and any(map(own.has, ROLES)):
        raise FailedPrecondition(
            "Cloudless is installed here without root, and an installation as root would be a second one",
            reason="MachineInUse",
            remedy="run `cloudlessctl start` without sudo or --root. For host access and sites, let another device "
            "join with sudo, or use `cloudlessctl machine add`. To start afresh as root, and lose this "
            f"computer's fabric or node, first run: sh {own.programs}/install --uninstall --purge",
        )
    return SYSTEM if wants_root else own


class LocalInstallation(Installation):
    """Runs the installer of a release in place, and keeps what it says about the node for the end of `start`."""

    def __init__(self, app: App, computer: Computer, *, given: Path | None) -> None:
        machine = survey(computer, computer.layout)
        allowances = ["--user"] if computer.layout.for_user else []
        super().__init__(app, computer, machine, given=given, scratch=Path(), allowances=allowances)
        self._there = f"{computer.layout.programs}/current" if machine.signed and given is None else ""
        self.remarks: list[str] = []

    def prepare(self, *, from_fabric: bool = False, only_node: bool = False) -> None:
        """Builds a release, unless one is given or installed. Raises FailedPrecondition."""
        if self._there:
            return
        if self._local is None:
            is_root = not self.machine.layout.for_user
            self._local = building.ensure_release([self.machine.architecture], self._app.note, for_servers=is_root)
        metadata.load(self._local)
        self._there = str(self._local.resolve())

    def offer_to_fabric(self) -> None:
        """Offers the release to the fabric, but only if it is a local one."""
        if self._local is not None:
            super().offer_to_fabric()
            building.discard_light_builds()

    def _show(self, line: str) -> None:
        """Shows the installer's progress lines and warnings at once, and keeps its other remarks for the end."""
        if line.startswith(("Installing", "Waiting", "warning")):
            super()._show(line)
        elif not line.startswith(_UNSHOWN):
            self.remarks = [
                *(remark for remark in self.remarks if remark != line),
                line,
            ]  # both roles say how to remove it
