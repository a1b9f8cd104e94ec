"""Expands references such as `$(CLOUDLESS_PROXY)` in environment values, and enforces the limits of an environment.

A program receives the exact bytes of each value, or is not started. Errors name the variable and never quote a value.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from cloudless.core.spec import Container, EnvVar, Substitution
from cloudless.errors import InvalidArgument

HTTP_PROXY: Final = "CLOUDLESS_PROXY"
SOCKS_PROXY: Final = "CLOUDLESS_SOCKS_PROXY"
# For replicas that reach services directly, or not at all, so that one manifest works on all runtimes.
NO_PROXY: Final[Mapping[str, str]] = {HTTP_PROXY: "", SOCKS_PROXY: ""}
_REFERENCE: Final = re.compile(r"\$\(([A-Za-z_][A-Za-z0-9_]*)\)")
_KUBERNETES: Final = re.compile(r"\$\$|\$\(([^)]*)\)")

VARIABLE_BYTES_MAX: Final = 128 * 2**10  # includes `NAME=value` and its terminator: MAX_ARG_STRLEN in execve(2)
ENVIRONMENT_BYTES_MAX: Final = 2**20  # half of execve(2)'s limit with the usual stack size, arguments included
BAD_ENVIRONMENT: Final = "BadEnvironment"
ENVIRONMENT_TOO_LARGE: Final = "EnvironmentTooLarge"
REFUSALS: Final = frozenset({BAD_ENVIRONMENT, ENVIRONMENT_TOO_LARGE})
_USE_A_FILE: Final = "mount large or binary secrets as a volume"


def apart(
    variables: Iterable[EnvVar], secrets: Mapping[str, str], known: Mapping[str, str]
) -> tuple[tuple[EnvVar, ...], dict[str, str]]:
    """Splits the variables into public ones, and secret ones with their values. A variable that refers to a secret is
    secret too. `secrets` are decoded with `surrogateescape`; `known` is as for `values`. Raises as `check_secrets` and
    `values` do."""
    check_secrets({name: _encoded(value) for name, value in secrets.items()})
    others = [variable for variable in variables if variable.name not in secrets]
    expanded = _expand(others, {**NO_PROXY, **known, **secrets}, beside=secrets)
    shown, hidden = [], dict(secrets)
    for variable in others:
        if any(match[1] in secrets for match in _REFERENCE.finditer(variable.value)):
            hidden[variable.name] = expanded[variable.name]
        else:
            shown.append(variable)
    return tuple(shown), hidden


def values(variables: Iterable[EnvVar], known: Mapping[str, str]) -> dict[str, str]:
    """Returns the expanded values, by name. References to names not in `known` are unchanged. Raises InvalidArgument
    (EnvironmentTooLarge) before it builds a value that exceeds a limit."""
    return _expand(variables, known, beside={})


def values_of(container: Container, known: Mapping[str, str]) -> dict[str, str]:
    """Works like `values`, but skips expansion if the container's values are final, as after `environment.resolve`."""
    return values(container.env, {} if container.substitution is Substitution.NONE else known)


def expand(text: str, known: Mapping[str, str], *, what: str) -> tuple[str, set[str]]:
    """Returns the text as Kubernetes expands it, and the names that it refers to. `$$` is `$`, a reference to an
    unknown name stays, and values are not expanded again. Raises InvalidArgument (EnvironmentTooLarge), which names
    `what`."""
    end = text.rfind(")") + 1  # no reference begins after this; searching there would take quadratic time
    pieces, names, at = [], set(), 0
    for match in _KUBERNETES.finditer(text, 0, end):
        pieces += [text[at : match.start()], "$" if match[1] is None else known.get(match[1], match[0])]
        if match[1] is not None:
            names.add(match[1])
        at = match.end()
    pieces += [text[at:end], text[end:].replace("$$", "$")]
    if sum(map(len, pieces)) >= VARIABLE_BYTES_MAX:
        what = f"{what} exceeds the limit of {VARIABLE_BYTES_MAX >> 10} KiB; use fewer $(NAME) references"
        raise InvalidArgument(what, reason=ENVIRONMENT_TOO_LARGE)
    return "".join(pieces), names


def probe_command(container: Container, command: Sequence[str]) -> Sequence[str]:
    """Expands an exec probe's command as Kubernetes does, from the values as written; a variable with a source counts
    as empty. Raises as `expand` does."""
    if container.substitution is not Substitution.KUBERNETES:
        return command
    written = {variable.name: variable.value for variable in container.env}
    return expand_arguments(command, written, what="the probe's command")[0]


def expand_arguments(words: Sequence[str], known: Mapping[str, str], *, what: str) -> tuple[list[str], list[set[str]]]:
    """Applies `expand` to each word, within one limit for all words."""
    expanded, names, total = [], [], 0
    for word in words:
        text, used = expand(word, known, what=f"a word of {what}")
        expanded.append(text)
        names.append(used)
        if (total := total + len(text)) > ENVIRONMENT_BYTES_MAX:
            what = f"{what} exceeds the limit of {ENVIRONMENT_BYTES_MAX >> 20} MiB; use fewer $(NAME) references"
            raise InvalidArgument(what, reason=ENVIRONMENT_TOO_LARGE)
    return expanded, names


def counted(name: str, value: str, *, total_bytes: int) -> int:
    """Returns the `total_bytes` of an environment with this variable added. Raises InvalidArgument
    (EnvironmentTooLarge)."""
    return _counted(name, len(_encoded(value)), total_bytes=total_bytes)


def check_secrets(secrets: Mapping[str, bytes]) -> None:
    """Raises InvalidArgument (BadEnvironment, EnvironmentTooLarge) unless each value can be the variable of its name.

    An environment entry ends at a zero byte, and an OCI configuration is JSON, whose readers replace invalid UTF-8."""
    total_bytes = 0
    for name, value in secrets.items():
        fault = "contains a zero byte" if b"\0" in value else "" if _is_utf8(value) else "is not valid UTF-8"
        if fault:
            # The remedy is in the message, because a replica's status shows only the message.
            what = f"the secret of environment variable {name} {fault}; {_USE_A_FILE}"
            raise InvalidArgument(what, reason=BAD_ENVIRONMENT)
        total_bytes = _counted(name, len(value), total_bytes=total_bytes)


def _expand(variables: Iterable[EnvVar], known: Mapping[str, str], *, beside: Mapping[str, str]) -> dict[str, str]:
    """Returns the expanded values by name. `beside`: other variables of the environment, which count towards its
    limit."""
    sizes = {name: len(_encoded(value)) for name, value in known.items()}
    total_bytes = 0
    for name, value in beside.items():
        total_bytes = _counted(name, len(_encoded(value)), total_bytes=total_bytes)
    expanded = {}
    for variable in variables:
        growth = sum(
            sizes[match[1]] - len(match[0]) for match in _REFERENCE.finditer(variable.value) if match[1] in known
        )
        total_bytes = _counted(variable.name, len(_encoded(variable.value)) + growth, total_bytes=total_bytes)
        expanded[variable.name] = _REFERENCE.sub(lambda found: known.get(found[1], found[0]), variable.value)
    return expanded


def _counted(name: str, value_bytes: int, *, total_bytes: int) -> int:
    """Returns `total_bytes` with this variable added, or raises. Errors omit sizes, which could reveal a secret's
    length."""
    size_bytes = len(_encoded(name)) + len("=") + value_bytes + len("\0")
    if size_bytes > VARIABLE_BYTES_MAX:
        what = f"environment variable {name} exceeds the limit of {VARIABLE_BYTES_MAX >> 10} KiB for one variable"
    elif total_bytes + size_bytes > ENVIRONMENT_BYTES_MAX:
        what = f"environment variable {name} exceeds the limit of {ENVIRONMENT_BYTES_MAX >> 20} MiB for all variables"
    else:
        return total_bytes + size_bytes
    raise InvalidArgument(f"{what}; use fewer $(NAME) references, or {_USE_A_FILE}", reason=ENVIRONMENT_TOO_LARGE)


def _encoded(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def _is_utf8(value: bytes) -> bool:
    try:
        value.decode()
    except UnicodeDecodeError:
        return False
    return True
