"""Implements ProblemService, which gathers the facts through the API's own list handlers and serves `find_problems`."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Final

from google.protobuf.message_factory import GetMessageClass

from cloudless.aio import work_pool
from cloudless.api.v1 import control_pb2
from cloudless.api.v1 import problem_pb2 as pb
from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.rpc.access import in_filter, namespace_or_default, view_visible
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.core.model import Role
from cloudless.problems.find import find_problems
from cloudless.problems.messages import to_message
from cloudless.problems.model import SOURCES, Facts, Source

PROBLEMS_MAX: Final = 1000
_PAGE_SIZE: Final = 50  # small, because building a page blocks the event loop


class FactReader:
    def __init__(self, backend: Backend, servicers: Sequence[Servicer]) -> None:
        self._backend = backend
        self._servicers = {method.name: (servicer, method) for servicer in servicers for method in servicer.methods}
        self._handlers: dict[str, Any] = {}
        # Each call scans the state. With a single lock, one share waiting for the pool would stall all other shares.
        self._gathering = work_pool.Turns()

    async def judge[T](
        self,
        decide: Callable[[Facts], T],
        sources: Sequence[Source],
        namespace: str | None,
        coordinators: Sequence[control_pb2.GetStatusResponse],
        context: Any,
    ) -> T:
        """Gathers the facts from the sources, and returns what `decide` makes of them in the work pool. A `namespace`
        of None means every one that the caller may see."""
        share = current().caller.share
        async with self._gathering.take(share):
            found = {source.field: await self._read(source, namespace, context) for source in sources}
            return await work_pool.run(share, decide, Facts(self._backend.clock.now_ms(), coordinators, **found))

    async def statuses(self, context: Any) -> list[control_pb2.GetStatusResponse]:
        """Returns this coordinator's status, without its state hash, followed by those of its peers."""
        own = await self._handler("GetStatus")(control_pb2.GetStatusRequest(omit_state_hash=True), context)
        return [own, *await self._backend.peer_statuses()]

    async def _read(self, source: Source, namespace: str | None, context: Any) -> Any:
        """Calls the source's handler, and returns its response or the items of its pages."""
        servicer, _ = self._servicers[source.method]
        request_class = GetMessageClass(servicer.service.methods_by_name[source.method].input_type)
        items: list[Any] = []
        token, pages = "", 0
        while True:
            request = source.request(request_class, namespace=namespace, page_size=_PAGE_SIZE, page_token=token)
            response = await self._handler(source.method)(request, context)
            await asyncio.sleep(0)
            if not source.items:
                return response
            items += getattr(response, source.items)
            token, pages = response.next_page_token, pages + 1
            if not token or pages == source.pages_max:
                return items

    def _handler(self, name: str) -> Any:
        """Returns the named RPC's handler method, creating its servicer on first use."""
        if name not in self._handlers:
            servicer, method = self._servicers[name]
            self._handlers[name] = getattr(servicer.create(self._backend), method.handler or name)
        return self._handlers[name]


class Problems(FactReader):
    async def ListProblems(self, request: pb.ListProblemsRequest, context: Any) -> pb.ListProblemsResponse:
        """Returns the problems that the caller may see, up to a limit, and the number left out."""
        caller = current().caller
        namespace = None if request.all_namespaces else namespace_or_default(request.namespace)
        sees_fabric = caller.may(Role.VIEWER, EVERYWHERE)
        coordinators = await self.statuses(context) if sees_fabric else []
        problems = await self.judge(find_problems, SOURCES, namespace, coordinators, context)

        def visible(of: str) -> bool:
            return namespace in (None, of) and caller.may(Role.VIEWER, of) if of else sees_fabric

        # The handlers of nodes and storage do not filter by the caller's roles.
        shown = [problem for problem in problems if visible(problem.namespace)]
        return pb.ListProblemsResponse(
            problems=map(to_message, shown[:PROBLEMS_MAX]), omitted=len(shown[PROBLEMS_MAX:])
        )


def servicer(servicers: Callable[[], Sequence[Servicer]]) -> Servicer:
    """Declares the ProblemService. `servicers` returns all servicers, including this one."""
    return Servicer(
        pb.DESCRIPTOR.services_by_name["ProblemService"],
        lambda backend: Problems(backend, servicers()),
        (Method("ListProblems", view_visible(in_filter), READ, "GET /v1/problems"),),
    )
