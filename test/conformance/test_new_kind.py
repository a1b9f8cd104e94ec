"""Follows the check list for a new kind (docs/contributing) with `example_kind/`, in a copy of the source tree."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.api.v1 import log_pb2
from cloudless.coordinator.core import schemas

ROOT = Path(__file__).parents[2]
EXAMPLE = Path(__file__).with_name("example_kind")
TESTS = ("test/conformance/test_kinds.py",)


@pytest.mark.soak
def test_a_registered_kind_gets_storage_api_http_and_cli(tmp_path: Path) -> None:
    tree = tmp_path / "tree"
    for name in ("cloudless", "agent", "coordinator", "ctl", "proto", "test/support"):
        shutil.copytree(ROOT / name, tree / name, symlinks=True)
    for name in ("pyproject.toml", *TESTS):
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tree / name)

    # The kind's own files.
    shutil.copytree(EXAMPLE, tree, dirs_exist_ok=True)
    # Its commands and its snapshot field.
    log = tree / "proto/cloudless/api/v1/log.proto"
    tag, field = _next_number(log_pb2.RaftEntry), _next_number(log_pb2.StateSnapshot)
    _insert(log, r"package .*;\n", 'import "cloudless/api/v1/note.proto";\n')
    _insert(log, r"oneof command \{\n", f"PutNote put_note = {tag};\nDeleteNote delete_note = {tag + 1};\n")
    _insert(log, r"message StateSnapshot \{\n", f"repeated Note notes = {field};\n")
    # A new log schema, so that a rolling upgrade keeps the commands from older coordinators.
    _insert(tree / "coordinator/core/schemas.py", rf"\nSCHEMA: Final = {schemas.SCHEMA}", " + 1")
    # The registration.
    _insert(tree / "cloudless/resources/__init__.py", r"\nKINDS: .* = \(\n", '    Kind("Note", "notes", 50),\n')
    for part in ("state", "api"):
        _insert(tree / "coordinator/workloads/__init__.py", rf"{part}=\(", '"notes", ')

    protos = ("cloudless/api/v1/log.proto", "cloudless/api/v1/note.proto")
    _python(tree, "-m", "grpc_tools.protoc", "-Iproto", "--python_out=.", "--grpc_python_out=.", *protos)
    _python(tree, "-m", "cloudless.testing.generators.typed_calls", "cloudless/api/rpc.py")
    output = _python(tree, "-m", "pytest", "-v", f"--basetemp={tmp_path / 'run'}", "-k", "[note]", *TESTS)
    passed = set(re.findall(r"::test_(\w+)\[note\] PASSED", output))
    assert passed >= {"put_get_delete", "list", "watch", "access", "snapshot", "http", "cli"}


def _next_number(message: type) -> int:
    return max(message.DESCRIPTOR.fields_by_number) + 1


def _insert(path: Path, after: str, text: str) -> None:
    changed, count = re.subn(after, lambda match: match[0] + text, path.read_text())
    assert count == 1, f"{path} has {count} matches of {after!r}"
    path.write_text(changed)


def _python(tree: Path, *arguments: str) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment["PYTHONPATH"] = str(tree)
    done = subprocess.run(
        [sys.executable, *arguments], cwd=tree, env=environment, capture_output=True, text=True, timeout=110
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
