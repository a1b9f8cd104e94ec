"""The model test's part for routes, logins, devices and removals, with the real proxy."""

from collections import Counter

import pytest

from cloudless.testing.changes.exposure.operations import OPERATIONS
from cloudless.testing.changes.exposure.sequence import run_seed
from cloudless.testing.changes.mutants import Mutant, applied
from cloudless.testing.changes.sequence import SequenceFailed

MUTANTS = (
    Mutant(
        "files undo an edit",
        "(deploy): Reach",
        (("changes.narrowing:undone", "if intent.is_edit or", "if True or"),),
    ),
    Mutant(
        "a rollback opens a route",
        "(roll_back): Reach",
        (("changes.reach:_Comparison._unasked", "if change.intent.is_rollback:", "if False:"),),
    ),
    Mutant(
        "a device of another app gets in",
        "which is not its app's",
        (("agent.ingress.device_routes:_may_use", "if device.reaches(", "if True or device.reaches("),),
    ),
    Mutant(
        "an audience omits private devices",
        "Truth",
        (("exposure.audience:of_ingress", "devices=spec.private", "devices=False"),),
    ),
)


async def test_nobody_gets_in_unasked():
    counts = await run_seed(1)
    assert {"only the guest", "only the colleague", "roll_back", "remove_person"} <= counts.keys()


@pytest.mark.soak
@pytest.mark.timeout(1200)
async def test_nobody_gets_in_unasked_in_many_sequences():
    counts = Counter()
    for seed in range(40):
        counts += await run_seed(seed)
    others = (
        "refused deployment",
        "rollback --keep-closed",
        "rollback --allow-wider",
        "only the phone",
        "only the viewer",
    )
    assert [each for each in (*OPERATIONS, *others) if not counts[each]] == []


@pytest.mark.soak
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
async def test_a_random_sequence_finds_a_missing_guard(mutant):
    with applied(mutant):
        for seed in range(40):
            try:
                await run_seed(seed)
            except SequenceFailed as failure:
                if mutant.found in str(failure).partition("\n")[0]:
                    return
    pytest.fail("no sequence has found it")
