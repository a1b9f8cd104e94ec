"""Stores what a copy holds in `UID/received/state.json`. The directory is deleted when the copy is opened or
restored."""

import contextlib
import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.volumes.disk.images import RECEIVED
from cloudless.host.files import write_private

PEER_UNREACHABLE: Final = "PeerUnreachable"
BLOCKS, PLAN = "blocks", "plan"  # the journal's files; a round is committed once `plan` exists
_FILE: Final = "state.json"
_FORMAT: Final = 1


@dataclass(frozen=True, slots=True)
class CopyState:
    token: str = ""  # equals that of the source's index if the index describes the files; empty: none does
    round: int = 0  # the last round that ended
    whole: bool = False  # the files are those of one moment, and only a committed round may change them
    epoch: int = 0  # this and the rest are the source's, in that round
    size_bytes: int = 0
    files: int = 0
    pause_ms: int = 0


def read(volume: Path) -> CopyState:
    """Returns the state of the copy in the directory `volume`; an empty one if it has none that is valid. Raises
    OSError."""
    with contextlib.suppress(FileNotFoundError, ValueError, TypeError, AttributeError, KeyError):
        fields = json.loads((volume / RECEIVED / _FILE).read_bytes())
        if fields.pop("format") == _FORMAT:
            return CopyState(**fields)
    return CopyState()


def received(volume: Path) -> tuple[str, int]:
    """Returns the token and the number of files of the copy's stored state."""
    held = read(volume)
    return held.token, held.files


def write(volume: Path, state: CopyState) -> None:
    write_private(volume / RECEIVED / _FILE, json.dumps({"format": _FORMAT} | asdict(state)).encode())


def is_unapplied(volume: Path) -> bool:
    """Returns whether a committed round may not have reached the files yet."""
    return (volume / RECEIVED / PLAN).exists()
