"""Fan-out and loops. A body token has one item token for each element or round."""

from __future__ import annotations

from typing import Any, Final

from cloudless.workflow.engine import compensation, limits, outcomes
from cloudless.workflow.engine.draft import Blocked, RunDraft
from cloudless.workflow.engine.graph import Each, Loop
from cloudless.workflow.engine.run import (
    ITEM_OUTPUT,
    ITEMS,
    OUTPUT,
    ROOT_TOKEN,
    VARIABLE,
    Role,
    Stage,
    Status,
    StepState,
    Token,
)
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.engine.variables import Scope, assign, stored

_SPARE_TOKENS: Final = 100  # that a fan-out leaves to the rest of the run


def repeat(draft: RunDraft, body: Token) -> None:
    """Starts the next items, or completes the body."""
    node = draft.node(body)
    if node.each is not None:
        _fan_out(draft, body, node.each)
    elif node.loop is not None:
        _loop(draft, body, node.loop)


def _items(draft: RunDraft, body: Token, each: Each) -> list[Any]:
    if (text := draft.values(body.id).get(ITEMS)) is not None:
        return list(json_values.decode(text))
    value = Scope(draft, body).value(each.items, "the list to repeat over")
    if isinstance(value, bool) or not isinstance(value, list | int) or (isinstance(value, int) and value < 0):
        raise Blocked("ExpressionFailed", "the value to repeat over is neither a list nor a count")
    if (len(value) if isinstance(value, list) else value) > limits.ITEMS_MAX:
        message = f"a step can repeat over at most {limits.ITEMS_MAX} items; pass batches instead"
        raise Blocked("TooManyItems", message, incident=True)
    items = value if isinstance(value, list) else list(range(value))
    draft.put(body.id, ITEMS, stored(items, "the list to repeat over"))
    return items


def _fan_out(draft: RunDraft, body: Token, each: Each) -> None:
    items, live = _items(draft, body, each), len(draft.steps_in(body.id))
    draft.cost += live // 8 + len(items) // 128
    body = draft.update(body, total=len(items))
    started, room = body.count, _room(draft, body) if body.count < len(items) else 0
    while body.count < len(items) and (not live or (live != each.parallelism and room > 0)):
        if draft.spent and body.count > started:
            return  # the body stays ready, and goes on after the pause
        room -= 1
        named = {each.variable: items[body.count], each.counter: body.count + 1}
        body = _start_item(draft, body, dict.fromkeys(each.locals) | named)
        live += 1
    if live:
        draft.update(body, status=Status.OPEN)
        return
    if each.into or not draft.node(body).merge:
        values = draft.values(body.id)
        outputs = (values.get(f"{ITEM_OUTPUT}{index}", json_values.NULL) for index in range(len(items)))
        collected = json_values.decode(f"[{','.join(outputs)}]")
        text = stored(collected, "the list of outputs")
        assign(draft, body.parent, {each.into: collected} if each.into else {}, local=False)
        draft.put(body.id, OUTPUT, text)
    for index in range(len(items)):
        draft.put(body.id, f"{ITEM_OUTPUT}{index}", None)
    draft.put(body.id, OUTPUT, draft.values(body.id).get(OUTPUT, json_values.NULL))
    draft.update(body, stage=Stage.LEAVE, failure=None)


def _room(draft: RunDraft, body: Token) -> int:
    """How many more items fit. An item of a scope counts with the tokens that its steps may still need."""
    graph, taken = draft.graph, draft.live_tokens
    if graph.repeats_scopes:
        draft.cost += len(draft.tokens) // 4
        sizes = dict.fromkeys((0, *draft.tokens), 0)  # of each token's subtree
        for token in reversed(draft.tokens.values()):  # children come after their parents
            size = 1 + sizes[token.id]
            sizes[token.parent] += max(size, graph.width(draft.node(token))) if token.role is Role.ITEM else size
        taken = sizes[ROOT_TOKEN]
    return (limits.TOKENS_MAX - _SPARE_TOKENS - taken) // graph.width(draft.node(body))


def _loop(draft: RunDraft, body: Token, loop: Loop) -> None:
    scope = Scope(draft, body, index=body.count)
    scope.extra = {loop.counter: body.count} if loop.counter else {}
    again = not loop.rounds_max or body.count < loop.rounds_max
    if again and loop.condition is not None and (body.count or loop.before):
        again = scope.holds(loop.condition, "the loop's condition")
    if again:
        draft.update(_start_item(draft, body, {loop.counter: body.count + 1}), status=Status.OPEN)
    else:
        draft.put(body.id, OUTPUT, draft.values(body.id).get(OUTPUT, json_values.NULL))
        draft.update(body, stage=Stage.LEAVE, failure=None)


def _start_item(draft: RunDraft, body: Token, variables: dict[str, Any]) -> Token:
    texts = {VARIABLE + name: json_values.encode(value) for name, value in variables.items() if name}
    draft.require_room([(0, name, text) for name, text in texts.items()])
    item = draft.spawn(body.node, body.id, role=Role.ITEM, index=body.count)
    for name, text in texts.items():
        draft.put(item.id, name, text)
    return draft.update(body, count=body.count + 1)


def leave(draft: RunDraft, item: Token, state: StepState) -> None:
    """Hands an item's output to its body."""
    body, each = draft.tokens[item.parent], draft.node(item).each
    output = draft.values(item.id).get(OUTPUT, json_values.NULL)
    enough = False
    if each is None:
        draft.put(body.id, OUTPUT, output)
    elif state is StepState.SUCCEEDED:
        scope = Scope(draft, item)
        if each.until is not None:
            scope.extra = _counts(body, active=len(draft.steps_in(body.id)) - 1)
            enough = scope.holds(each.until, "the completion condition")
        if each.collect is not None or draft.node(item).merge:
            output = scope.json(each.collect, "the output element")
        if output != json_values.NULL:
            draft.require_room([(body.id, f"{ITEM_OUTPUT}{item.index}", output)])
        draft.put(body.id, f"{ITEM_OUTPUT}{item.index}", None if output == json_values.NULL else output)
    if state is StepState.SUCCEEDED:
        compensation.note_completion(draft, item)
    outcomes.finish(draft, item, state, item.failure)
    if enough:
        draft.update(outcomes.stop_attempt(draft, draft.tokens[body.id]), count=body.total)


def _counts(body: Token, *, active: int) -> dict[str, Any]:
    """The variables of a completion condition, under their names in the BPMN specification and in Camunda 7."""
    counts = {"Instances": body.total, "ActiveInstances": active, "CompletedInstances": body.count - active}
    return {"numberOfTerminatedInstances": 0} | {
        prefix + name: count for prefix in ("numberOf", "nrOf") for name, count in counts.items()
    }
