"""Takes the fixes of known bugs out, to show that random sequences find them.

`python -m cloudless.testing.changes.mutants` reports the first seed that finds each within a few steps.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple

from cloudless.testing.changes.sequence import SequenceFailed
from cloudless.testing.changes.simulated import run_seed
from cloudless.testing.sim_raft import mutants as texts

STEPS: Final = 6
SEEDS_MAX: Final = 60


class Mutant(NamedTuple):
    """`found` matches the failed step and its breach. An edit has a function, a text in it, and the replacement.
    `first` is a seed that is known to find it."""

    name: str
    found: str
    edits: tuple[tuple[str, str, str], ...]
    first: int = 0


_DECIDE: Final = "manifest.foreign.compose.storage.contents:decide"
# Each takes out what keeps one property of a state. The gate runs all of them.
OF_PROPERTIES: Final = (
    Mutant(
        "a scaled database shares its volume",
        r"\(scale_database\): Data: two containers of db write",
        (("changes.writers:findings", "broken(change, has_one_writer)", "()"),),
        first=1,
    ),
    Mutant(
        "an app that is created again loses its login",
        r"\((create_again|bring_up|rename_directory)\): Reach: .* got into web.test",
        (("coordinator.apps.core.audiences:to_remember", "    records = state.table(HostAudience)", "    return"),),
        first=306,
    ),
    Mutant(
        "the edit of a commit is left out without a word",
        r"\(edit_files\): Truth: \S+ differs from the source that git has deployed, and is not named",
        (
            ("coordinator.apps.definitions.mounted_files:_of_copy", "if volume is None or", "if True or"),
            ("coordinator.volumes.core.reports:_paths", "reported[:REPORTED_MAX]", "()"),
        ),
        first=204,
    ),
    Mutant(
        "a renamed service leaves its domain without an answer",
        r"\(rename_service\w*\): Service: extra.test answers 503",
        (
            ("coordinator.apps.definitions.domain_targets:_successor", "len(alike) == 1", "False"),
            ("changes.backends:findings", "if not written:", "if True:"),
            ("changes.data:_has_successor", "return any(", "return False and any("),
        ),
        first=2900,
    ),
    Mutant(
        "a second way leads around a login",
        r"\((add_second_way|edit_port|edit_audience)\): Reach: (the published port leads|.* got into)",
        (("changes.bypasses:Difference.opened", "if alike in seen or", "if True or"),),
        first=440,
    ),
)
MUTANTS: Final = (
    Mutant(
        "a fresh clone erases documents",
        r"Data: volume \S+ has lost or changed \['document-",
        ((_DECIDE, "if not is_written:", "if True:"),),
        first=142,
    ),
    Mutant(
        "a rollback starts the failed revision",
        r"\(roll_back\w*\): (Service: db worked|Data: volume \S+ has lost)",
        (("coordinator.apps.core.history:rollback_target", "revision.outcome != FAILED", "True"),),
        first=24,
    ),
    Mutant(
        "a mistyped tag stops the service",
        r"\((deploy_what_cannot_start|mistype_tag_by_hand)\): Service: db",
        (
            (
                "coordinator.workloads.core.preparation:prepared",
                "-> WorkloadRecord:\n",
                "-> WorkloadRecord:\n    return after\n",
            ),
            (
                "coordinator.apps.definitions.preflight:check_starts",
                "-> list[str]:\n",
                "-> list[str]:\n    return []\n",
            ),
        ),
        first=6,
    ),
    Mutant(
        "an app that is created again gets no snapshot",
        r"Data: another image has damaged volume",
        (("coordinator.volumes.core.writers:is_new_to_data", "if not _matters(state, record):", "if True:"),),
        first=72,
    ),
    Mutant(
        "a deployment drops protection",
        r"Data: the (schedule|standby) of \S+ is gone",
        (("changes.protection:merged", "wanted.kind not in _SETTINGS", "True"),),
        first=1,
    ),
    Mutant(
        "a client replaces an app's workload",
        r"\(apply_namesake\): Service",
        (("changes.owners:findings", "yield from conflicts(change)", "return"),),
        first=106,
    ),
    Mutant(
        "files undo a restriction",
        r"Reach: .* got into web.test",
        (("changes.narrowing:undone", "if intent.is_edit or", "if True or"),),
        first=34,
    ),
    Mutant(
        "a rollback opens a way in",
        r"\(roll_back\w*\): Reach",
        (("changes.reach:_Comparison._unasked", "if change.intent.is_rollback:", "if False:"),),
        first=56,
    ),
    Mutant(
        "a device of another app gets in",
        "which is not its app's",
        (("agent.ingress.device_routes:_may_use", "if device.reaches(", "if True or device.reaches("),),
        first=66,
    ),
    Mutant(
        "an audience omits private devices",
        r"Truth: .* its audience says",
        (("exposure.audience:of_ingress", "devices=spec.private", "devices=False"),),
        first=9,
    ),
)


@contextmanager
def applied(mutant: Mutant) -> Iterator[None]:
    with ExitStack() as stack:
        for function, old, new in mutant.edits:
            stack.enter_context(texts.applied(texts.Mutant(mutant.name, function, ((old, new),))))
        yield


def hunt(mutant: Mutant, seeds: Iterable[int]) -> str:
    """The first line of the first failure that shows the bug; empty if there is none."""
    with applied(mutant):
        for seed in seeds:
            try:
                run_seed(seed, steps=STEPS)
            except SequenceFailed as failure:
                if re.search(mutant.found, line := str(failure).partition("\n")[0]):
                    return line
    return ""


def main() -> int:
    missed = 0
    for mutant in (each for each in (*OF_PROPERTIES, *MUTANTS) if "".join(sys.argv[1:]) in each.name):
        found = hunt(mutant, range(SEEDS_MAX))
        missed += not found
        print(f"{mutant.name}: {found or 'MISSED'}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
