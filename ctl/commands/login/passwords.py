"""Reads passwords and codes from the terminal, or one for each line of standard input. No flag takes one."""

import sys

from cloudless.ctl.arguments import usage
from cloudless.resources.access.invitations import PASSWORD_LENGTH_MAX, PASSWORD_LENGTH_MIN, check_password


def read(prompt: str, *, what: str = "password") -> str:
    """Reads a secret without echo or from standard input, and raises a usage error if it is empty."""
    import getpass

    try:
        text = getpass.getpass(prompt) if sys.stdin.isatty() else sys.stdin.readline(4 * PASSWORD_LENGTH_MAX)
    except EOFError:
        text = ""
    if not (text := text.rstrip("\r\n")):
        raise usage(f"no {what} was given", "type it, or pass it on standard input")
    return text


def choose() -> str:
    """Prompts for a new password, checks it, and on a terminal asks for it twice."""
    password = read(f"Choose a password of at least {PASSWORD_LENGTH_MIN} characters: ")
    check_password(password)
    if sys.stdin.isatty() and read("Repeat it: ") != password:
        raise usage("the passwords differ", "run the command again")
    return password
