"""Waits for a container of any runtime to exit."""

from __future__ import annotations

from cloudless.agent.runtime_api import ContainerState, ContainerView, Runtime
from cloudless.testing.waiting import eventually


async def exited_container(runtime: Runtime, replica_id: str, name: str = "") -> ContainerView:
    """The container with this name, or else the replica's first, once it has exited. It must be listed throughout."""

    async def container() -> ContainerView:
        (sandbox,) = [each for each in await runtime.list() if each.replica_id == replica_id]
        (found,) = [each for each in sandbox.containers if each.name == name] if name else sandbox.containers[:1]
        return found

    exited: ContainerView = await eventually(
        container, lambda view: view.state is ContainerState.EXITED, what=f"{replica_id} to exit"
    )
    return exited
