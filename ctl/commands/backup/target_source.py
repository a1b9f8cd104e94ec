"""Finds the control plane's copy at an off-site target, and prepares a new coordinator from it."""

import contextlib
import posixpath
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.backups.control_plane import file_format, parts, remote, target_copies
from cloudless.backups.control_plane.target_copies import MARKER_FILE, Copy
from cloudless.ctl.app import App
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant_and_age
from cloudless.errors import Corrupt, FailedPrecondition, NotFound
from cloudless.host.files import make_private_directory, write_private
from cloudless.s3.endpoint import S3Directory

_TRIED_MAX: Final = 3  # of one fabric's copies, to tell another password from a damaged copy


class TargetSource(NamedTuple):
    at: remote.Destination
    copy: Copy


def find(
    app: App, url: str, endpoint: str, credentials_file: Path, region: str, ca_file: Path | None
) -> TargetSource | None:
    """Returns the target's newest copy of the control plane that the password opens.

    `url` is the target's, or names one copy there. Returns None if the bucket has only a recovery copy, which needs the
    recovery key. Raises NotFound, Corrupt, FailedPrecondition (SnapshotAmbiguous), and the bucket's errors.
    """
    above, _, name = url.rstrip("/").rpartition("/")
    url = above if (named := target_copies.parse(name)) else url.rstrip("/")
    bucket, prefix = external.bucket_and_prefix(url)
    location = remote.location(
        endpoint=endpoint,
        bucket=bucket,
        prefix=prefix,
        region=region,
        credentials_file=credentials_file,
        ca_file=ca_file,
    )
    with contextlib.closing(S3Directory(location)) as objects:
        copies = [copy for copy in target_copies.listed(objects) if named in (None, copy)]
        if not copies and objects.sizes(parts.BUCKET_DIRECTORY):
            return None
        if not copies:
            raise NotFound(
                f"there is no copy of a control plane at {objects.url}",
                reason="NoSuchBackup",
                remedy="give the target's address with its prefix. If it covered only apps, create a new fabric, and "
                "run `cloudlessctl backup restore-data` with --all",
            )
        at = external.destination(url, endpoint, credentials_file, region, ca_file)
        newest = []
        for fabric in sorted({copy.fabric for copy in copies}):
            own = [copy for copy in reversed(copies) if copy.fabric == fabric]
            if any(_password_opens(objects, copy, at.password) for copy in own[:_TRIED_MAX]):
                newest.append(own[0])
    if not newest:
        remedy = "use the PASSWORD that the target had last"
        raise Corrupt(
            f"the password opens no copy of the control plane at {url}", reason="BackupUnreadable", remedy=remedy
        )
    if newest[1:]:
        choices = " or ".join(f"{url}/{copy.name}" for copy in sorted(newest, key=lambda copy: copy.time))
        raise FailedPrecondition(
            f"several fabrics have used {url}",
            reason="SnapshotAmbiguous",
            remedy=f"name the newest copy of one in its place: {choices}",
        )
    if any(copy.time > newest[0].time and copy.fabric != newest[0].fabric for copy in copies):
        app.note("warning: the bucket has a later copy of a control plane, which needs another password")
    return TargetSource(at, newest[0])


def _password_opens(objects: S3Directory, copy: Copy, password: str) -> bool:
    """Returns whether the password decrypts the first block of the copy, which it downloads."""
    try:
        return bool(next(remote.decrypt(objects.download(copy.name), password)))
    except Corrupt:
        return False


def restore(app: App, source: TargetSource, directory: Path | None, *, force: bool, format: str) -> None:
    """Downloads and verifies the copy, and prepares a coordinator's data `directory` from it, if one is given."""
    with tempfile.TemporaryDirectory() as scratch, contextlib.closing(S3Directory(source.at.location)) as objects:
        path, url = Path(scratch) / "fabric.backup", objects.url + source.copy.name
        try:
            with Progress(app) as line:
                line.show(f"downloading {url}")
                info = target_copies.fetch(objects, source.copy, source.at.password, path)
        except Corrupt as error:  # an older copy undoes revocations, so the user chooses it
            at = source.at.location
            own = (copy for copy in target_copies.listed(objects) if copy.fabric == source.copy.fabric)
            if older := max((copy for copy in own if copy < source.copy), default=None):
                error.remedy = f"name the older copy s3://{at.bucket}/{posixpath.join(at.prefix, older.name)} instead"
            raise
        if directory is not None:
            _place(path, directory.absolute(), force=force)
    age = instant_and_age(info.created_at_ms, app.clock.now_ms())
    data = {"source": url, "trustDomain": info.trust_domain, "index": info.index, "completeAtMs": info.created_at_ms}
    data |= {"ageMs": app.clock.now_ms() - info.created_at_ms, "silentHolders": []}
    formats.print_result(app, format, data, f"The copy from {url} has every change up to {age}, entry {info.index}")
    if directory is not None:
        app.note("warning: later changes are lost: if you revoked a user or token since, do so again")
        app.note(f"# start a coordinator with --data-dir {directory}, join a node, and run `backup restore-data --all`")


def _place(path: Path, directory: Path, *, force: bool) -> None:
    """Puts the backup file, with the restore's marker, into a new coordinator's unused data directory."""
    make_private_directory(directory.resolve())
    if (directory / MARKER_FILE).exists() and not (directory / "ca").exists():  # of an attempt that never started
        (directory / file_format.REQUEST_FILE).unlink(missing_ok=True)
    else:
        file_format.refuse_used(directory, except_for=frozenset({file_format.LOCK_FILE, file_format.FORCE_FILE}))
    # The marker comes first, because a coordinator that started without it would write to the target.
    write_private(directory / MARKER_FILE, b"")
    if force:
        write_private(directory / file_format.FORCE_FILE, b"")
    file_format.place(path, directory, beside=MARKER_FILE)
