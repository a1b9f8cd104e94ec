"""Makes a volume follow a directory of settings on the user's machine, by the rules and with the ledger of `copyFrom`.

Unlike `copyFrom`, it takes files of any size, links and directories, and deletes what has left the source, unless the
application has changed it. Every function takes the path of `data`, blocks, and raises OSError or BadArchive.
"""

import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import copy_from, imports, merge_bases
from cloudless.agent.volumes.copy_from import BASES, LEFT, NEWEST, REMOVED, WITHHELD, Ledger, Verdict
from cloudless.archive.digests import DELETED, DIRECTORY, FORGOTTEN, TOP
from cloudless.errors import FailedPrecondition
from cloudless.host.files import opened

_STAGING: Final = "mirror"
_LEDGER_BYTES_MAX: Final = 48 * 2**20  # it must fit the root of a snapshot
_READ_BYTES: Final = 2**20
_NO_WORKLOADS: Final = (NEWEST, WITHHELD, LEFT, BASES)


def listing(data: Path) -> bytes:
    """Returns the digest of each entry that was copied, by path, as JSON. A deleted file that was copied again matches
    no source, so that the client says whether it stays."""
    ledger = copy_from.read_ledger(data)
    newest = ledger.get(NEWEST, {})
    return json.dumps(newest | dict.fromkeys(newest.keys() & ledger.get(REMOVED, {}).keys(), DELETED)).encode()


def stage(data: Path) -> Path:
    """Makes an empty directory for the new entries, each named by the index of its path among the sorted digests."""
    staging = data.parent / _STAGING
    imports.discard(staging)
    staging.mkdir(mode=0o700)
    return staging


def apply(data: Path, digests: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Moves the staged entries into place, and deletes those whose digest is DELETED. Returns the paths that changed,
    and those that stay as the application left them. Raises FailedPrecondition too."""
    staged = {name: str(index) for index, name in enumerate(sorted(digests))}
    gone = {name for name, digest in digests.items() if digest in (DELETED, FORGOTTEN)}
    wanted = {name: digest for name, digest in sorted(digests.items()) if name not in gone and name != TOP}
    changed, kept = list[str](), list[str]()
    with copy_from.editing(data) as (root, ledger), opened(data.parent / _STAGING, os.O_DIRECTORY) as staging:
        newest, withheld = ledger[NEWEST], ledger[WITHHELD]
        _check(staging, {staged[name]: digest for name, digest in wanted.items()}, ledger)
        if TOP in digests and imports.is_empty(data):
            top = os.stat(staged[TOP], dir_fd=staging, follow_symlinks=False)
            os.chown(root, top.st_uid, top.st_gid)
            os.chmod(root, stat.S_IMODE(top.st_mode))
        if TOP in digests:
            newest[TOP] = digests[TOP]
        for name in sorted(gone & newest.keys(), reverse=True):
            if digests[name] == DELETED and copy_from.stored(root, name) is not None:
                (changed if _delete(root, name, ledger) else kept).append(name)
            stays = newest[name] != DIRECTORY and copy_from.stored(root, name) is not None
            carried = [files[name] for key, files in ledger.items() if key not in _NO_WORKLOADS and name in files]
            copy_from.forget(ledger, name)
            if carried and digests[name] == DELETED:
                ledger.setdefault(REMOVED, {})[name] = carried[-1]
            ledger[LEFT] |= {name: ""} if stays else {}
        texts = dict[str, bytes]()  # of the merged files, as the source has them
        for name, verdict in copy_from.verdicts(root, ledger, wanted, workload=NEWEST).items():
            is_due = verdict in (Verdict.CREATE, Verdict.REPLACE)
            if verdict is Verdict.KEEP and _is_same(staging, staged[name], root, name):
                copy_from.move(staging, staged[name], root, name)  # a large file gets the time that is in its digest
            elif verdict is Verdict.KEEP and (text := _merge(staging, staged[name], root, name, ledger)) is not None:
                texts[name], is_due = text, True
            elif verdict is Verdict.KEEP or (is_due and not copy_from.move(staging, staged[name], root, name)):
                kept.append(name)
                withheld[name] = wanted[name]
                continue
            changed += [name] if is_due else []
            newest[name] = wanted[name]
            withheld.pop(name, None)
        for name in wanted:
            ledger.get(REMOVED, {}).pop(name, None)
        for name in wanted.keys() - set(kept):
            ledger[LEFT].pop(name, None)
        arrived = wanted.keys() - set(kept)
        merge_bases.remember(ledger[BASES], arrived, lambda name: texts.get(name, copy_from.text_of(root, name)))
    imports.discard(data.parent / _STAGING)
    return changed, kept


def adopt(data: Path, digests: Mapping[str, str]) -> None:
    """Records these versions as the last copies, and changes no file, so that only later edits of the source follow.
    Raises FailedPrecondition too."""
    with copy_from.editing(data) as (root, ledger):
        _check_size(ledger)
        ledger[NEWEST] |= digests
        merge_bases.remember(ledger[BASES], digests, lambda name: copy_from.text_of(root, name))


def _merge(staging: int, staged: str, root: int, name: str, ledger: Ledger) -> bytes | None:
    """Merges the staged file's edits into the volume's. Returns the staged text, or None if that is impossible."""
    if (text := copy_from.text_of(staging, staged)) is None or not (
        result := copy_from.merged(root, ledger, name, text)
    ):
        return None
    with open(os.open(staged, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW, dir_fd=staging), "wb") as file:
        os.fchmod(file.fileno(), result.mode(os.fstat(file.fileno())))
        file.write(result.content)
    return text if copy_from.move(staging, staged, root, name) else None


def _check(staging: int, digests: Mapping[str, str], ledger: Ledger) -> None:
    """Raises FailedPrecondition if a staged file has another digest or the ledger is too large."""
    if any(digest not in (copy_from.stored(staging, name) or ()) for name, digest in digests.items()):
        raise FailedPrecondition("a file changed while it was read", reason="SourceChanged", remedy="apply again")
    if digests:
        _check_size(ledger)


def _check_size(ledger: Ledger) -> None:
    if len(json.dumps(ledger)) > _LEDGER_BYTES_MAX:
        raise FailedPrecondition(
            "the directory has too many files to follow their edits",
            reason="TooManyFiles",
            remedy="list it under x-cloudless.data in the Compose file",
        )


def _is_same(staging: int, staged: str, root: int, name: str) -> bool:
    """Returns whether the staged file and the volume's have equal bytes; False on any OS error."""
    try:
        with copy_from.opened_file(staging, staged) as one, copy_from.opened_file(root, name) as other:
            while (data := os.read(one, _READ_BYTES)) == os.read(other, _READ_BYTES):
                if not data:
                    return True
    except OSError:
        pass
    return False


def _delete(root: int, name: str, ledger: Ledger) -> bool:
    """Deletes a file or directory if the ledger permits it, and returns whether it did."""
    is_directory = DIRECTORY in (copy_from.stored(root, name) or ())
    return copy_from.may_delete(root, ledger, name) and copy_from.move(None, "", root, name, is_directory=is_directory)
