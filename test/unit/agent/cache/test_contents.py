"""The cache of batches' files stays within what is lent, and keeps namespaces apart."""

import pytest

from cloudless.agent.cache.contents import UNUSED_S_MAX, Allowance, ContentCache

KIB = 2**10


class Disk:
    def __init__(self, root):
        self.root, self.allowance, self.free_bytes, self.now_s = root, Allowance(300 * KIB), 10_000 * KIB, 10**9
        self.cache = self.opened()

    def opened(self, fabric="f"):
        return ContentCache(
            self.root,
            fabric=fabric,
            allowance=lambda: self.allowance,
            spare_bytes=lambda: self.free_bytes - self.used_bytes(),
            now_s=lambda: self.now_s,
        )

    def used_bytes(self):
        return sum(each.stat().st_size for each in self.root.glob("*/*"))

    def put(self, letter, *, namespace="a", is_shared=False, size=100 * KIB, is_whole=True):
        self.now_s += 1
        if download := self.cache.begin(namespace, letter * 32, size, is_shared=is_shared):
            download.write(bytes(size))
            download.end(is_whole=is_whole)

    def letters(self):
        return "".join(sorted(each.name[0] for each in self.root.glob("*/*")))

    def has(self, letter, namespace="a", cache=None):
        self.now_s += 1
        if file := (cache or self.cache).open(namespace, letter * 32):
            file.close()
        return file is not None


@pytest.fixture
def disk(tmp_path):
    return Disk(tmp_path / "cache")


def test_another_namespace_or_fabric_finds_nothing(disk):
    disk.put("1")
    assert (disk.has("1"), disk.has("1", "b"), disk.has("1", cache=disk.opened("other"))) == (True, False, False)
    assert disk.root.stat().st_mode & 0o077 == 0


def test_the_file_that_was_used_longest_ago_makes_room_also_after_a_restart(disk):
    for each in "123":
        disk.put(each)
    disk.has("1")
    disk.cache = disk.opened()
    disk.put("4")
    assert disk.letters() == "134"


def test_a_flood_of_inputs_displaces_no_model(disk):
    disk.put("a", is_shared=True, size=200 * KIB)
    for each in "12345":
        disk.put(each)
    disk.put("6", size=200 * KIB)
    assert disk.letters() == "5a"
    disk.put("b", is_shared=True, size=300 * KIB)
    assert disk.letters() == "b"


def test_a_file_that_is_too_large_damaged_or_interrupted_is_not_kept(disk):
    disk.put("1")
    disk.put("2", size=301 * KIB)
    disk.put("3", is_whole=False)
    interrupted = disk.cache.begin("a", "4" * 32, KIB, is_shared=False)
    disk.opened().trim()
    assert disk.letters() == "1"
    interrupted.end(is_whole=False)


def test_downloads_at_once_stay_within_the_allowance(disk):
    downloads = [disk.cache.begin("a", each * 32, 100 * KIB, is_shared=False) for each in "1234"]
    assert downloads.pop() is None
    for each in downloads:
        each.end(is_whole=False)


def test_space_goes_back_when_the_disk_or_the_owner_wants_it(disk):
    for each in "123":
        disk.put(each, namespace="b" if each == "2" else "a")
    assert disk.cache.trim() == 0
    disk.allowance = Allowance(300 * KIB, ["a"])
    assert (disk.cache.trim(), disk.letters()) == (1, "13")
    disk.free_bytes = 150 * KIB
    assert (disk.cache.trim(), disk.letters()) == (1, "3")
    disk.allowance = Allowance(0)
    assert (disk.cache.trim(), disk.letters()) == (1, "")


def test_a_file_that_nobody_uses_expires(disk):
    disk.put("1", is_shared=True)
    disk.put("2")
    disk.now_s += UNUSED_S_MAX
    disk.has("2")
    assert (disk.cache.trim(), disk.letters()) == (1, "2")
