"""A node's store of recovery files: interrupted transfers, its limits, and its card."""

import hashlib
import shutil
from types import SimpleNamespace

import pytest

from cloudless.agent.recovery.store import RecoveryStore
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.backups.control_plane.parts import Part
from cloudless.backups.control_plane.recovery_key import key_id
from cloudless.errors import Corrupt, DiskFull, InvalidArgument

DATA = b"0123456789"
ROOM = {"room_bytes": 2**20}


def file(number: int = 1) -> pb.RecoveryFile:
    name = Part(key_id=key_id(b"old"), chain="1" * 16, number=number, index=1, at_ms=1, is_base=True).name
    return pb.RecoveryFile(name=name, size_bytes=len(DATA), sha256=hashlib.sha256(DATA).digest())


def put(store: RecoveryStore) -> None:
    (incoming,) = store.begin([file()], **ROOM)
    incoming.append(DATA[incoming.offset :])
    incoming.finish()


def test_a_transfer_resumes_and_is_listed_only_when_whole(tmp_path):
    store = RecoveryStore(tmp_path)
    store.begin([file(2)], **ROOM)[0].append(b"abandoned")
    store.begin([file()], **ROOM)[0].append(DATA[:4])
    assert (store.sizes(), store.begin([file()], **ROOM)[0].offset) == ({}, 4)
    put(store)
    assert {path.name: path.read_bytes() for path in store.directory.iterdir()} == {file().name: DATA}
    assert store.begin([file()], **ROOM) == []


def test_a_partial_file_that_a_power_cut_damaged_is_fetched_again(tmp_path):
    store = RecoveryStore(tmp_path)
    store.begin([file()], **ROOM)[0].append(bytes(4))
    with pytest.raises(Corrupt):
        put(store)
    assert store.sizes() == {}
    put(store)
    assert store.path(file().name).read_bytes() == DATA


def test_the_owners_limit_and_a_full_disk_refuse_a_file_and_keep_the_copy(tmp_path, monkeypatch):
    store = RecoveryStore(tmp_path)
    put(store)
    with pytest.raises(DiskFull, match="the owner lends"):
        store.begin([file(2)], room_bytes=4096 + len(DATA) - 1)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=10**8, total=10**11))
    with pytest.raises(DiskFull, match="nearly full"):
        store.begin([file(2)], **ROOM)
    assert store.sizes() == {file().name: len(DATA)}


@pytest.mark.parametrize("name", ["../identity/key.pem", "card", "", f"/{file().name}", f"{file().name}\n"])
def test_only_the_names_of_parts_are_written_or_deleted(tmp_path, name):
    with pytest.raises(InvalidArgument):
        RecoveryStore(tmp_path).delete([name])
    with pytest.raises(InvalidArgument):
        RecoveryStore(tmp_path).begin([pb.RecoveryFile(name=name)], **ROOM)


def test_the_card_keeps_a_former_key_while_it_opens_a_file(tmp_path):
    store = RecoveryStore(tmp_path)
    store.put_card(pb.RecoveryCard(verify_keys=[b"old"]))
    put(store)
    store.put_card(pb.RecoveryCard(verify_keys=[b"new"]))
    assert store.card().verify_keys == [b"new", b"old"]
    store.delete([file().name])
    store.put_card(pb.RecoveryCard(verify_keys=[b"new"]))
    assert store.card().verify_keys == [b"new"]
