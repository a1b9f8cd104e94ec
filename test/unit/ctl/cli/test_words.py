"""Bare flags and the omitted `--` of `exec`."""

from __future__ import annotations

import pytest

from cloudless.ctl.cli.words import with_implied_values, with_separator

VALUED = {"-f", "--filename", "-c", "--dry-run"}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("-f x --dry-run", "-f x --dry-run=client"),
        ("--dry-run -f x", "--dry-run=client -f x"),
        ("--dry-run --dry-run", "--dry-run=client --dry-run=client"),
        ("--dry-run --", "--dry-run=client --"),
        ("-fx --dry-run", "-fx --dry-run=client"),
        ("--dry-run server", "--dry-run server"),
        ("--dry-run=server", "--dry-run=server"),
        ("--dry-run -", "--dry-run -"),
        ("-f --dry-run", "-f --dry-run"),
        ("-Rf --dry-run", "-Rf --dry-run"),
        ("-- --dry-run", "-- --dry-run"),
    ],
)
def test_only_a_bare_flag_gets_its_implied_value(line: str, expected: str) -> None:
    assert with_implied_values(line.split(), {"--dry-run": "client"}, valued=VALUED) == expected.split()


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("web ls -l", "web -- ls -l"),
        ("-itc main web ls -c", "-itc main web -- ls -c"),
        ("web -cmain ls", "web -cmain -- ls"),
        ("web ls -- -l", "web ls -- -l"),
        ("web -it", "web -it"),
    ],
)
def test_the_separator_goes_before_the_program(line: str, expected: str) -> None:
    assert with_separator(line.split(), valued=VALUED) == expected.split()
