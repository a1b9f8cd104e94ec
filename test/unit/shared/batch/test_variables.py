"""What a lent node may lack: the variables that code reads, and the modules that Python looks for."""

import os
import subprocess
import sys

import pytest

from cloudless.agent.steps.batches import venv
from cloudless.batch.core import facts
from cloudless.batch.files import reads
from cloudless.batch.files.contents import Content
from cloudless.batch.software import variables

NAMES = ["APP_RATE", "OTHER"]


@pytest.mark.parametrize(
    ("code", "read"),
    [
        (b"echo $((APP_RATE * 2))", ["APP_RATE"]),
        (b"printenv APP_RATE", ["APP_RATE"]),
        (b"process.env.APP_RATE; process.env['X']; Sys.getenv('Y')", ["APP_RATE"]),
        (b"\x7fELF\0APP_RATE\0an OTHER\0", ["APP_RATE"]),
        (b"v=$1; echo ${!v}", NAMES),
        (b'eval "echo \\$$1"', NAMES),
        (b"x=$(env | grep -c .)", NAMES),
        (b"const { [name]: value } = process.env;", NAMES),
        (b"Sys.getenv(name)", NAMES),
        (b"print $ENV{$name}", NAMES),
        (b"#!/usr/bin/env bash\nset -e\nfor i in ${!list[@]}; do env A=1 sort | run(env); done # OTHER", []),
    ],
)
def test_the_variables_that_a_file_may_read(code, read):
    assert reads.in_file(Content.of(code), NAMES) == read


def test_a_name_is_found_across_two_parts_of_a_program():
    assert reads.among_strings([b"\0APP_", b"RATE\0"], NAMES) == ["APP_RATE"]


def test_a_command_reads_what_its_programs_do():
    assert variables.in_command(["python3", "-V"], [], ["PYTHONWARNINGS", "PYTHONPATH", *NAMES]) == ["PYTHONWARNINGS"]
    assert variables.in_command(["env"], [], NAMES) == NAMES
    assert variables.in_command(["env", "A=1", "sort"], [], NAMES) == []


@pytest.mark.parametrize(
    ("code", "asked"),
    [
        ("os.getenv('RA' + 'TE'); os.environ['SET']", {"RATE"}),
        ("b'RATE' in os.environb", {"RATE"}),
        ("[name.lower() for name, _ in os.environ.items()]", {"*"}),
        (
            "import subprocess, urllib.request as u; u.getproxies(); subprocess.run('true', env=os.environ.copy())",
            "",
        ),
        ("import importlib.util; importlib.util.find_spec('fast')", {"fast"}),
        ("from importlib import metadata; metadata.entry_points(); list(metadata.distributions(name='A-b'))", {"a_b"}),
    ],
)
def test_python_asks_its_view_for_what_it_misses(code, asked):
    spy = "import os, sys; sys.addaudithook(lambda event, given: event == 'open' and print(given[0]))"
    command = [sys.executable, "-I", "-c", "\n".join([spy, venv.WATCH, code])]
    opened = subprocess.run(command, env={"SET": "1"}, capture_output=True, text=True, check=True).stdout
    hidden = {os.path.basename(path) for path in opened.split() if path.startswith(facts.ADDED)}
    assert {name for name in ("RATE", "SET", "*", "fast", "a_b") if facts.hidden(name) in hidden} == set(asked)
