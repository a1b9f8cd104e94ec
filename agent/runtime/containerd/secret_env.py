"""Passes secrets to a container's environment without writing them to disk.

containerd stores each container's configuration on disk, so the secrets are left out of it. containerd starts a small
wrapper in place of the OCI runtime. The wrapper gives the runtime the full configuration from memory. Exec processes
work the same way, because containerd's shim writes their spec to a file.
"""

import json
import os
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_atomic
from cloudless.host.trees import remove_tree

_CONFIGURATION: Final = "configuration"
_BESIDE: Final = "beside"
_PROGRAM: Final = """\
#!/bin/sh
# Gives {runtime} the whole configuration of a container whose environment has secrets, and of what runs beside it:
# containerd would write them to its disk.
before= process=
for word; do
  case $before in
    --bundle) [ ! -e {folder}/"${{word##*/}}" ] || ln -sf "$(readlink {folder}/"${{word##*/}}")" "$word/config.json" ;;
    --pid-file) process=${{word##*/}} ;;
  esac
  before=$word
done
if [ -n "$process" ] && whole=$(readlink {folder}/"$word"); then # the last word names the container
  whole=${{whole%/*}}/{beside}/${{process%.pid}}
  for word; do
    shift
    if [ "$before" = --process ] && [ -e "$whole" ]; then word=$whole; fi
    set -- "$@" "$word"
    before=$word
  done
fi
exec {runtime} "$@"
"""


@dataclass(frozen=True, slots=True)
class Process:
    """Describes a container's process spec, as it was started. `memory`: the in-memory directory with each exec's full
    spec, by id; containerd gets the spec without the environment. None if the container has no secrets."""

    spec: Mapping[str, Any]
    memory: Path | None = None


class SecretWrapper:
    """Writes the runtime wrappers and their links. `folder` is on disk and holds no secrets: the links' targets are in
    memory. Blocks: call it in a thread."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def program(self, runtime: str) -> str:
        """Writes the wrapper for an OCI runtime, and returns its path. It is never removed, because containerd also
        uses it to stop containers later. Raises FailedPrecondition (StorageUnavailable)."""
        text = _PROGRAM.format(runtime=shlex.quote(runtime), folder=shlex.quote(str(self._folder)), beside=_BESIDE)
        return self._write(f"{os.path.basename(runtime)}-with-secrets", text)

    def with_flags(self, runtime: str, flags: Sequence[str]) -> str:
        """Works like `program`, for a wrapper that adds flags, which containerd's shim cannot pass."""
        text = f'#!/bin/sh\nexec {shlex.join([runtime, *flags])} "$@"\n'
        return self._write(f"{os.path.basename(runtime)}-with-flags", text)

    def _write(self, name: str, text: str) -> str:
        """Writes an owner-only executable file if its text differs, and returns its path."""
        path = self._folder / name
        try:
            if not path.exists() or path.read_text() != text:
                self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
                write_atomic(path, text.encode(), mode=0o700)
        except OSError as error:
            raise FailedPrecondition(f"cannot write {path}: {error.strerror}", reason="StorageUnavailable") from None
        return str(path)

    def store_configuration(self, container_id: str, spec: Mapping[str, Any], *, memory: Path) -> Process:
        """Stores the full configuration for a container's next start. `memory`: a directory on a tmpfs."""
        remove_tree(memory / _BESIDE, ignore_errors=True)  # a killed agent may have left files here
        (memory / _BESIDE).mkdir(mode=0o700)
        file, link = memory / _CONFIGURATION, self._folder / container_id
        keep_in_memory(file, spec)
        self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        link.unlink(missing_ok=True)
        link.symlink_to(file)
        return Process(spec["process"], memory / _BESIDE)

    def process(self, container_id: str) -> Process | None:
        """Returns the container's stored process spec; None if it has no secrets, or they are gone."""
        link = self._folder / container_id
        try:
            spec = json.loads(link.read_bytes())["process"]
        except FileNotFoundError:
            return None
        memory = link.readlink().with_name(_BESIDE)
        return Process(spec, memory if memory.is_dir() else None)  # older versions did not create the directory

    def forget(self, container_id: str) -> None:
        (self._folder / container_id).unlink(missing_ok=True)


def keep_in_memory(file: Path, spec: Mapping[str, object]) -> None:
    """Writes a spec as JSON to a private file, which must be on a tmpfs. Raises FailedPrecondition
    (StorageUnavailable)."""
    try:
        with open(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as out:
            json.dump(spec, out)
    except OSError as error:
        raise FailedPrecondition(f"cannot write {file}: {error.strerror}", reason="StorageUnavailable") from None


def with_secrets(
    spec: Mapping[str, Any], secrets: Mapping[str, str], arguments: Sequence[str] = ()
) -> dict[str, object]:
    """Returns the configuration with these variables in the environment of its process, and with `arguments` in place
    of its last arguments."""
    process = spec["process"]
    if arguments:
        process = {**process, "args": [*process["args"][: -len(arguments)], *arguments]}
    # Remove any other entry of the same name, such as an image's default. The OCI specification does not define which
    # duplicate wins.
    others = (entry for entry in process["env"] if entry.partition("=")[0] not in secrets)
    environment = [*others, *(f"{name}={value}" for name, value in secrets.items())]
    return {**spec, "process": {**process, "env": environment}}
