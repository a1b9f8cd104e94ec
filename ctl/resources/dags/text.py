"""Reads a project's text files, and tells a project's directory from one that holds everything else too."""

import re
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from cloudless.core.syntax import saved_text

TEXT_BYTES_MAX: Final = 4 * 2**20
_CODE: Final = (".py", ".sql", ".sh", ".bash", ".j2", ".jinja", ".html")
_SYSTEM: Final = ("/etc", "/home", "/mnt", "/opt", "/srv", "/tmp", "/usr", "/var", "/var/tmp")  # noqa: S108


def text_of(path: Path) -> str:
    """Reads a text file in UTF-8 or UTF-16 up to the limit, with normalized line ends; empty for what is no file."""
    if not path.is_file():
        return ""
    with path.open("rb") as file:
        data = file.read(TEXT_BYTES_MAX)
    text = saved_text.decode(data, "replace")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def texts_of(files: Mapping[str, Path]) -> dict[str, str]:
    """Returns the text of each file that is code or a template."""
    return {name: text_of(path) for name, path in files.items() if path.suffix in _CODE}


def mentioned(texts: Mapping[str, str], first: Iterable[str]) -> list[str]:
    """Returns the names in `first`, and those of the texts that they mention, directly or not."""
    stems = {name: Path(name.removesuffix("/__init__.py")).stem for name in texts}
    found = [name for name in first if name in texts]
    for name in found:
        words = set(re.findall(r"[\w-]+", texts[name]))
        new = [other for other, stem in stems.items() if stem in words and other not in found]
        found += new
        for mention in new:
            del stems[mention]
    return found


def is_shared(directory: Path) -> bool:
    """Returns whether it is a home directory, a usual one in it, or one of the system, whose files need not belong
    together."""
    directory, home = directory.resolve(), Path.home().resolve()
    usual = (home / name for name in ("Desktop", "Documents", "Downloads"))
    is_home = home.is_relative_to(directory) or directory.parent in (Path("/home"), Path("/Users"))
    return is_home or directory in (*usual, Path(tempfile.gettempdir()).resolve(), *map(Path, _SYSTEM))


def repository_of(directory: Path) -> Path | None:
    """Returns the root of the git repository that contains the directory; None if there is none, or it is shared."""
    found = next((path for path in (directory, *directory.parents) if (path / ".git").exists()), None)
    return None if found is None or is_shared(found) else found
