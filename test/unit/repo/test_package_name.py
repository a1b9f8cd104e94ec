"""On PyPI, `cloudless` is an unrelated project. No text may make an installer look for that name there."""

import json
import re
import shlex
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest

from cloudless.host import extras

ROOT = Path(__file__).parents[3]
# The name as a requirement, unless `@ URL` follows: with extras or a version, in a list, or given to an installer.
BARE = re.compile(
    r"(?<![\w./-])cloudless(\[[^]]*\](?! @ )|[=>~]=\d)"
    r"|\b(pip3?|pipx|uv|uvx|poetry)\b[^`\n#;&|]*? (install|add|inject|run|--with|--from)\b[^`\n#;&|]*?"
    r"""(?<= )(?<!-package )['"]?cloudless['"]?(?![\w./\[-]| @ )"""
    r"""|dependencies = \[[^]]*"cloudless"|pypi\.org/project/cloudless"""
)


@pytest.mark.parametrize(
    "text", ["pip install cloudless", "uv tool install -q 'cloudless'", "install cloudless[agent]", "cloudless>=0.3"]
)
def test_the_pattern_finds_a_bare_name(text):
    assert BARE.search(text)


def test_no_page_or_hint_has_a_bare_name():
    # pyproject.toml says why its extras may name the package.
    search = ["git", "grep", "-nIE", r"cloudless([^.a-z_/]|$)", "--", ".", ":!pyproject.toml", ":!test"]
    lines = subprocess.run(search, cwd=ROOT, capture_output=True, text=True, check=True).stdout.splitlines()
    listed = re.compile(r"[^:]*requirements[^:]*:\d+:cloudless\b(?! @ )")
    assert [line for line in lines if BARE.search(line) or listed.match(line)] == []


@pytest.mark.parametrize(
    ("marker", "program"),
    [("pipx_metadata.json", "pipx install"), ("uv-receipt.toml", "uv tool install"), ("pyvenv.cfg", "-m pip install")],
)
@pytest.mark.parametrize(
    ("origin", "url"),
    [
        ({"url": "file:///a%20b/c.whl"}, "file:///a%20b/c.whl"),
        ({"url": "file:///c", "vcs_info": {"vcs": "git", "commit_id": "1f"}}, "git+file:///c@1f"),
        ({}, "URL-OF-THE-WHEEL"),
    ],
)
def test_a_hint_repeats_the_installation_with_its_source(tmp_path, monkeypatch, marker, program, origin, url):
    (tmp_path / marker).touch()
    (tmp_path / "cloudless/release").mkdir(parents=True)
    (tmp_path / "direct_url.json").write_text(json.dumps(origin))
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setattr(extras, "__file__", f"{tmp_path}/cloudless/host/extras.py")
    monkeypatch.setattr(metadata, "distribution", lambda _: metadata.PathDistribution(tmp_path))
    command = extras.install_command("agent")
    assert (program in command, shlex.split(command)[-1]) == (True, f"cloudless[agent] @ {url}")
