"""Formats the warnings about manifests for a terminal: one line for each kind, however many services have it."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence

from cloudless.yamlfile.problem import FileProblem, Level


def lines(problems: Iterable[FileProblem], *, verbose: bool) -> Iterator[str]:
    """Yields a line for each group of similar problems. With `verbose`, each problem has its own line, including those
    that change nothing for the user."""
    kinds: dict[Hashable, list[FileProblem]] = defaultdict(list)
    for problem in problems:
        if verbose or problem.level is not Level.DETAIL:
            kinds[problem if verbose else _kind(problem)].append(problem)
    for same in kinds.values():
        yield f"{'warning' if same[0].level is Level.WARNING else 'note'}: {_merged(same)}"


def _kind(problem: FileProblem) -> Hashable:
    """Returns the key that groups similar problems. Without a joint wording, a message calls its field `it`, so the key
    includes the field's name."""
    text = problem.joint[1:] if problem.joint else (_field_name(problem), problem.message, problem.remedy)
    return problem.file, problem.level, text


def _field_name(problem: FileProblem) -> str:
    return problem.path.rpartition(".")[2].partition("[")[0]


def _merged(same: Sequence[FileProblem]) -> str:
    """Returns one line for a group of similar problems, with all their line numbers and paths."""
    first = same[0]
    if len(same) == 1:
        return str(first)
    numbers = ",".join(str(line) for line in sorted({problem.line for problem in same} - {0}))
    where = f"{first.file}:{numbers}" if numbers else first.file
    items = list(dict.fromkeys(problem.joint.item for problem in same if problem.joint))
    if first.joint and len(items) > 1:
        message, remedy = first.joint.message.format(", ".join(items)), first.joint.remedy
    else:
        paths = ", ".join(dict.fromkeys(problem.path for problem in same if problem.path))
        message, remedy = f"{paths}: {first.message}" if paths else first.message, first.remedy
    return f"{where}: {message}; {remedy}" if remedy else f"{where}: {message}"
