"""Words the warnings about manifests for a terminal: one line for each kind, however many services have it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence

from cloudless.yamlfile.problem import Level, Problem


def lines(problems: Iterable[Problem], *, verbose: bool) -> Iterator[str]:
    """With `verbose`, each problem has its own line, also those that change nothing for the user."""
    kinds: dict[Hashable, list[Problem]] = defaultdict(list)
    for each in problems:
        if verbose or each.level is not Level.DETAIL:
            kinds[each if verbose else _kind(each)].append(each)
    for same in kinds.values():
        yield f"{'warning' if same[0].level is Level.WARNING else 'note'}: {_merged(same)}"


def _kind(problem: Problem) -> Hashable:
    """Without a joint wording, a message says `it` of its field, so the fields must have one name."""
    text = problem.joint[1:] if problem.joint else (_field(problem), problem.message, problem.remedy)
    return problem.file, problem.level, text


def _field(problem: Problem) -> str:
    return problem.path.rpartition(".")[2].partition("[")[0]


def _merged(same: Sequence[Problem]) -> str:
    first = same[0]
    if len(same) == 1:
        return str(first)
    numbers = ",".join(str(line) for line in sorted({each.line for each in same} - {0}))
    where = f"{first.file}:{numbers}" if numbers else first.file
    items = list(dict.fromkeys(each.joint.item for each in same if each.joint))
    if first.joint and len(items) > 1:
        message, remedy = first.joint.message.format(", ".join(items)), first.joint.remedy
    else:
        paths = ", ".join(dict.fromkeys(each.path for each in same if each.path))
        message, remedy = f"{paths}: {first.message}" if paths else first.message, first.remedy
    return f"{where}: {message}; {remedy}" if remedy else f"{where}: {message}"
