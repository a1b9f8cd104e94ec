"""Reads the inputs of a task that the run's state does not hold: large outputs, and the locations of files."""

import contextlib
import json
from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.core.spec import StepAttempt
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Failure, Role, Run, Token, ancestry, task_input
from cloudless.workflow.engine.payloads import large_inputs
from cloudless.workflow.engine.values import json_values, large

_PAGE: Final = 200


def attempt_of(engine: RunEngine, namespace: str, step: StepAttempt) -> tuple[Graph, Run, Token]:
    """Returns the graph, run and token of a current or suspended attempt. Raises FailedPrecondition (AttemptEnded)."""
    live = engine.live(namespace, step.run)
    token = None if live is None else live[1].tokens.get(step.token)
    if live is None or token is None or step.attempt not in (token.attempt, *token.survivors):
        raise FailedPrecondition("the attempt has ended", reason="AttemptEnded")
    return graph_of(live[0]), live[1], token


async def of_job(engine: RunEngine, graph: Graph, run: Run, token: Token) -> tuple[str, dict[str, str]]:
    """Returns a job's input, and the `s3://` prefixes of its files by directory. Raises as `whole` does."""
    text = await whole(engine, run, token, json_values.encode(json_values.decode(task_input(run, token))["input"]))
    files: dict[str, str] = {}
    scopes = list(ancestry(run.tokens, token.parent))
    for source in graph.nodes[token.node].files:
        found = await engine.store.tables.read(partial(files_of, run_id=run.id, node=source, scopes=scopes))
        files |= {graph.nodes[source].name: ""} | found
    return text, files


async def whole(engine: RunEngine, run: Run, token: Token, text: str) -> str:
    """Returns `text`, the token's input, with its references to large values expanded. If the result is too large, the
    attempt gets an incident, and this raises InvalidArgument."""
    if not large.references(text):
        return text
    origin = run.header.origin
    try:
        return await engine.store.tables.read(
            lambda view: large_inputs.expanded(text, origin.uid, partial(_item_records, view, run.id))
        )
    except InvalidArgument as error:
        event = events.Fail(token.id, token.attempt, Failure(error.reason, error.message), incident=True)
        with contextlib.suppress(NotFound, FailedPrecondition):  # the attempt has ended
            await engine.send(origin.namespace, run.id, event)
        raise


def _item_records(view: View, run_id: int, reference: large.Reference) -> Iterator[tuple[int, str]]:
    """Yields the index and detail of each `step.succeeded` history row of the referenced items."""
    after, index = 0, -1 if reference.index is None else reference.index
    while rows := view.query(
        "SELECT sequence, item, detail FROM workflow_history WHERE run = ? AND sequence > ? AND ? IN (-1, item) "
        "AND type = 'step.succeeded' AND parent IN (SELECT value FROM json_each(?)) ORDER BY sequence LIMIT ?",
        (run_id, after, index, json.dumps(reference.tokens), _PAGE),
    ):
        yield from ((item, detail) for _, item, detail in rows)
        if len(rows) < _PAGE:
            return
        after = rows[-1][0]


def files_of(view: View, run_id: int, node: str, scopes: Collection[int]) -> dict[str, str]:
    """Returns the `s3://` prefixes, by directory, of the files of the step's last visit within one of the tokens
    `scopes`.

    The directory is the step's name, followed by the index of each item and the name of each nested step.
    """
    rows = view.query(
        "SELECT type, node, token, parent, item, "
        "json_extract(nullif(detail, ''), '$.role', '$.info.files', '$.tokens') "
        "FROM workflow_history WHERE run = ?1 AND (node = ?2 OR substr(node, 1, length(?2) + 1) = ?2 || '.') "
        "AND type IN ('attempt.succeeded', 'items.kept', 'step.succeeded', 'step.failed', 'step.skipped', "
        "'step.cancelled') ORDER BY sequence",
        (run_id, node),
    )
    urls: dict[int, str | None] = {}
    parts: dict[int, dict[str, int]] = defaultdict(dict)  # by token: the last token of each directory in it
    for type_, step, token, parent, index, facts in rows:
        role, url, earlier = json.loads(facts or "[null, null, null]")
        if type_ == Type.ATTEMPT_SUCCEEDED:
            urls[token] = url
        elif type_ == Type.ITEMS_KEPT:
            parts[token] = dict(parts[earlier[-1]])
        else:
            parts[parent][str(index) if role == Role.ITEM else step.rpartition(".")[2]] = token
            if type_ != Type.STEP_SUCCEEDED:  # such as after a failed check
                urls.pop(token, None)

    def below(token: int, path: str) -> Iterator[tuple[str, str]]:
        """Yields the path and URL of the token's file and of those of its nested parts."""
        if found := urls.get(token):
            yield path, found
        for name, inner in parts[token].items():
            yield from below(inner, f"{path}/{name}")

    return dict(pair for scope in scopes for name, token in parts[scope].items() for pair in below(token, name))
