"""Checks the order within one list of steps: by `needs`, which must be acyclic, or by `next`, which may loop."""

from __future__ import annotations

import difflib
import graphlib
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from cloudless.resources.workflow.checker import Checker
from cloudless.resources.workflow.model import WorkflowStep

_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,62}")
_SUGGESTIONS_MAX: Final = 20  # each compares all names


class Ordering:
    """Holds the order of a list of steps, and reports its errors when created. `path` is that of the list's owner."""

    def __init__(self, c: Checker, path: str, steps: Sequence[WorkflowStep], key: str = "steps") -> None:
        """Indexes the steps by name, and reports bad names and faults in their `needs` or `next`."""
        self._c, self._path, self._steps = c, f"{path}.{key}", steps
        self.positions: dict[str, int] = {}
        self._before: dict[str, int] = {}  # the positions of the steps that a step needs, also indirectly, as bits
        for index, step in enumerate(steps):
            if not _NAME.fullmatch(step.name):
                what = f"{step.name[:70]!r} is not a valid step name" if step.name else "the step has no name"
                c.report(
                    self._at(index, "name"), what, "use up to 63 letters, digits, _ and -, and begin with a letter"
                )
            elif self.positions.setdefault(step.name, index) != index:
                c.report(self._at(index, "name"), f"another step is named {step.name!r}", "rename one of the two")
        self.dag = not any(any(targets(step)) for step in steps)
        if self.dag:
            self._check_needs()
        else:
            self._check_next()

    def _at(self, index: int, field: str) -> str:
        """Returns the manifest path of a field of the step at this index."""
        return f"{self._path}[{index}].{field}"

    def _known(self, path: str, name: str) -> bool:
        """Returns whether the list has a step of this name, and reports a violation if not."""
        if name not in self.positions:
            self._c.report(path, f"this list has no step {name[:70]!r}", suggestion(self._c, name, self.positions))
        return name in self.positions

    def _check_needs(self) -> None:
        """Reports unknown steps and cycles in `needs`, and records each step's transitive predecessors."""
        needs: dict[str, list[str]] = {}
        for index, step in enumerate(self._steps):
            needs[step.name] = [
                name for at, name in enumerate(step.needs) if self._known(self._at(index, f"needs[{at}]"), name)
            ]
        try:
            for name in graphlib.TopologicalSorter(needs).static_order():
                self._before[name] = 0
                for need in needs[name]:
                    self._before[name] |= self._before[need] | 1 << self.positions[need]
        except graphlib.CycleError as error:
            cycle = error.args[1][::-1]
            what = f"the steps form a cycle: {' needs '.join(cycle)[:500]}"
            self._c.report(self._at(self.positions[cycle[0]], "needs"), what, "remove one, or repeat with loop or next")

    def _check_next(self) -> None:
        """Reports steps that also use `needs`, unknown targets, and unreachable steps."""
        before, following = len(self._c.violations), {}
        for index, step in enumerate(self._steps):
            if step.needs:
                what = "this list of steps uses both needs and next"
                self._c.report(self._at(index, "needs"), what, "use one of them, or nest steps that use the other")
            following[step.name] = [name for field, name in targets(step) if self._known(self._at(index, field), name)]
        if len(self._c.violations) > before:
            return
        reached, todo = set(), [self._steps[0].name]
        while todo:
            if (name := todo.pop()) not in reached:
                reached.add(name)
                todo += following[name]
        for name in [name for name in self.positions if name not in reached]:
            what = f"step {name!r} is unreachable from the first step"
            self._c.report(self._at(self.positions[name], "name"), what, "name it in the next of another step")

    def step(self, name: str) -> WorkflowStep:
        return self._steps[self.positions[name]]

    def may_read(self, reader: str, name: str) -> bool:
        """Returns whether the step `name` can have ended before `reader` starts by design, not only by chance."""
        return reader not in self._before or bool(self._before[reader] >> self.positions[name] & 1)

    def last_steps(self) -> list[str]:
        """Returns the names of the steps that no other follows, except those without an output."""
        needed = {name for step in self._steps for name in step.needs}
        return [
            step.name
            for step in self._steps
            if step.name not in needed and not (step.next or step.switch or step.fail or step.end)
        ]


def targets(step: WorkflowStep) -> Iterator[tuple[str, str]]:
    """Yields the field and the name of each step that may follow by `next`."""
    yield from ((f"next[{index}]", name) for index, name in enumerate(step.next))
    yield from ((f"switch[{index}].next", case.next) for index, case in enumerate(step.switch))
    yield from ((f"catch[{index}].next", catch.next) for index, catch in enumerate(step.catch) if catch.next)
    yield from (
        (f"interrupts[{index}].next", interrupt.next)
        for index, interrupt in enumerate(step.interrupts)
        if interrupt.next
    )


def suggestion(c: Checker, name: str, known: Iterable[str]) -> str:
    """Returns a remedy that suggests the closest known name, or else a generic one."""
    close = difflib.get_close_matches(name[:70], list(known), n=1) if len(c.violations) < _SUGGESTIONS_MAX else []
    return f"did you mean {close[0]!r}?" if close else "use the name of a step"
