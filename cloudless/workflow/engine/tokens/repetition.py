"""Implements fan-outs and loops. A body token has one item token for each element or round."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Each, Executor, Language, Loop, Work
from cloudless.workflow.engine.model.run import (
    ITEM_OUTPUT,
    ITEMS,
    OUTPUT,
    REFERENCE,
    ROOT_TOKEN,
    TALLY,
    VARIABLE,
    Role,
    Stage,
    Status,
    StepState,
    Token,
)
from cloudless.workflow.engine.tokens import compensation, items, outcomes
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import Scope, assign, item_at, stored
from cloudless.workflow.engine.values import json_values, large

_SHORT_LIST_CHARS: Final = 4096
_SPARE_TOKENS: Final = 100  # that a fan-out leaves to the rest of the run


def repeat(draft: RunDraft, body: Token) -> None:
    """Starts the next items, or completes the body."""
    node = draft.node(body)
    if node.each is not None:
        _fan_out(draft, body, node.each)
    elif node.loop is not None:
        _loop(draft, body, node.loop)


def _with_items(draft: RunDraft, body: Token, each: Each) -> Token:
    """Evaluates the list, once for each visit."""
    if ITEMS in draft.values(body.id):
        return body
    value = Scope(draft, body).value(each.items, "the list to repeat over")
    if (reference := large.reference_of(value)) is not None and reference.length:
        total = reference.length
    elif isinstance(value, list) or (type(value) is int and value >= 0):
        total = len(value) if isinstance(value, list) else value
    else:
        raise Blocked("ExpressionFailed", "the value to repeat over is neither a list nor a count")
    if total > limits.ITEMS_MAX:
        message = f"a step can repeat over at most {limits.ITEMS_MAX} items; pass batches instead"
        raise Blocked("TooManyItems", message, incident=True)
    draft.cost += total // 128
    draft.put(body.id, ITEMS, stored(list(range(total)) if type(value) is int else value, "the list to repeat over"))
    items.resume(draft, body)
    return draft.update(body, total=total)


def _fan_out(draft: RunDraft, body: Token, each: Each) -> None:
    """Starts as many of a fan-out's items as may run, or ends it with its outputs or its failure."""
    body, live = _with_items(draft, body, each), len(draft.steps_in(body.id))
    draft.cost += live // 8
    failure = body.failure if items.are_independent(draft, body) else None
    end = body.count if failure and not each.keep_going else body.total
    done, before = items.tally_of(draft, body).bits, live
    room = min(_room(draft, body), _queue_room(draft, body)) if body.count < end else 0
    while not live or (not 0 < each.parallelism <= live and room > 0):
        ahead = done >> body.count
        index = body.count + (~ahead & (ahead + 1)).bit_length() - 1  # the next that is not done
        if index >= end:
            break
        if draft.spent and live > before:
            return  # the body stays ready, and goes on after the pause
        item = item_at(draft.values(body.id)[ITEMS], index) if each.variable else None
        named = {each.variable: item, each.counter: index + 1}
        body = _start_item(draft, replace(body, count=index), dict.fromkeys(each.locals) | named)
        live, room = live + 1, room - 1
    if live:
        draft.update(body, status=Status.OPEN)
    elif failure is not None:
        outcomes.fail_attempt(draft, body, failure)
    else:
        draft.put(body.id, OUTPUT, _collected(draft, body, each))
        items.drop_outputs(draft, body)
        draft.put(body.id, TALLY, None)
        draft.update(body, stage=Stage.LEAVE, failure=None)


def _collected(draft: RunDraft, body: Token, each: Each) -> str | None:
    """Returns the output of a fan-out whose items have ended, or None if it is skipped, as all of them were."""
    node, values, tally = draft.node(body), draft.values(body.id), items.tally_of(draft, body)
    if node.skip_on and tally.skipped == body.total:
        return None
    if node.merge and not each.into:
        return values.get(OUTPUT, json_values.NULL)
    outputs = (values.get(f"{ITEM_OUTPUT}{index}", json_values.NULL) for index in range(body.total))
    text = f"[{','.join(outputs)}]"
    if tally.large or (json_values.size(text) > limits.VALUE_BYTES_MAX and items.are_independent(draft, body)):
        return items.reference(draft, body)
    if len(text) > _SHORT_LIST_CHARS and items.are_independent(draft, body):
        draft.put(body.id, REFERENCE, items.reference(draft, body))
    collected = json_values.decode(text)
    text = stored(collected, "the list of outputs")
    assign(draft, body.parent, {each.into: collected} if each.into else {}, local=False)
    return text


def _queue_room(draft: RunDraft, body: Token) -> int:
    """Returns how many more items may wait for workers of one type. A longer queue would make none of them faster."""
    work = draft.node(body).work
    if work is None or not _has_one_queue(work) or not items.are_independent(draft, body):
        return limits.TOKENS_MAX
    waiting = (Status.QUEUED, Status.READY, Status.POOLED)
    return limits.QUEUED_ITEMS_MAX - sum(child.status in waiting for child in draft.children(body.id))


def _has_one_queue(work: Work) -> bool:
    """Returns whether all items of the work go to one queue: a batch, or a constant task type."""
    typed = work.executor in (Executor.WORKER, Executor.BUILTIN)
    return work.executor is Executor.BATCH or (typed and work.type is not None and work.type.language is Language.JSON)


def refill(draft: RunDraft, leased: Token) -> None:
    """Makes a fan-out start further items, after a worker has leased one from its queue."""
    body = draft.tokens[leased.parent] if leased.role is Role.ITEM else None
    if body is not None and body.status is Status.OPEN and body.count < body.total:
        draft.update(body, status=Status.READY, stage=Stage.REPEAT)


def _room(draft: RunDraft, body: Token) -> int:
    """Returns how many more items fit. An item of a scope counts with the tokens that its steps may still need."""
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
    """Starts a loop's next round if its condition and limit allow one, or else leaves the loop."""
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


def _start_item(draft: RunDraft, body: Token, variables: dict[str, object]) -> Token:
    """Spawns the next item token with its variables, and returns the body with its count increased."""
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
    if items.are_independent(draft, body):
        items.note_done(draft, body, item, output, skipped=state is StepState.SKIPPED)
    elif each is not None and state is StepState.SUCCEEDED:
        if output != json_values.NULL:
            draft.require_room([(body.id, f"{ITEM_OUTPUT}{item.index}", output)])
        draft.put(body.id, f"{ITEM_OUTPUT}{item.index}", None if output == json_values.NULL else output)
    if state is StepState.SUCCEEDED:
        compensation.note_completion(draft, item)
    outcomes.finish(draft, item, state, item.failure)
    if enough:
        draft.update(outcomes.stop_attempt(draft, draft.tokens[body.id]), count=body.total)


def _counts(body: Token, *, active: int) -> dict[str, object]:
    """Returns the variables of a completion condition, under their names in the BPMN specification and Camunda 7."""
    counts = {"Instances": body.total, "ActiveInstances": active, "CompletedInstances": body.count - active}
    return {"numberOfTerminatedInstances": 0} | {
        prefix + name: count for prefix in ("numberOf", "nrOf") for name, count in counts.items()
    }
