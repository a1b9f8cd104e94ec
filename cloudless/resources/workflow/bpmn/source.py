"""Holds a parsed file while one of its processes is compiled: its index, expressions and findings."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from cloudless.resources.workflow.bpmn.dmn import DecisionFile
from cloudless.resources.workflow.bpmn.document import Element, Remark, Unreadable
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Language, Value
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.engine.values.budget import Budget
from cloudless.workflow.expressions.context import ExpressionError

_SIMPLE: Final = re.compile(r"[$#]\{")
_LISTENERS: Final = "model it as a service task"
_MAPPINGS: Final = "use input and output mappings"
# Extensions that change what a process does. Others are for modelling tools, or for engines that are not read here.
_REFUSED: Final = {
    "zeebe:taskListeners": ("task listeners", _LISTENERS),
    "camunda:executionListener": ("execution listeners", _LISTENERS),
    "camunda:taskListener": ("task listeners", _LISTENERS),
    "camunda:connector": ("connectors of Camunda 7", "use an external task"),
    "camunda:errorEventDefinition": ("error definitions of external tasks", "let the worker raise the error"),
    "other:preScript": ("scripts of another engine", _MAPPINGS),
    "other:postScript": ("scripts of another engine", _MAPPINGS),
}
_NOT_APPLIED: Final = {
    "zeebe:executionListeners": ("its execution listeners are not called", "model each as a service task"),
    "zeebe:taskSchedule": ("the due and follow-up dates are not applied", "use a timer boundary event"),
    "zeebe:priorityDefinition": ("the priority is not applied", ""),
    "zeebe:linkedResources": ("linked resources are not passed to the worker", "name them in a header"),
    "camunda:formData": ("generated form fields are not shown or checked", "link a Camunda form"),
    "camunda:failedJobRetryTimeCycle": ("the retry cycle is not applied", "let the worker set retries and backoff"),
}
# What Flowable and similar engines would act on, as an attribute or an extension.
_OF_OTHER_ENGINES: Final = re.compile(
    r"other:(class|delegateExpression|expression|skipExpression|formKey|formProperty|dueDate|initiator|in|out"
    r"|elementVariable|candidateStarter\w+|\w+Listener)"
)


def constant(value: object) -> Value:
    return Value(Language.JSON, json_values.encode(value))


class Source:
    """Compiles a file's expressions and collects the findings about it.

    `owner` is the flow element that a finding is about. After a refusal, a method returns a placeholder.
    """

    def __init__(self, definitions: Element, forms: Mapping[str, str], decisions: Mapping[str, str]) -> None:
        """Indexes the file's root elements and associations, and detects whether it is for Camunda 7."""
        self.refusals: list[Remark] = []
        self.warnings: list[Remark] = []
        self.forms, self.decisions = forms, decisions
        self._decision_files: dict[str, DecisionFile] = {}
        self.triggers: dict[Element, tuple[str, Element]] = {}  # a cache for `events`: each flow asks about its target
        self._language = definitions.get("expressionLanguage")
        self._roots = {child.id: child for child in definitions.children if child.id}
        tags = {name.partition(":")[0] for item in definitions.walk() for name in (item.tag, *item.attributes)}
        self.camunda7 = "camunda" in tags and "zeebe" not in tags
        self.associated: dict[str, set[str]] = {}  # by element id; modelling tools put associations in any scope
        for association in (item for item in definitions.walk() if item.tag == "association"):
            self.associated.setdefault(association.reference("sourceRef"), set()).add(
                association.reference("targetRef")
            )
        self._checked: dict[Value, str] = {}  # many events may share one message
        self._budget = Budget()
        self._costs: dict[Element, int] = {}

    def refuse(self, owner: Element, message: str, remedy: str = "", *, at: Element | None = None) -> None:
        self.refusals.append(_finding(owner, message, remedy, at))

    def warn(self, owner: Element, message: str, remedy: str = "", *, at: Element | None = None) -> None:
        self.warnings.append(_finding(owner, message, remedy, at))

    def root_element(self, element_id: str) -> Element | None:
        """Returns a message, error or other child of `definitions`, or None. Each reference rereads it, and counts
        toward the limit of work."""
        found = self._roots.get(element_id)
        if found is not None and found.tag != "process":
            if found not in self._costs:
                sizes = (len(item.text) + sum(map(len, item.attributes.values())) for item in found.walk())
                self._costs[found] = sum(1 + size // 8 for size in sizes)
            self._budget.spend(self._costs[found])
        return found

    def check_extensions(self, owner: Element) -> None:
        """Records a warning or refusal for each extension of the element that is not supported."""
        for name in (*filter(owner.get, owner.attributes), *(child.tag for child in owner.extensions())):
            if found := _OF_OTHER_ENGINES.fullmatch(name):
                self.warn(owner, f"its {found[1][:60]} is for another engine, and is not applied")
        for extension in owner.extensions():
            if extension.tag in _REFUSED and (extension.children or extension.attributes or extension.text):
                what, remedy = _REFUSED[extension.tag]
                self.refuse(owner, f"{what} are not supported", remedy, at=extension)
            elif extension.tag in _NOT_APPLIED and (extension.children or extension.attributes or extension.text):
                self.warn(owner, *_NOT_APPLIED[extension.tag], at=extension)

    def checked(self, owner: Element, what: str, value: Value, at: Element | None = None) -> Value:
        """Returns the value, and refuses `owner` if it is an expression that cannot be parsed."""
        if value not in self._checked:
            try:
                evaluation.check(value, self._budget)
                self._checked[value] = ""
            except ExpressionError as error:
                self._checked[value] = str(error)
        if problem := self._checked[value]:
            language = "FEEL" if value.language is Language.FEEL else "a simple ${...} expression"
            self.refuse(owner, f"{what} cannot be read as {language}: {problem}", at=at)
        return value

    def text(self, owner: Element, what: str, text: str, at: Element | None = None) -> Value:
        """Compiles fixed text, or FEEL after `=`, or `${...}` in a file of Camunda 7."""
        if text.lstrip().startswith("="):
            return self.checked(owner, what, Value(Language.FEEL, text.lstrip()[1:]), at)
        if self.camunda7 and _SIMPLE.search(text):
            return self.checked(owner, what, Value(Language.SIMPLE, text), at)
        return constant(text)

    def name(self, owner: Element, what: str, text: str, at: Element | None = None) -> Value:
        """Compiles a required name like `text`, and refuses a fixed one that is missing or not valid."""
        value = self.text(owner, what, text, at)
        if value.language is not Language.JSON:
            return value
        if not 0 < len(text := " ".join(text.split())) <= limits.NAME_CHARS_MAX or not text.isprintable():
            self.refuse(owner, f"{what} is {'not valid' if text else 'missing'}", "use 1 to 256 characters", at=at)
        return constant(text)

    def expression(self, owner: Element, what: str, text: str, at: Element | None = None) -> Value:
        """Compiles FEEL, with or without `=`, or `${...}`."""
        if _SIMPLE.match(text):
            return self.checked(owner, what, Value(Language.SIMPLE, text), at)
        return self.checked(owner, what, Value(Language.FEEL, text.removeprefix("=")), at)

    def feel(self, owner: Element, what: str, text: str) -> str:
        """Checks an optional FEEL expression of a connector, and returns its text without the `=`."""
        text = text.strip().removeprefix("=")
        return text and self.checked(owner, what, Value(Language.FEEL, text)).text

    def formal(self, owner: Element, what: str, element: Element | None) -> Value | None:
        """Compiles the expression in a standard element such as `conditionExpression`, or returns None without one."""
        if element is None or not (element.text or element.get("camunda:resource")):
            return None
        marked = element.text.startswith("=") or _SIMPLE.match(element.text) is not None
        language = element.get("language") or element.get("scriptFormat")
        if not element.text or (language and not marked and "feel" not in language.lower()):
            what = f"{what} is written in {language[:80] or 'another file'}"
            self.refuse(owner, what, "write FEEL after =, or a simple ${...} expression", at=element)
            return constant(None)
        if not marked and "feel" not in (language or self._language).lower():
            self.warn(owner, f"{what} is read as FEEL", "begin it with = if that is intended", at=element)
        return self.expression(owner, what, element.text, element)

    def decision(self, owner: Element, decision_id: str, result_variable: str) -> Value:
        """Compiles a linked DMN decision, and refuses `owner` if its file cannot be read."""
        xml = self.decisions[decision_id]
        try:
            if xml not in self._decision_files:
                self._decision_files[xml] = DecisionFile(xml, self._budget)
            return self._decision_files[xml].compile(decision_id, result_variable)
        except Unreadable as error:
            self._budget.spend(len(xml))  # each task that calls it repeats the work
            self.refuse(owner, f"in the DMN file of {decision_id[:100]}, {error.finding.located}", error.finding.remedy)
            return constant(None)

    def fixed(self, owner: Element, what: str, value: Value) -> Any:
        """Evaluates a value that is needed before a run exists. None after a refusal."""
        text = value.text.strip()
        if value.language is Language.JSON or re.fullmatch(r'"[^"\\\x00-\x1f]*"|0|[1-9][0-9]{0,8}', text):
            return json_values.decode(text)
        self.refuse(owner, f"an expression for {what} is not supported", "write a fixed value")
        return None


def _finding(owner: Element, message: str, remedy: str, at: Element | None) -> Remark:
    return Remark((at or owner).line, f"{owner.tag[:60]} {owner.id[:100]}".strip(), message, remedy)
