"""The choice of a recovery copy among sources that may be stale, damaged or lying, and the order of histories."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.api.v1.recovery_copy_pb2 import RecoveryEntry
from cloudless.backups.control_plane import histories, recovered
from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.backups.control_plane.retrieval import Retrieval
from cloudless.errors import NotFound
from cloudless.testing.recovery_copies import ChainWriter, MemorySource, card_of

KEY = RecoveryKey.generate()
CARD = card_of(KEY, ["a", "b", "c"])
NOW_MS = 1_800_000_000_000


def node(name: str, index: int, *, key: RecoveryKey = KEY, at_ms: int = 0, sealed=CARD, **more) -> MemorySource:
    """Has a base of entry 10, and a segment for each later entry, a second apart."""
    writer = ChainWriter(key)
    files = writer.base(b"base", index=10, at_ms=at_ms + 10_000)
    for each in range(11, index + 1):
        files |= writer.segment([RecoveryEntry(index=each)], at_ms=at_ms + each * 1000, card=sealed)
    return MemorySource(name, files, **{"card": CARD} | more)


def retrieval(first: MemorySource, *others: MemorySource, scratch: Path | None = None) -> Retrieval:
    return Retrieval(KEY, [first], lambda asked: [each for each in others if each.address in asked], scratch)


def test_one_stale_node_leads_to_the_newest_copy(tmp_path):
    finding = retrieval(node("a", 12, at_ms=10**6), node("b", 15), node("c", 14), scratch=tmp_path)
    copy = finding.newest()
    assert (copy.source.label, copy.index, copy.at_ms, finding.doubts(copy)) == ("b", 15, 15_000, [])
    assert list(tmp_path.iterdir()) == [copy.directory]
    segments = recovered.segments(copy.directory / recovered.SEGMENTS_FILE)
    assert [entry.index for segment in segments for entry in segment.entries] == [11, 12, 13, 14, 15]


def test_a_node_cannot_hide_the_other_holders():
    assert retrieval(node("a", 12, card=card_of(KEY, ["a"])), node("c", 14)).newest().index == 14


def test_a_copy_counts_only_as_far_as_it_is_intact():
    damaged = node("a", 20)
    damaged.damage(list(damaged.files)[4])
    finding = retrieval(damaged, node("b", 12))
    assert (finding.newest().index, finding.newest().at_ms) == (13, 13_000)
    assert "is damaged" in finding.failures[0]
    assert retrieval(damaged, node("b", 14)).newest().source.label == "b"


def test_a_renamed_file_does_not_pass_for_a_newer_one():
    forger = node("a", 11)
    forger.files = {name.replace("-11-11000", "-11-99000"): data for name, data in forger.files.items()}
    assert retrieval(forger).newest().at_ms == 10_000


def test_a_gap_in_the_log_ends_the_copy():
    writer = ChainWriter(KEY)
    files = writer.base(b"", index=10, at_ms=1) | writer.segment([RecoveryEntry(index=12)], at_ms=2)
    assert retrieval(MemorySource("a", files)).newest().index == 10


def test_the_copy_of_another_key_is_not_found():
    with pytest.raises(NotFound, match="a has none"):
        retrieval(node("a", 12, key=RecoveryKey.generate())).newest()


@pytest.mark.parametrize(
    ("sources", "doubt"),
    [
        ([node("a", 12)], "did not answer, and may have a newer one: b, c"),
        ([node("a", 10, card=card_of(KEY, ["a"]))], "lacks its log"),
        ([node("a", 12), node("b", 12, coordinator="old:8443")], "b is still connected to a coordinator at old:8443"),
        ([node("a", 12), node("b", 12, card=card_of(RecoveryKey.generate(), []))], "b knows a later recovery key"),
    ],
)
def test_doubts(sources, doubt):
    finding = retrieval(*sources)
    (found,) = finding.doubts(finding.newest()) + finding.connected()
    assert doubt in found.text


def test_a_node_that_was_lost_with_its_coordinator_is_not_missed():
    """Node c is behind NAT."""
    card = card_of(KEY, ["a", "b", "c"])
    card.leader_node = "b"
    finding = retrieval(node("a", 12, sealed=card))
    assert (finding.doubts(copy := finding.newest()), finding.silent_holders(copy)) == ([], ["b", "c"])
    for finding in (retrieval(node("b", 12, sealed=card)), retrieval(node("a", 12, card=card))):
        assert "most nodes" in finding.doubts(finding.newest())[0].text


def test_the_log_continues_above_what_any_node_has_seen_but_no_claim_exhausts_the_indexes():
    finding = retrieval(node("a", 12), node("b", 12, revision=7 * 10**13), node("c", 12, revision=2**62))
    assert finding.highest_index(finding.newest()) == 7 * 10**13


@given(seen=st.integers(1, histories.INDEX_MAX), now_ms=st.integers(0, 2**50))
def test_a_recovery_supersedes_what_it_has_seen_whatever_the_clock_says(seen, now_ms):
    first = histories.first_index(seen=seen, now_ms=now_ms)
    assert histories.superseded(seen, by=first)
    assert not histories.superseded(first, by=seen)
    assert seen // histories.REVISION_GAP < first // histories.REVISION_GAP
    assert first < 2**53


@given(now_ms=st.integers(NOW_MS, 2 * NOW_MS), later_s=st.integers(20, 10**8))
def test_a_recovery_supersedes_an_earlier_one_that_it_has_not_seen(now_ms, later_s):
    earlier = histories.first_index(seen=5, now_ms=now_ms) + 10_000 * later_s
    assert histories.superseded(earlier, by=histories.first_index(seen=5, now_ms=now_ms + later_s * 1000))


def test_an_ordinary_restore_and_an_empty_log_are_never_fenced():
    assert not histories.superseded(5, by=5 + 3 * histories.REVISION_GAP)
    assert not histories.superseded(0, by=histories.first_index(seen=5, now_ms=NOW_MS))
