"""NodeService of `FakeControl`."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from collections.abc import Iterator
from typing import Any

from cloudless.api.v1 import control_pb2, convert, session_pb2
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.apply.nodes import update_node
from cloudless.core.model import Node, Taint
from cloudless.core.syntax import selectors
from cloudless.testing.fake_control.handlers import NOW_MS, Handlers, by_prefix, copy, exact


class NodeHandlers(Handlers):
    def _GetNode(self, request: Any) -> Any:
        return control_pb2.GetNodeResponse(node=by_prefix(self._c.nodes, request.id, "node"))

    def _ListNodes(self, request: Any) -> Any:
        selector = selectors.parse(request.options.label_selector)
        rows = [view for _, view in sorted(self._c.nodes.items()) if selector.matches(dict(view.node.labels))]
        page, token = self._page(rows, request.options)
        return control_pb2.ListNodesResponse(nodes=page, next_page_token=token, revision=self._c.revision)

    def _UpdateNode(self, request: Any) -> Any:
        """Applies the real coordinator's rules."""
        view = exact(self._c.nodes, request.id, "node")
        node = convert.from_proto(view.node, Node)
        update = UpdateNode(
            node_id=node.id,
            cordoned=request.cordoned if request.HasField("cordoned") else None,
            draining=request.draining if request.HasField("draining") else None,
            set_labels=dict(request.set_labels),
            remove_labels=tuple(request.remove_labels),
            set_taints=tuple(convert.from_proto(taint, Taint) for taint in request.set_taints),
            remove_taints=tuple(request.remove_taints),
        )
        applied = Transition(
            State.empty("test").with_node(node),
            index=self._c.revision + 1,
            now_ms=NOW_MS,
            actor="user/admin",
            request_id="",
        )
        update_node(applied, update)
        view.node.Clear()
        convert.fill(applied.state.nodes[node.id], view.node)
        self._c.put("node", node.id, view)
        return control_pb2.UpdateNodeResponse(node=view)

    def _GetPath(self, request: Any) -> Any:
        source, target = (by_prefix(self._c.nodes, name, "node").node.id for name in (request.source, request.target))
        path = session_pb2.NetworkPath(endpoint="192.0.2.7:8445", begun_by=source, rtt_us=1_460, kind="direct")
        return control_pb2.GetPathResponse(source=source, target=target, path=path)

    def Ping(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("Ping", request, context)
        source = by_prefix(control.nodes, request.source, "node").node.id
        target = getattr(request, request.WhichOneof("target"))
        path = session_pb2.NetworkPath(endpoint="192.0.2.7:8445", begun_by=source, kind="direct")
        for lost, rtt_us in control.pongs[: request.count]:
            pong = session_pb2.Pong(rtt_us=rtt_us, lost=lost, path=path if request.node and not lost else None)
            yield control_pb2.PingResponse(source=source, target=target, pong=pong)

    def DiagnoseNetwork(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("DiagnoseNetwork", request, context)
        for name in [request.id] if request.id else sorted(control.nodes):
            findings = [
                session_pb2.NetworkFinding(level="ok", check="nat", text="none"),
                *control.findings.get(name, ()),
            ]
            yield control_pb2.DiagnoseNetworkResponse(node_id=name, findings=findings)

    def _RemoveNode(self, request: Any) -> Any:
        self._c.put("node", exact(self._c.nodes, request.id, "node").node.id, None)
        return control_pb2.RemoveNodeResponse()

    def WatchNodes(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("WatchNodes", request, context)
        start = request.from_revision
        if not start:
            with control.lock:
                start = control.revision
                rows = [copy(view) for _, view in sorted(control.nodes.items())]
            for view in rows:
                yield control_pb2.WatchNodesResponse(node=view)
            yield control_pb2.WatchNodesResponse(synced=True, revision=start)
        for revision, key, view in control.changes("node", start, context):
            gone = {"deleted_id": key} if view is None else {"node": view}
            yield control_pb2.WatchNodesResponse(revision=revision, **gone)
