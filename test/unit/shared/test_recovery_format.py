"""The recovery key, and the names and encryption of the files of a recovery copy."""

import dataclasses
import os

import pytest

from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.recovery_key import RecoveryKey, SealingKey
from cloudless.backups.control_plane.sealing import seal, unseal
from cloudless.errors import Corrupt, InvalidArgument

KEY = RecoveryKey(bytes(range(22)))


def sealed(data: bytes, key: SealingKey = KEY.sealing, name: str = "name") -> bytes:
    return b"".join(seal([data], key, name))


def test_a_key_survives_being_written_by_hand():
    by_hand = KEY.text.lower().replace("-", " ").replace("0", "O").replace("1", "l")
    assert RecoveryKey.parse(f" {by_hand}\n") == KEY
    assert KEY.sealing.authentication_key.hex() not in repr(KEY.sealing)
    assert repr(KEY) == "RecoveryKey()"


def test_each_typing_error_is_noticed_and_not_quoted():
    for at, right in enumerate(KEY.text):
        if right != "-":
            for typed in (KEY.text[:at] + KEY.text[at + 1 :], KEY.text[:at] + "XY"[right == "X"] + KEY.text[at + 1 :]):
                with pytest.raises(InvalidArgument) as refused:
                    RecoveryKey.parse(typed)
                assert KEY.text[12:17] not in str(refused.value)


@pytest.mark.parametrize("data", [b"", bytes(5 * 2**20), os.urandom(2**21)], ids=["empty", "zeros", "random"])
def test_a_file_is_read_back_in_bounded_pieces(data):
    file = sealed(data)
    pieces = list(unseal([file[:9], file[9:]], KEY, "name"))
    assert b"".join(pieces) == data
    assert max(map(len, pieces)) <= 2**20


def test_a_changed_cut_renamed_or_forged_file_is_refused():
    file, long = sealed(b"rows"), sealed(os.urandom(2**21))
    changed = [file[:at] + bytes([file[at] ^ 1]) + file[at + 1 :] for at in range(len(file))]
    cut = [*(file[:at] for at in range(len(file))), long[: 37 + 2**20 + 16], file + b"x"]
    public_only = SealingKey(KEY.sealing.public_key, KEY.sealing.verify_key, bytes(32))
    others = [sealed(b"rows", name="other"), sealed(b"rows", public_only), sealed(b"rows", RecoveryKey(b"x").sealing)]
    for bad in (*changed, *cut, *others):
        with pytest.raises(Corrupt):
            list(unseal([bad], KEY, "name"))


def test_a_copy_is_a_base_and_the_segments_of_its_chain_up_to_the_first_gap():
    base = parts.Part(key_id=KEY.id, chain="a" * 16, number=1, index=15, at_ms=5, is_base=True)
    logs = {n: dataclasses.replace(base, number=n, index=10 * n, at_ms=10 * n, is_base=False) for n in (1, 2, 3, 5)}
    foreign = dataclasses.replace(logs[3], chain="b" * 16, number=4)
    older = dataclasses.replace(base, chain="c" * 16, index=29)
    names = [part.name for part in (older, base, foreign, *logs.values())]
    newest, other = parts.copies([*names, "card", base.name + ".partial", "../" + base.name])
    assert (newest.parts, newest.index, newest.at_ms) == ((base, logs[2], logs[3]), 30, 30)
    assert (other.parts, other.index) == ((older,), 29)


def test_a_key_and_a_file_of_format_1_stay_readable():
    key = RecoveryKey.parse("CLRK1-000G4-0R40M-30E20-9185G-R38E1-W8124-GK2GA-PPQ0Q")
    file = bytes.fromhex(
        "434c524301e991f33800869ff5328c67c92857e002826d2e160479d8f0bbf6df607da9e415"
        "db73055752a73edb820b1639c18cb59101390ccc24d76b63b0008a4c88"
    )
    assert (key.id, b"".join(unseal([file], key, "name"))) == ("b43a80cc233545aa5a3116a0", b"rows")
