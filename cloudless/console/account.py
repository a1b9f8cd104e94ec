"""Reports who the user is, what they may do, and which namespaces they can see."""

import asyncio
import json
from typing import Any, Final

from aiohttp import web

from cloudless import __version__
from cloudless.aio import work_pool
from cloudless.client._calls.rpcs import rpcs
from cloudless.console.api_table import api_table
from cloudless.console.exchange import Exchange, answer
from cloudless.console.host import Api
from cloudless.errors import InvalidArgument, PermissionDenied
from cloudless.transcoding.messages import to_json

# A namespace is not a resource: it exists where something is in it.
_LISTS: Final = {
    "ListWorkloads": "workloads",
    "ListWorkflows": "workflows",
    "ListBuckets": "buckets",
    "ListVolumes": "volumes",
}
_PAGES_MAX: Final = 40


async def ask(api: Api, method: str, /, **fields: Any) -> Any:
    """Calls the RPC `method` with a request made of `fields`, and returns its response."""
    return await api.call(method, rpcs()[method].request(**fields))


async def admit(api: Api, method: str) -> str:
    """Raises PermissionDenied if the user may call the method in no namespace, and else returns their share of the work
    pool. Call it before reading a body that is costly to parse."""
    user = await ask(api, "WhoAmI")
    names = sorted({binding.namespace for binding in user.bindings})
    for name in names or [""]:
        if (verdict := await ask(api, "CanI", method=method, namespace=name)).allowed:
            return work_pool.share_of(user.actor, names)
    descriptor = rpcs()[method].descriptor
    if not descriptor.client_streaming and not descriptor.server_streaming:
        await ask(api, method)  # so that the coordinator refuses, and records that in the audit log
    raise PermissionDenied(
        f"{user.actor} may not call {method}: {verdict.explanation}",
        reason="RoleRequired",
        remedy="ask an administrator for the role",
    )


async def session(exchange: Exchange) -> web.Response:
    """Answers with the session's user, the default namespace, the context and the version."""
    user, host = json.loads(to_json(await ask(exchange.api, "WhoAmI"))), exchange.host
    return answer({"user": user, "namespace": host.namespace, "context": host.context, "version": __version__})


async def permissions(exchange: Exchange) -> web.Response:
    """Answers with the RPCs that the user may call in the namespace."""
    groups = api_table().alike
    verdicts = await asyncio.gather(*(_may(exchange, group) for group in groups))
    allowed = (name for group, verdict in zip(groups, verdicts, strict=True) if verdict for name in group)
    return answer({"allowed": sorted(allowed)})


async def _may(exchange: Exchange, group: tuple[str, ...]) -> bool:
    """Returns whether the user may call the group's RPCs, by asking about the first one that the coordinator knows."""
    for name in group:
        try:
            return bool((await ask(exchange.api, "CanI", method=name, namespace=exchange.namespace)).allowed)
        except InvalidArgument as error:
            if error.reason != "MethodUnknown":  # to a coordinator of an earlier release
                raise
    return False


async def namespaces(exchange: Exchange) -> web.Response:
    """Responds with the namespaces of the user's bindings, plus all in use for a `*` binding."""
    user = await ask(exchange.api, "WhoAmI")
    names = {binding.namespace for binding in user.bindings}
    if "*" in names:
        listed = await asyncio.gather(*(_in_use(exchange.api, *listing) for listing in _LISTS.items()))
        names = names.union({exchange.host.namespace}, *listed) - {"*", ""}
    return answer({"namespaces": sorted(names)})


async def _in_use(api: Api, method: str, field: str) -> set[str]:
    """Returns the namespaces of the resources that the list RPC `method` returns in `field`."""
    names: set[str] = set()
    options: dict[str, Any] = {"all_namespaces": True}
    for _ in range(_PAGES_MAX):
        try:
            page = await ask(api, method, options=options)
        except PermissionDenied:
            break
        names.update(resource.metadata.namespace for resource in getattr(page, field))
        if not page.next_page_token:
            break
        options["page_token"] = page.next_page_token
    return names
