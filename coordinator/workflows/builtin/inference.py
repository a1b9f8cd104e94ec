"""Implements InferenceService. Each call is a run from a hidden node of a workflow, so the built-in worker asks the
provider."""

from contextlib import aclosing
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import builtin_pb2 as pb
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.workflows.api import callers, operations, views
from cloudless.coordinator.workflows.api.watching import Watches
from cloudless.coordinator.workflows.core.records import current_version
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.observe import tracing
from cloudless.workflow.engine.ai import mock_ai
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Phase, output_of
from cloudless.workflow.engine.values import json_values, schemas
from cloudless.workflow.expressions.context import ExpressionError

_ENTRY: Final = "infer:"
_MOCK: Final = "mock"


class Inference:
    def __init__(self, backend: Backend) -> None:
        self._engine = engine_of(backend)
        self._watches = Watches(self._engine)

    async def Infer(self, request: pb.InferRequest, context: object) -> pb.InferResponse:
        """Starts a run that asks the provider, and waits for its answer. A call that ends early leaves its run going; a
        repeat with its request id waits for the same run."""
        namespace, workflow = namespace_or_default(request.namespace), required(request.workflow, "workflow")
        await self._engine.store.read_barrier()
        version = current_version(self._engine.store.snapshot.state, namespace, workflow)
        if version is None:
            raise NotFound(f"workflow {namespace}/{workflow[:100]} does not exist", reason="WorkflowNotFound")
        provider = _provider(graph_of(version), request.provider)
        start = StartRequest(
            namespace,
            workflow,
            await work_pool.compute(namespace, _input, request, provider, size_bytes=request.ByteSize()),
            actor=current().caller.actor,
            cause="inference",
            traceparent=tracing.traceparent(),
            at=(_ENTRY + provider,),
        )
        run = (await operations.start(self._engine, start, repeat=callers.repeat_of(self._engine, request))).run
        async with aclosing(self._watches.states(namespace, run.id)) as states:
            async for run, progress in states:  # noqa: B007
                # Nobody would get the answer after an operator has resolved it.
                if (incidents := views.incidents_of(run)) and (failure := incidents[0].failure) is not None:
                    await self._engine.send(namespace, run.id, events.Cancel(failure.message, Phase.FAILED))
                    raise FailedPrecondition(f"run {run.id}: {failure.message}", reason=failure.code)
        if run.header.phase is not Phase.SUCCEEDED:
            failure = run.header.failure
            code, message = (failure.code, failure.message) if failure else ("Cancelled", "")
            raise FailedPrecondition(f"run {run.id}: {message or run.header.phase}", reason=code)
        info = next((step.info for node, step in progress.steps(run) if node.hidden), None) or {}
        return pb.InferResponse(
            output_json=output_of(run),
            run_id=run.id,
            model=str(info.get("model", "")),
            prompt_tokens=_count(info.get("promptTokens")),
            completion_tokens=_count(info.get("completionTokens")),
        )


def _provider(graph: Graph, asked: str) -> str:
    """Returns the requested provider, or the workflow's only one. Raises InvalidArgument (ProviderNotFound)."""
    names = [
        node.id.removeprefix(_ENTRY) for node in graph.nodes.values() if node.hidden and node.id.startswith(_ENTRY)
    ]
    declared = [name for name in names if name != _MOCK]
    if asked in names or (not asked and len(declared) == 1):
        return asked or declared[0]
    raise InvalidArgument(
        f"the workflow has no provider {asked[:70]!r}" if asked else "provider is required",
        reason="ProviderNotFound",
        remedy=f"use one of {', '.join(names)}, or add it to spec.providers" if names else "use a YAML workflow",
    )


def _input(request: pb.InferRequest, provider: str) -> str:
    """Validates the inference request, and returns it as the run's JSON input."""
    given: dict[str, Any] = {"prompt": required(request.prompt, "prompt"), "system": request.system}
    if provider == _MOCK and request.model not in ("", *mock_ai.MODES):
        raise InvalidArgument(f"the models of the mock provider are {', '.join(mock_ai.MODES)}", reason="BadValue")
    if request.model:
        given["model"] = callers.short_text(request.model, "model")
    if request.max_tokens:
        given["maxTokens"] = callers.in_range(request.max_tokens, "max_tokens", 10_000_000)
    if request.HasField("temperature"):
        if not 0 <= request.temperature <= 2:
            raise InvalidArgument("temperature must be 0 to 2", reason="BadValue")
        given["temperature"] = request.temperature
    if (schema := json_values.decode(json_values.canonical(request.schema_json, "the schema"))) is not None:
        try:
            given["schema"] = json_values.decode(schemas.check(schema))
        except ExpressionError as error:
            raise InvalidArgument(f"schema: {error}", reason="InvalidSchema") from None
    return json_values.checked(given, "the request")


def _count(value: object) -> int:
    """Returns the value if it is a non-negative 64-bit integer, and 0 otherwise."""
    return value if isinstance(value, int) and 0 <= value < 2**63 else 0


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["InferenceService"],
    Inference,
    (Method("Infer", operate(in_namespace), WRITE, "POST /v1/ai/infer"),),
)
