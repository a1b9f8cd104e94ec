"""Maps the launcher's failure reports to the errors of the Runtime protocol."""

import errno

from cloudless.agent.runtime_api import COMMAND_NOT_EXECUTABLE, COMMAND_NOT_FOUND
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, Unavailable

_REASONS = {
    errno.ENOENT: COMMAND_NOT_FOUND,
    errno.ENOTDIR: COMMAND_NOT_FOUND,
    errno.EACCES: COMMAND_NOT_EXECUTABLE,
    errno.EPERM: COMMAND_NOT_EXECUTABLE,
    errno.EISDIR: COMMAND_NOT_EXECUTABLE,
    errno.ENOEXEC: COMMAND_NOT_EXECUTABLE,
}


def refused(report: bytes, *, in_image: bool = False) -> CloudlessError:
    """Returns the error for `report`, which is `stage errno text` from launch.py. A fault of the program is permanent;
    a restriction that this node lacks may be available on another."""
    text = report.decode(errors="replace")
    stage, _, rest = text.partition(" ")
    number, _, message = rest.partition(" ")
    message = message or text
    if stage == "exec":
        return InvalidArgument(
            f"cannot execute {message}",
            reason=_REASONS.get(int(number) if number.isdigit() else 0, "CannotExecute"),
            remedy="use an executable of the image"
            if in_image
            else "use an executable below the device's /usr, /bin or /opt, or in the replica's directory",
        )
    if stage == "working_dir":
        return InvalidArgument(message, reason="BadWorkingDirectory")
    if stage == "setup":
        return Unavailable(f"the process could not be set up: {message}", reason="RuntimeUnavailable")
    return FailedPrecondition(f"{stage}: {message}", reason="FeatureMissing")
