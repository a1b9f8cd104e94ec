"""Parses seccomp profiles and converts them for the OCI runtime. Pure.

A profile is JSON in the format that Docker, containerd and CRI-O read: a default action, and rules with `includes` and
`excludes` for architectures, capabilities and kernel version. The built-in profiles are `config/seccomp/default.json`
and `strict.json`; others come from the device owner's directory. All are treated as untrusted. A profile with anything
unrecognized is rejected, because skipping a rule would change the filter.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.errors import InvalidArgument

PROFILE_BYTES_MAX: Final = 2**20
_RULES_MAX: Final = 4096
_NAMES_MAX: Final = 2048  # the most system call names in one rule
_ARGUMENTS: Final = 6  # the most arguments that a system call has
_ERRNO_MAX: Final = 4095

# Excludes the actions that need a supervisor outside the container (NOTIFY, TRACE).
_ACTIONS: Final = frozenset(
    f"SCMP_ACT_{name}" for name in ("ALLOW", "ERRNO", "KILL", "KILL_THREAD", "KILL_PROCESS", "TRAP", "LOG")
)
_OPERATORS: Final = frozenset(f"SCMP_CMP_{name}" for name in ("NE", "LT", "LE", "EQ", "GE", "GT", "MASKED_EQ"))
_ARCHITECTURE: Final = re.compile(r"SCMP_ARCH_[A-Z0-9_]{1,32}")
_CALL: Final = re.compile(r"[a-z0-9_]{1,64}")
_VERSION: Final = re.compile(r"([0-9]{1,4})\.([0-9]{1,4})")

_PROFILE_KEYS: Final = {"defaultAction", "defaultErrnoRet", "archMap", "architectures", "syscalls", "comment"}
_RULE_KEYS: Final = {"name", "names", "action", "errnoRet", "args", "comment", "includes", "excludes"}
_CONDITION_KEYS: Final = {"arches", "caps", "minKernel"}
_ARGUMENT_KEYS: Final = {"index", "value", "valueTwo", "op"}


@dataclass(frozen=True, slots=True)
class Conditions:
    """Holds a rule's `includes` or `excludes`. `kernel` is None for any version. As in Docker, a container must have
    all `capabilities` to be included, and any one of them to be excluded."""

    architectures: frozenset[str] = frozenset()
    capabilities: frozenset[str] = frozenset()
    kernel: tuple[int, int] | None = None


@dataclass(frozen=True, slots=True)
class Rule:
    names: tuple[str, ...]
    settings: Mapping[str, Any]  # action, errnoRet and args, as the OCI runtime spec has them
    includes: Conditions
    excludes: Conditions


@dataclass(frozen=True, slots=True)
class Profile:
    """Holds a parsed profile. `by_machine` gives the architectures for each machine, by its Go and OCI name. If it is
    empty, `architectures` applies to all machines."""

    default: Mapping[str, Any]  # defaultAction and defaultErrnoRet
    by_machine: Mapping[str, tuple[str, ...]]
    architectures: tuple[str, ...]
    rules: tuple[Rule, ...]


def parse(text: str | bytes, *, name: str = "the profile") -> Profile:
    """Parses and validates a profile. Raises InvalidArgument(reason="BadProfile") with `name` and the defect."""
    try:
        if len(text) > PROFILE_BYTES_MAX:
            raise _Bad(f"it is larger than {PROFILE_BYTES_MAX} bytes")
        return _parse_profile(_expect_object(_load_json(text), _PROFILE_KEYS, "the profile"))
    except _Bad as error:
        raise InvalidArgument(f"{name} is not a seccomp profile: {error}", reason="BadProfile") from None


def compiled(
    profile: Profile, *, architecture: str, capabilities: Sequence[str], kernel: tuple[int, int]
) -> dict[str, object]:
    """Returns the profile's rules that apply on this machine to a container with these capabilities, in the OCI runtime
    spec's format. `architecture` is as in OCI (`amd64`)."""
    architectures = profile.by_machine.get(architecture, ()) if profile.by_machine else profile.architectures
    rules = [
        {"names": list(rule.names), **rule.settings}
        for rule in profile.rules
        if _included(rule.includes, architecture, capabilities, kernel)
        and not _excluded(rule.excludes, architecture, capabilities)
    ]
    return {**profile.default, "architectures": list(architectures), "syscalls": rules}


def _included(of: Conditions, architecture: str, capabilities: Sequence[str], kernel: tuple[int, int]) -> bool:
    """Returns whether a rule's `includes` match the architecture, a capability and the kernel."""
    if of.architectures and architecture not in of.architectures:
        return False
    if not of.capabilities.issubset(capabilities):
        return False
    return of.kernel is None or kernel >= of.kernel


def _excluded(of: Conditions, architecture: str, capabilities: Sequence[str]) -> bool:
    return architecture in of.architectures or bool(of.capabilities.intersection(capabilities))


class _Bad(ValueError):
    """Reports a defect of the profile."""


def _load_json(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        raise _Bad("it is not JSON") from None


def _parse_profile(document: Mapping[str, object]) -> Profile:
    default: dict[str, Any] = {
        "defaultAction": _expect_one_of(document.get("defaultAction"), _ACTIONS, "defaultAction")
    }
    if "defaultErrnoRet" in document:
        default["defaultErrnoRet"] = _number(document["defaultErrnoRet"], _ERRNO_MAX, "defaultErrnoRet")
    by_machine: dict[str, tuple[str, ...]] = {}
    for entry in _expect_list(document.get("archMap"), 64, "archMap"):
        keys = _expect_object(entry, {"architecture", "name", "subArchitectures"}, "archMap")
        names = (keys.get("architecture"), *_expect_list(keys.get("subArchitectures"), 8, "subArchitectures"))
        machine = keys.get("name") or _MACHINES.get(str(names[0]), "")
        by_machine[str(machine)] = tuple(_expect_pattern(name, _ARCHITECTURE, "architecture") for name in names)
    listed = _expect_list(document.get("architectures"), 64, "architectures")
    rules = _expect_list(document.get("syscalls"), _RULES_MAX, "syscalls")
    return Profile(
        default=default,
        by_machine=by_machine,
        architectures=tuple(_expect_pattern(name, _ARCHITECTURE, "architectures") for name in listed),
        rules=tuple(
            _parse_rule(_expect_object(rule, _RULE_KEYS, f"syscalls[{at}]"), f"syscalls[{at}]")
            for at, rule in enumerate(rules)
        ),
    )


# The machine of each architecture, for profiles that do not name it, such as Docker's.
_MACHINES: Final = {
    "SCMP_ARCH_X86_64": "amd64",
    "SCMP_ARCH_AARCH64": "arm64",
    "SCMP_ARCH_ARM": "arm",
    "SCMP_ARCH_X86": "386",
    "SCMP_ARCH_RISCV64": "riscv64",
}


def _parse_rule(rule: Mapping[str, object], where: str) -> Rule:
    names = _expect_list(rule.get("names"), _NAMES_MAX, f"{where}.names")
    if rule.get("name"):
        names = [rule["name"], *names]
    if not names:
        raise _Bad(f"{where} names no system call")
    settings: dict[str, Any] = {"action": _expect_one_of(rule.get("action"), _ACTIONS, f"{where}.action")}
    if rule.get("errnoRet") is not None:
        settings["errnoRet"] = _number(rule["errnoRet"], _ERRNO_MAX, f"{where}.errnoRet")
    if arguments := _expect_list(rule.get("args"), _ARGUMENTS, f"{where}.args"):
        settings["args"] = [_parse_argument(argument, f"{where}.args") for argument in arguments]
    excludes = _parse_conditions(rule.get("excludes"), f"{where}.excludes")
    if excludes.kernel is not None:
        raise _Bad(f"{where}.excludes.minKernel is not supported")
    return Rule(
        tuple(_expect_pattern(name, _CALL, f"{where}.names") for name in names),
        settings,
        _parse_conditions(rule.get("includes"), f"{where}.includes"),
        excludes,
    )


def _parse_conditions(value: object, where: str) -> Conditions:
    if value is None:
        return Conditions()
    found = _expect_object(value, _CONDITION_KEYS, where)
    kernel = None
    if found.get("minKernel"):
        match = _VERSION.fullmatch(_expect_string(found["minKernel"], where))
        if match is None:
            raise _Bad(f"{where}.minKernel is not a version such as 4.8")
        kernel = int(match[1]), int(match[2])
    return Conditions(
        frozenset(_expect_string(name, where) for name in _expect_list(found.get("arches"), 64, where)),
        frozenset(_expect_string(name, where) for name in _expect_list(found.get("caps"), 64, where)),
        kernel,
    )


def _parse_argument(value: object, where: str) -> dict[str, object]:
    found = _expect_object(value, _ARGUMENT_KEYS, where)
    argument: dict[str, Any] = {
        "index": _number(found.get("index"), _ARGUMENTS - 1, f"{where}.index"),
        "value": _number(found.get("value", 0), 2**64 - 1, f"{where}.value"),
        "op": _expect_one_of(found.get("op"), _OPERATORS, f"{where}.op"),
    }
    if "valueTwo" in found:
        argument["valueTwo"] = _number(found["valueTwo"], 2**64 - 1, f"{where}.valueTwo")
    return argument


def _expect_object(value: object, keys: set[str], where: str) -> Mapping[str, object]:
    if not isinstance(value, dict):
        raise _Bad(f"{where} is not an object")
    if unknown := sorted(set(value) - keys):
        raise _Bad(f"{where} has the unknown key {unknown[0]!r:.80}")
    return value


def _expect_list(value: object, most: int, where: str) -> list[object]:
    if value is None:
        return []
    if not isinstance(value, list) or len(value) > most:
        raise _Bad(f"{where} is not a list of at most {most} items")
    return value


def _expect_string(value: object, where: str) -> str:
    if not isinstance(value, str):
        raise _Bad(f"{where} is not a string")
    return value


def _expect_pattern(value: object, pattern: re.Pattern[str], where: str) -> str:
    text = _expect_string(value, where)
    if pattern.fullmatch(text) is None:
        raise _Bad(f"{where}: {text!r:.80} is not a name")
    return text


def _expect_one_of(value: object, words: frozenset[str], where: str) -> str:
    text = _expect_string(value, where)
    if text not in words:
        raise _Bad(f"{where}: {text!r:.80} is not supported")
    return text


def _number(value: object, highest: int, where: str) -> int:
    """Returns the value if it is an integer from 0 to `highest`. Raises `_Bad` otherwise."""
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= highest:
        raise _Bad(f"{where} is not a number from 0 to {highest}")
    return value
