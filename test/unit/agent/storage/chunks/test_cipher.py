"""The chunk format, and shards."""

import itertools
import json
import random
from pathlib import Path

import pytest

from cloudless.agent.storage.chunks import erasure
from cloudless.backups.repository.cipher import CHUNK_BYTES, STORED_BYTES_MAX, ChunkCipher, name_of
from cloudless.errors import Corrupt

GOLDEN = json.loads((Path(__file__).parents[4] / "golden" / "chunks" / "format-1.json").read_text())
CIPHER = ChunkCipher(bytes.fromhex(GOLDEN["data_key"]))
NOISE = random.Random(1).randbytes(CHUNK_BYTES)


@pytest.mark.parametrize("case", GOLDEN["chunks"], ids=lambda case: case["encoding"])
def test_chunks_and_shards_of_format_1_are_read(case):
    chunk, data = bytes.fromhex(case["chunk"]), case["text"].encode()
    assert name_of(chunk).hex() == case["name"]
    assert CIPHER.decrypt(chunk, len(data)) == data
    old, new = [bytes.fromhex(shard) for shard in case["shards"]], erasure.encode(chunk)
    assert erasure.decode(name_of(chunk), [old[1], new[2], old[4], new[5]]) == chunk


@pytest.mark.parametrize(
    "data", [b"x", NOISE, bytes(CHUNK_BYTES), NOISE[:500_000] + bytes(50_000) + NOISE[:490_000]], ids=len
)
def test_data_round_trips_within_the_size_limit(data):
    chunk = CIPHER.encrypt(data)
    assert CIPHER.decrypt(chunk, len(data)) == data
    assert len(chunk) <= STORED_BYTES_MAX


def test_text_is_compressed_and_hidden():
    text = b"a line of a log that repeats\n" * 10_000
    assert len(CIPHER.encrypt(text)) < len(text) / 50
    assert NOISE[1000:1016] not in CIPHER.encrypt(NOISE)


def test_equal_data_is_shared_within_one_bucket_only():
    assert CIPHER.encrypt(NOISE) == CIPHER.encrypt(NOISE)
    other = ChunkCipher(bytes(32))
    assert other.encrypt(NOISE)[1:33] != CIPHER.encrypt(NOISE)[1:33]
    with pytest.raises(Corrupt):
        other.decrypt(CIPHER.encrypt(NOISE), len(NOISE))


def test_every_changed_byte_every_cut_and_a_wrong_size_are_refused():
    data = b"abc" * 30
    chunk = CIPHER.encrypt(data)
    for at in range(len(chunk)):
        for damaged in (chunk[:at] + bytes([chunk[at] ^ 1]) + chunk[at + 1 :], chunk[:at]):
            with pytest.raises(Corrupt):
                CIPHER.decrypt(damaged, len(data))
    for size in (len(data) - 1, len(data) + 1):
        with pytest.raises(Corrupt):
            CIPHER.decrypt(chunk, size)


def test_any_four_shards_restore_a_chunk_and_three_do_not():
    chunk = CIPHER.encrypt(NOISE[:100_001])
    shards = erasure.encode(chunk)
    assert sum(map(len, shards)) < 1.51 * len(chunk)
    for four in itertools.combinations(shards, 4):
        assert erasure.decode(name_of(chunk), four) == chunk
    with pytest.raises(Corrupt):
        erasure.decode(name_of(chunk), shards[:3])
    with pytest.raises(Corrupt):
        erasure.decode(name_of(chunk), [shards[0][:200] + b"?" + shards[0][201:], *shards[1:4]])
