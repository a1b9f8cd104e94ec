"""Builds the message that a workflow sends about a task, or about the failure of a run."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from cloudless.workflow.engine.ai.inference import as_text

ANSWER_CODE: Final = "answerCode"  # the purpose of the task secret that completes an answer link
NO_ADDRESS: Final = "NoConsoleAddress"
NO_ADDRESS_MESSAGE: Final = (
    "the message was sent without its answer link, because the fabric has no console address; "
    "set notifications.console_url or run `cloudlessctl user publish-console HOST`, then rerun the step"
)
_SUBJECT_TITLE_CHARS_MAX: Final = 100


class TaskMessage(NamedTuple):
    subject: str
    text: str  # without `title` and `link`, which each kind of receiver places and escapes itself
    facts: dict[str, Any]  # for webhooks
    title: str = ""  # of the task, on one line
    link: str = ""  # the answer link, or else the page of the task or run; empty if the fabric has no console address


def task_message(given: Mapping[str, Any], answer_code: str = "") -> TaskMessage:
    """Builds the message from the input of a notification's task. With `answer_code`, its link answers the approval."""
    run, event, console = given["run"], given["event"], given.get("console", "")
    if event.get("type") == "failed":
        return _failure_message(given)._replace(link=console and f"{console}/runs/{run['namespace']}/{run['id']}")
    workflow, title = f"{run['namespace']}/{run['workflow']}", " ".join(given.get("title", "").split())
    waiting = f"Step {event['step']} of workflow {workflow} is waiting (run {run['id']})"
    short = title if len(title) <= _SUBJECT_TITLE_CHARS_MAX else title[: _SUBJECT_TITLE_CHARS_MAX - 1] + "…"
    subject = f"{short} ({workflow}, run {run['id']})" if title else waiting
    text = as_text(given.get("message")) or f"{waiting}.\nSee: cloudlessctl task list -n {run['namespace']}"
    facts = {"run": run["id"], "namespace": run["namespace"], "workflow": run["workflow"]}
    facts |= {name: event[name] for name in ("step", "token", "key", "assignees", "deadlineMs")}
    link = console and f"{console}/tasks/{run['namespace']}/{run['id']}/{event['token']}"
    facts |= {name: value for name, value in (("title", title), ("page", link)) if value}
    if answer_code:
        text = as_text(given.get("message")) or f"{waiting}."
        if console:
            # A browser never sends the fragment, so no proxy or server logs the code.
            link = facts["answerLink"] = f"{console}/approval#code={answer_code}"
            text += "\nApprove or reject at this link. Anyone who has it can answer, once."
        else:
            text += "\nThis message has no link to answer by, because its sender has no web address."
    return TaskMessage(subject, text, facts, title, link)


def _failure_message(given: Mapping[str, Any]) -> TaskMessage:
    """Builds the message about a failed run, without the error's text, which may quote personal data."""
    run, error = given["run"], given["event"]["error"]
    where = f" at step {error['step']}" if error["step"] else ""
    subject = f"Run {run['id']} of workflow {run['namespace']}/{run['workflow']} failed{where}: {error['code']}"
    advice = f"See: cloudlessctl describe run/{run['id']} -n {run['namespace']}"
    facts = {"run": run["id"], "namespace": run["namespace"], "workflow": run["workflow"]}
    facts |= {"step": error["step"], "code": error["code"]}
    return TaskMessage(subject, as_text(given.get("message")) or f"{subject}.\n{advice}", facts)
