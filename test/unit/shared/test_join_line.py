"""The short join line, as mail and chat programs wrap it."""

import subprocess
import textwrap

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.identity.join_line import LINUX, lines_for

# Stands for wget or curl. It notes whether it was told to read a URL from its input, and whether it got a pin.
FETCHER = """#!/bin/sh
case "$*" in *i-*|*K-*) case "$*" in *--pinnedpubkey*) echo pinned ;; *) echo unpinned ;; esac >>"$LOG" ;; esac
exit 1
"""


@pytest.mark.parametrize("addresses", [["192.0.2.1:8443"], ["192.0.2.1:8443", "[2001:db8::1]:8443"]])
def test_no_line_break_makes_it_fetch_without_the_pin(tmp_path, addresses):
    for name in ("wget", "curl"):
        (tmp_path / name).write_text(FETCHER)
        (tmp_path / name).chmod(0o755)
    made = control_pb2.CreateTokenResponse(
        jwt="a.b.c",
        download=control_pb2.JoinDownload(addresses=addresses, path="/join/a/b/c/", sha256="0" * 64),
        invitation=control_pb2.JoinInvitation(addresses=addresses, path="/j/" + "x" * 30, key_sha256="0" * 64),
    )
    line = lines_for(made)[LINUX]
    broken = [f"{line[:at]}\n{line[at:]}" for at in range(len(line))]
    broken += [textwrap.fill(line, width, break_long_words=False) for width in range(20, 160, 4)]
    broken += ["\n".join(line[at : at + width] for at in range(0, len(line), width)) for width in range(20, 160, 4)]
    environment = {"PATH": str(tmp_path), "LOG": str(tmp_path / "log")}
    for text in broken:
        subprocess.run(["/bin/sh"], input=text.encode(), env=environment, cwd=tmp_path, capture_output=True)
    assert set((tmp_path / "log").read_text().split()) == {"pinned"}
