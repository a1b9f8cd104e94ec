"""`compose exec` and `compose run` read Docker's flags, and leave the program's alone."""

import pytest

from cloudless.ctl.cli.tree import root


@pytest.mark.parametrize("verb", ["exec", "run"])
@pytest.mark.parametrize("value", [False, True])
def test_interactive_takes_a_value(verb, value):
    flag = f"--interactive={str(value).lower()}"
    command = root.get_command(None, "compose").get_command(None, verb)
    given = command.make_context(verb, ["-u", "root", flag, "web", "tool", flag]).params
    assert (given["interactive"], list(given["program"])) == (value, ["tool", flag])
