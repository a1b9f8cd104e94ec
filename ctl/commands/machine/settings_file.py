"""Adds settings to a machine's settings file, and keeps its comments and the values that its owner wrote."""

import json
import re
from collections.abc import Mapping
from typing import Any, Final

import yaml

from cloudless.ctl.commands.machine.layout import SYSTEM
from cloudless.errors import FailedPrecondition

_WRITE: Final = 'umask 022; mkdir -p "${1%/*}" && text=$(cat) && printf "%s\\n" "$text" >"$1"'


class SettingsFile:
    """Edits the text of a YAML settings file. Keys are `section.name` or `section.subsection.name`.

    Raises FailedPrecondition unless the text is a mapping.
    """

    def __init__(self, role: str, text: str, directory: str = SYSTEM.settings) -> None:
        """Stores the file's path and its text without BOM or CRLF, and parses it to check it."""
        self.path = f"{directory}/{role}.yaml"
        self._saved = self.text = text.removeprefix("\ufeff").replace("\r\n", "\n")
        self._role = role
        self._values()

    def get(self, key: str) -> Any:
        """Returns the value of a setting, or None if the file does not set it."""
        found: Any = self._values()
        for name in key.split("."):
            found = found.get(name) if isinstance(found, dict) else None
        return found

    def port(self, key: str, default: int) -> int:
        """Returns a listener's port, `default` if it is not set, or 0 if it is off or picks a free one."""
        if (address := self.get(key)) is None:
            return default
        return int(port) if (port := str(address).rpartition(":")[2]).isdecimal() else 0

    def propose(self, settings: Mapping[str, object]) -> None:
        """Sets those of the settings that the file does not have."""
        for key, value in settings.items():
            if self.get(key) is None:
                self.set(key, value)

    def set(self, key: str, value: object) -> None:
        """Sets a key in the text, keeping comments. Raises FailedPrecondition if other settings would change."""
        section, _, name = key.partition(".")
        name, _, inner = name.partition(".")
        shown = json.dumps(value)
        if inner:
            value = {**(self.get(f"{section}.{name}") or {}), inner: value}
        before, values = self.text, self._values()
        wanted = values | {section: {**(values.get(section) or {}), name: value}}
        line = f"{name}: {json.dumps(value)}\n"
        text = (before or f"# Every setting, with its default: cloudless-{self._role} --help").rstrip("\n") + "\n"
        if inner and (
            below := re.search(rf"^{section}:.*\n(?:[ #].*\n|\n)*? +{name}: *\n(?=( +))", text, re.MULTILINE)
        ):
            self.text = f"{text[: below.end()]}{below[1]}{inner}: {shown}\n{text[below.end() :]}"
        elif block := re.search(rf"^{section}:[ \t]*(?:#.*)?\n((?:(?:[ \t].*|#.*|)\n)*)", text, re.MULTILINE):
            indent = next(iter(re.findall(r"^( +)[^ #]", block[1], re.MULTILINE)), "  ")
            others = re.sub(rf"^{indent}{name}:.*\n", "", block[1], flags=re.MULTILINE)
            self.text = text[: block.start(1)] + indent + line + others + text[block.end(1) :]
        elif flow := re.search(rf"^{section}: *\{{", text, re.MULTILINE):
            self.text = f"{text[: flow.end()]}{line.strip()}, {text[flow.end() :]}"
        else:
            self.text = f"{text}{section}:\n  {line}"
        if self._parsed() != wanted:
            self.text = before
            raise FailedPrecondition(
                f"cannot add {key} to {self.path} without changing its other settings",
                reason="MachineSettings",
                remedy=f"set {key} to {shown} there, then run this command again",
            )

    def write_script(self) -> str:
        """Returns a shell script that writes its input to the path in `$1`, or "" if the text has not changed."""
        return _WRITE if self.text != self._saved else ""

    def _parsed(self) -> Any:
        """Returns the parsed text, or the exception if it is not valid YAML."""
        try:
            return yaml.safe_load(self.text) or {}
        except (yaml.YAMLError, RecursionError) as error:
            return error

    def _values(self) -> dict[str, Any]:
        """Returns the file's settings as a dict, or raises an error if it is not a YAML mapping."""
        if not isinstance(values := self._parsed(), dict):
            mark = getattr(values, "problem_mark", None)  # its text may quote a secret
            raise FailedPrecondition(
                f"{self.path}{f':{mark.line + 1}' if mark else ''} on the machine is not a YAML mapping of settings",
                reason="MachineSettings",
                remedy="correct the file, then run this command again",
            )
        return values
