"""Authorises claims and completions of human tasks, and turns them into events of the run."""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from typing import Final

from cloudless.api.v1 import convert, workflow_pb2
from cloudless.coordinator.workflows.api import operations
from cloudless.coordinator.workflows.api.operations import OperationResult, Target
from cloudless.coordinator.workflows.core.records import find_version
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core import allowance
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Executor, Graph
from cloudless.workflow.engine.model.run import Run, Status, Token, task_input
from cloudless.workflow.engine.values import json_values

APPROVAL: Final = "approval"
USER: Final = "user"  # the type of a BPMN user task
GROUP: Final = "group/"
_PERSONAL: Final = ("user/", "oidc/")
_AS_BACKEND: Final = "a task list's backend can act for users through Camunda's API, with an operator's API token"


@dataclass(frozen=True, slots=True)
class Person:
    """Describes the caller of a task operation. `operator`, `admin` and `viewer` are its roles in the task's
    namespace."""

    actor: str
    groups: Collection[str] = ()
    operator: bool = False
    admin: bool = False
    viewer: bool = False
    program: bool = False  # the credential is an API token or a service account's, and no login
    backend: bool = False  # a program that acts for the users of BPMN user tasks

    def as_backend(self) -> Person:
        """Returns this caller as a task list's backend, if it is a program with the operator role. An operator can
        already move a run past a user task. A user's own login gains nothing by asking."""
        return replace(self, backend=self.operator and self.program)

    def manages(self, token: Token) -> bool:
        """Returns whether the user may assign the task to others, and take it from them."""
        return self.admin or (self.backend and token.task_type == USER)

    def is_named(self, name: str) -> bool:
        """Returns whether a name means this user or one of its groups. A name without a prefix, as in BPMN, stands for
        a user or a login of that name."""
        if name.startswith(GROUP):
            return name.removeprefix(GROUP) in self.groups
        return name == self.actor or ("/" not in name and any(self.actor == kind + name for kind in _PERSONAL))

    def is_candidate(self, token: Token) -> bool:
        return any(map(self.is_named, token.candidates)) if token.candidates else self.operator

    def may_see(self, token: Token) -> bool:
        return self.viewer or self.is_candidate(token) or self.may_complete(token)

    def may_complete(self, token: Token) -> bool:
        """Returns whether the person is a backend for a form, the holder, or a candidate if unclaimed."""
        if self.backend and token.task_type == USER:
            return True
        if not token.holder:
            return self.is_candidate(token)
        # An admin may hand a form to anybody, but cannot make an approver.
        restricted = token.task_type == APPROVAL and bool(token.candidates)
        return self.is_named(token.holder) and (not restricted or self.is_candidate(token))

    def may_release(self, graph: Graph, token: Token) -> bool:
        """Returns whether the user may give the task back. Its holder may not if the author assigned it without
        candidates: it would then be open to every operator."""
        work = graph.nodes[token.node].work
        assigned = not token.candidates and work is not None and work.assignee is not None
        return self.manages(token) or (self.may_complete(token) and not assigned)


@dataclass(frozen=True, slots=True)
class TaskSelector:
    """Selects one of a run's open tasks that a user may see. Empty fields match all."""

    token: int = 0
    step: str = ""
    key: str = ""

    def of(self, graph: Graph, run: Run, person: Person) -> Token:
        """Returns the only matching task. Raises NotFound (TaskNotFound) or InvalidArgument (TaskAmbiguous)."""
        found = [
            token
            for token in run.tokens.values()
            if token.status is Status.WAITING and self.token in (0, token.id) and self.step in ("", token.node)
            if (work := graph.nodes[token.node].work) is not None and work.executor is Executor.HUMAN
            if self.key in ("", run.step_key(token)) and person.may_see(token)
        ]
        if not found:
            raise NotFound(
                f"run {run.id} has no {'such ' if self.token or self.step or self.key else ''}open human task",
                reason="TaskNotFound",
                remedy=f"list them with: cloudlessctl task list -n {run.header.origin.namespace}",
            )
        if len(found) > 1:
            some = ", ".join(f"{token.node} (token {token.id})" for token in found[:5])
            raise InvalidArgument(
                f"run {run.id} has {len(found)} open tasks: {some}{', ...' if len(found) > 5 else ''}",
                reason="TaskAmbiguous",
                remedy="name the task's step, token or key",
            )
        return found[0]


def _refusal(person: Person, token: Token) -> PermissionDenied | FailedPrecondition:
    """Returns the error that another candidate has claimed the task, or that it is for others."""
    if token.holder and token.candidates and person.is_candidate(token):
        return FailedPrecondition(
            f"{token.holder} has claimed task {token.node}",
            reason="TaskClaimed",
            remedy="they or an admin can release it",
        )
    names = (token.holder,) if token.holder and not person.is_named(token.holder) else token.candidates
    whom = ", ".join(names[:10]) or "operators of its namespace"
    remedy = _AS_BACKEND if token.task_type == USER and person.operator else ""
    what = f"task {token.node} is for {whom}, not for {person.actor}"
    return PermissionDenied(what, reason="NotYourTask", remedy=remedy)


_Decide = Callable[[Graph, Token], events.Event]


async def _act(
    engine: RunEngine,
    target: Target,
    choice: TaskSelector,
    person: Person,
    decide: _Decide,
    *,
    checks_form: bool = False,
) -> OperationResult:
    """Sends the event that `decide` makes for the selected task. The answer is the task's token and step, with a space
    between them."""

    def act(transaction: Transaction, run: Run) -> str:
        """Sends the decided event for the selected task, and returns its token id and step."""
        token = choice.of(graph := transaction.graph(run), run, person)
        event = decide(graph, token)
        if checks_form and isinstance(event, events.Complete):
            event = replace(event, output=_through_form(transaction, run, token, event.output))
        transaction.send(target.namespace, run.id, event)
        return f"{token.id} {token.node}"

    return await operations.change(engine, target, act)


def _through_form(transaction: Transaction, run: Run, token: Token, output: str) -> str:
    """Completes and checks the answer to a BPMN user task. The engine checks the schemas that are in the graph."""
    origin, work = run.header.origin, transaction.graph(run).nodes[token.node].work
    if token.task_type != USER or work is None or not work.headers:
        return output
    from cloudless.resources.workflow.bpmn import files, forms

    version = find_version(transaction.state, origin.namespace, origin.workflow, origin.version)
    assert version is not None, "a live run keeps its version"
    allowance.spend(len(version.spec) + len(output) + len(given := task_input(run, token)))
    spec = convert.from_proto(workflow_pb2.WorkflowSpec.FromString(version.spec), WorkflowSpec)
    form, answer = files.form_of(spec, work.headers), json_values.decode(output) or {}
    if not form or not isinstance(answer, dict):
        return output
    variables, now_ms = json_values.decode(given) or {}, transaction.now_ms
    if why := forms.violation(form, answer=answer, variables=variables, now_ms=now_ms):
        raise InvalidArgument(f"the answer does not match the form: {why}", reason="InvalidOutput")
    return json_values.checked(forms.submitted(form, answer=answer, variables=variables, now_ms=now_ms), "the answer")


async def claim(
    engine: RunEngine, target: Target, choice: TaskSelector, person: Person, *, assignee: str = "", force: bool = False
) -> OperationResult:
    """Assigns the task to the caller or, with permission, to another user."""
    if len(assignee) > limits.NAME_CHARS_MAX or not assignee.isprintable() or assignee.startswith(GROUP):
        raise InvalidArgument("the assignee must be the name of one user, such as user/alice", reason="BadAssignee")
    own = not assignee or person.is_named(assignee)
    if not own and not person.admin and not person.backend:
        raise PermissionDenied("only an admin may assign a task to another user", reason="NotYourTask")

    def decide(_: Graph, token: Token) -> events.Event:
        """Checks that the caller may claim or assign the task, and returns the `Assign` event."""
        name = assignee or person.actor
        if own and replace(person, backend=False).may_complete(token):
            name = token.holder if token.holder and not token.holder.startswith(GROUP) else name
        elif not person.manages(token):
            raise _refusal(person, token)
        elif token.holder not in ("", name) and not force:
            raise FailedPrecondition(f"{token.holder} has task {token.node}", reason="TaskClaimed", remedy="force it")
        elif token.task_type == APPROVAL and token.candidates and not _may_approve(name, token, person, own=own):
            raise FailedPrecondition(f"{name} is not an approver of {token.node}", reason="NotAnApprover")
        return events.Assign(token.id, name, actor=person.actor)

    return await _act(engine, target, choice, person, decide)


def _may_approve(name: str, token: Token, person: Person, *, own: bool) -> bool:
    """Returns whether `name` can be an approver of the task. Another user's groups are not known here: `may_complete`
    checks them when that user answers."""
    if own:
        return person.is_candidate(token)
    others = [Person(kind + name) for kind in ("", *_PERSONAL)]
    return any(entry.startswith(GROUP) or any(other.is_named(entry) for other in others) for entry in token.candidates)


async def release(engine: RunEngine, target: Target, choice: TaskSelector, person: Person) -> OperationResult:
    """Unassigns a human task, if the person may release it, and returns the updated run."""

    def decide(graph: Graph, token: Token) -> events.Event:
        """Checks that the caller may release the task, and returns the event that unassigns it."""
        if not person.admin and not person.may_complete(token):
            raise _refusal(person, token)
        if not person.may_release(graph, token):
            raise FailedPrecondition(
                f"task {token.node} has no candidates to give it back to",
                reason="NoCandidates",
                remedy="ask an admin to assign it to another user",
            )
        return events.Assign(token.id, "", actor=person.actor)

    return await _act(engine, target, choice, person, decide)


async def complete(
    engine: RunEngine,
    target: Target,
    choice: TaskSelector,
    person: Person,
    output: str,
    comment: str = "",
    *,
    approval: bool = False,
    ignore_form: bool = False,
) -> OperationResult:
    """Completes a human task with `output`, which is canonical JSON. With `approval`, no other type of task is
    accepted."""
    _check_comment(comment)

    def decide(_: Graph, token: Token) -> events.Event:
        """Checks that the caller may complete the task, and returns its `Complete` event."""
        if not person.may_complete(token):
            raise _refusal(person, token)
        if token.task_type == APPROVAL:
            answer = decision(json_values.decode(output), comment, actor=person.actor)
            return events.Complete(token.id, 0, json_values.encode(answer), actor=person.actor)
        if approval:
            raise FailedPrecondition(
                f"task {token.node} is not an approval", reason="NotAnApproval", remedy="complete it instead"
            )
        info = json_values.encode({"comment": comment}) if comment else json_values.NULL
        return events.Complete(token.id, 0, output, info, actor=person.actor)

    return await _act(engine, target, choice, person, decide, checks_form=not ignore_form)


def decision(given: object, comment: str, *, actor: str) -> dict[str, object]:
    """Returns the output of an approval for an answer. Raises InvalidArgument."""
    if not isinstance(given, dict) or not isinstance(given.get("approved"), bool) or given.keys() - _DECIDED:
        raise InvalidArgument(
            "the answer to an approval has `approved`, which is true or false, and may have a `comment`",
            reason="InvalidOutput",
        )
    comment = given.get("comment", comment)
    _check_comment(comment)
    return {"approved": given["approved"], "by": actor, "comment": comment}


_DECIDED: Final = frozenset({"approved", "comment"})


def _check_comment(comment: object) -> None:
    if not isinstance(comment, str) or len(comment) > limits.MESSAGE_CHARS_MAX:
        raise InvalidArgument(
            f"a comment is text of at most {limits.MESSAGE_CHARS_MAX:,} characters", reason="BadComment"
        )
