"""Environment variables that refer to other values, and when such a reference makes a variable secret."""

from __future__ import annotations

import subprocess
import sys

import pytest

from cloudless.agent.runtime.variables import VARIABLE_BYTES_MAX, apart, values
from cloudless.core.spec import EnvVar, SecretKeyReference, ValueSource
from cloudless.errors import InvalidArgument

PASSWORD = EnvVar("PASSWORD", value_from=ValueSource(SecretKeyReference("db", "password")))


def test_variable_that_refers_to_a_secret_is_secret() -> None:
    variables = (EnvVar("PORT", "80"), PASSWORD, EnvVar("URL", "db://$(PASSWORD)@$(NODE)"), EnvVar("HOST", "$(NODE)"))
    shown, hidden = apart(variables, {"PASSWORD": "p$(PORT)"}, {"NODE": "n1"})
    assert [each.name for each in shown] == ["PORT", "HOST"]
    assert hidden == {"PASSWORD": "p$(PORT)", "URL": "db://p$(PORT)@n1"}
    assert values(shown, {"NODE": "n1"}) == {"PORT": "80", "HOST": "n1"}


def test_without_secrets_all_variables_are_public() -> None:
    assert apart((EnvVar("A", "$(B)"),), {}, {}) == ((EnvVar("A", "$(B)"),), {})


@pytest.mark.parametrize(
    ("value", "fault"), [("canary\0tail", "zero byte"), ("canary\udcfftail", "not valid UTF-8")], ids=["zero", "utf-8"]
)
def test_a_secret_that_cannot_be_passed_on_is_refused_by_name(value: str, fault: str) -> None:
    with pytest.raises(InvalidArgument, match=f"variable PASSWORD .*{fault}") as refused:
        apart((PASSWORD,), {"PASSWORD": value}, {})
    assert "canary" not in str(refused.value)


def test_the_limit_of_one_variable_is_the_kernels() -> None:
    room = VARIABLE_BYTES_MAX - len("A=\0")
    known = {"B": "\u00e9" * 1000}
    fits = "$(B)" + "x" * (room - 2000)
    largest = values([EnvVar("A", fits)], known)
    subprocess.run(["/bin/true"], env=largest, check=True)
    with pytest.raises(OSError, match="too long"):
        subprocess.run(["/bin/true"], env={"A": largest["A"] + "x"}, check=True)
    with pytest.raises(InvalidArgument, match="variable A exceeds the limit of 128 KiB"):
        values([EnvVar("A", fits + "x")], known)


@pytest.mark.parametrize(
    ("call", "limit"),
    [
        ("apart([EnvVar('A', '$(S)' * 2000)], large, {})", "128 KiB"),
        ("apart([EnvVar(f'A{n}', '$(S)$(S)') for n in range(1000)], large, {})", "1 MiB"),
        ("values([EnvVar('A', '$(S)' * 2000)], large)", "128 KiB"),
        ("values([EnvVar(f'A{n}', '$(S)$(S)') for n in range(1000)], large)", "1 MiB"),
    ],
)
def test_expansion_is_refused_within_100_mib_and_2_s_of_cpu(call: str, limit: str) -> None:
    """Each of these expands to 120 MB."""
    program = f"""
import resource
resource.setrlimit(resource.RLIMIT_DATA, (100 * 2**20,) * 2)
resource.setrlimit(resource.RLIMIT_CPU, (2, 2))
from cloudless.agent.runtime.variables import EnvVar, apart, values
large = {{"S": "x" * 60_000}}
{call}
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=60)
    last = done.stderr.strip().splitlines()[-1]
    assert "InvalidArgument" in last
    assert f"exceeds the limit of {limit}" in last
