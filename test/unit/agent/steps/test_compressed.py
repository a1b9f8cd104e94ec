"""The path of a node's copy is found in a compressed result."""

import bz2
import gzip
import io
import lzma
import os
import re
import tempfile
import zipfile
import zlib

import pytest
from compression import zstd

from cloudless.agent.steps.batches.views import compressed

VIEW = re.compile(rb"/tmp/view[0-9]+")


def zipped(data):
    with zipfile.ZipFile(file := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("first", "other")
        archive.writestr("second", data)
    return file.getvalue()


def pdf(data):
    return b"%PDF-1.7\nstream\nplain\nendstream\nstream\r\n" + zlib.compress(data) + b"\nendstream"


def contains(data):
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(data)
        return compressed.contains(file.fileno(), VIEW)


@pytest.mark.parametrize(
    "pack", [gzip.compress, bz2.compress, lzma.compress, zstd.compress, zlib.compress, zipped, pdf]
)
def test_a_path_is_found_also_between_two_pieces_and_damage_is_no_error(pack):
    before = bytes(2**20 - 4)
    assert contains(pack(before + b"/tmp/view1/home"))
    assert not contains(clean := pack(b"/tmp/other" * 100))
    assert not contains(clean[:20] + os.urandom(50) + clean[-22:])
