"""Declares what volumes outside the data directory need of `runtime.host_access`, which is a layer above."""

from typing import Protocol

from cloudless.errors import FailedPrecondition


class Access(Protocol):
    """Checks the owner's consent. Both methods block, and raise FailedPrecondition."""

    def volume_path(self, path: str, *, writes: bool, is_home: bool = False) -> str:
        """Checks that a volume may use the path, and returns it without symbolic links."""
        ...

    def share(self) -> None:
        """Checks that the owner allows network shares to be mounted."""
        ...


def required(access: Access | None) -> Access:
    """Returns `access`, or raises FailedPrecondition if it is None."""
    if access is None:
        raise FailedPrecondition("the terms of the node's owner are not known", reason="HostAccessDenied")
    return access
