"""What volumes outside the data directory need of `runtime.host_access`, which is a layer above."""

from __future__ import annotations

from typing import Protocol

from cloudless.errors import FailedPrecondition


class Access(Protocol):
    """The owner's consent. Both methods block, and raise FailedPrecondition."""

    def volume_path(self, path: str, *, writes: bool, is_home: bool = False) -> str:
        """The path without symbolic links."""
        ...

    def share(self) -> None: ...


def required(access: Access | None) -> Access:
    """Raises FailedPrecondition."""
    if access is None:
        raise FailedPrecondition("the terms of the node's owner are not known", reason="HostAccessDenied")
    return access
