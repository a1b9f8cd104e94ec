"""Implements `backup restore-fabric`, which prepares a new coordinator from a recovery copy or a backup file."""

import getpass
import sys
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant_and_age
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.backups.control_plane.recovery_key import RecoveryKey
    from cloudless.backups.control_plane.retrieval import Retrieval, Source, Verified
    from cloudless.ctl.commands.backup.target_source import TargetSource

_FILE: Final = options.PathType(dir_okay=False)
_KEY_FILE_BYTES_MAX: Final = 4096

KeyFile = Annotated[
    str, typer.Option("--key-file", metavar="FILE", help="Has the recovery key; - for stdin.  [default: ask for it]")
]
Endpoint = Annotated[str, typer.Option("--endpoint", metavar="URL", help="The S3 endpoint of a bucket.")]
CredentialsFile = Annotated[
    Path | None,
    typer.Option("--credentials-file", metavar="FILE", click_type=_FILE, help="For a bucket: its keys and PASSWORD."),
]
CaFile = Annotated[
    Path | None, typer.Option("--ca-file", metavar="FILE", click_type=_FILE, help="The endpoint's CA certificate.")
]
Force = Annotated[
    bool, typer.Option("--force", help="Recover although a coordinator still runs, or a newer copy may exist.")
]
BucketRegion = Annotated[str, typer.Option("--bucket-region", metavar="REGION", help="The bucket's region.")]
TakeOver = Annotated[
    bool, typer.Option("--take-over", help="The original fabric is gone: continue its off-site copies.  [default: ask]")
]


@command("restore-fabric")
def recover(
    app: App,
    *,
    sources: Annotated[tuple[str, ...], typer.Argument(metavar="SOURCE...")],
    directory: Annotated[
        Path | None, options.directory("--data-dir", "The new coordinator's data directory; must be empty or absent.")
    ] = None,
    check: Annotated[bool, typer.Option("--check", help="Only verify the copy and report its age.")] = False,
    key_file: KeyFile = "",
    endpoint: Endpoint = "",
    credentials_file: CredentialsFile = None,
    region: Annotated[str, typer.Option("--region", metavar="REGION", help="The bucket's region.")] = "us-east-1",
    ca_file: CaFile = None,
    force: Force = False,
    format: options.DataOutput = "table",
) -> None:
    """Restore a fabric that has lost its coordinators, from a node, a bucket or a backup file.

    A SOURCE is any node's HOST[:PORT] (TCP, by default 8445), s3://BUCKET[/PREFIX], or the path of a node's data
    directory. These need the recovery key. One is enough: it names the other nodes that have a copy. The newest copy
    that can be verified is placed in the data directory. A coordinator started there continues the fabric, calls the
    nodes, and stops any former coordinator that returns. Replicas keep running.

    `cloudlessctl machine init HOST --recover SOURCE` also installs and starts that coordinator. With --check, nothing
    changes, so you can test the key on a running fabric.

    The address of an off-site target needs only the PASSWORD in its file, and no --key-file. Once the coordinator runs
    and a node has joined, `backup restore-data --all` brings the data back.

    A SOURCE can also be one file from `backup save-fabric` or `backup fetch-fabric`, which needs no key. In that case,
    stop the old coordinators permanently first, because nodes follow whichever coordinator they reach, and add the
    others again with new IDs. `deployments/install --role coordinator --name ID --restore FILE` also installs it.

    \b
    cloudlessctl backup restore-fabric 192.168.1.20 --check
    cloudlessctl backup restore-fabric 192.168.1.20 --data-dir /var/lib/cloudless/coordinator
    cloudlessctl backup restore-fabric s3://backups/home --check --endpoint https://s3.example --credentials-file s3.env
    cloudlessctl backup restore-fabric fabric.backup --data-dir /var/lib/cloudless/coordinator
    """
    from cloudless.backups.control_plane import histories, recovered, remote
    from cloudless.backups.control_plane.retrieval import Retrieval
    from cloudless.ctl.commands.backup import recovery_sources as places
    from cloudless.s3.endpoint import S3Directory

    if check == (directory is not None):
        raise usage("specify exactly one of --data-dir and --check", "add --check first: it changes nothing")
    if files := [source for source in sources if places.is_backup_file(source)]:
        from cloudless.ctl.commands.cluster_backup import restore_file

        if len(sources) > 1:
            raise usage(f"{files[0]} is a backup file, which is restored alone", "name only it, or leave it out")
        restore_file(app, Path(files[0]), directory, format)
        return
    buckets = [url.removeprefix("s3://").partition("/") for url in sources if url.startswith("s3://")]
    addresses = check_sources(sources, endpoint=endpoint, credentials_file=credentials_file)
    if at_target := target_of(app, sources, key_file, endpoint, credentials_file, region, ca_file):
        from cloudless.ctl.commands.backup import target_source

        target_source.restore(app, at_target, directory, force=force, format=format)
        return
    with ExitStack() as stack:
        scratch = directory and stack.enter_context(recovered.staging(directory.absolute()))
        key = read_key(key_file)
        found: list[Source] = [
            places.DirectorySource(Path(path)) for path in sources if "/" in path and not path.startswith("s3://")
        ]
        for bucket, _, prefix in buckets:
            assert credentials_file is not None
            location = remote.location(
                endpoint=endpoint, bucket=bucket, prefix=prefix, region=region, credentials_file=credentials_file,
                ca_file=ca_file,
            )  # fmt: skip
            found.append(places.BucketSource(stack.enter_context(closing(S3Directory(location)))))

        def ask(addresses: Sequence[str], *, needed: bool = False) -> list[Source]:
            """Returns the nodes that answer, and warns of the others. With `needed`, raises if none answers."""
            answers = places.ask_nodes(addresses, key)
            errors = [answer for answer in answers if isinstance(answer, CloudlessError)]
            if needed and len(errors) == len(answers):
                raise errors[0]
            for error in errors:
                _warn(app, error.message)
            return [answer for answer in answers if not isinstance(answer, CloudlessError)]

        found += ask(addresses, needed=not found)
        with Progress(app) as progress:
            retrieval = Retrieval(
                key, found, ask, scratch, lambda source, size: progress.show(f"{source.label}: {size / 1e6:.1f} MB")
            )
            copy = retrieval.newest()
        now_ms = app.clock.now_ms()
        _judge(app, retrieval, copy, force=force, check=check)
        if directory is not None and copy.directory is not None:
            record = recovered.Recovered(
                index=copy.index,
                at_ms=copy.at_ms,
                source=copy.source.label,
                first_index=histories.first_index(seen=retrieval.highest_index(copy), now_ms=now_ms),
                recovered_at_ms=now_ms,
                contacts=retrieval.contacts(copy),
            )
            recovered.place(copy.directory, directory.absolute(), record, force=force)
    data = {
        "source": copy.source.label,
        "trustDomain": copy.card.trust_domain,
        "index": copy.index,
        "completeAtMs": copy.at_ms,
        "ageMs": now_ms - copy.at_ms,
        "silentHolders": retrieval.silent_holders(copy),
    }
    text = f"The copy from {copy.source.label} has every change up to {instant_and_age(copy.at_ms, now_ms)}"
    formats.print_result(app, format, data, table.safe(f"{text}, entry {copy.index}"))
    if directory is not None:
        _warn(app, "later changes are lost: if you removed a node or revoked a user or token since, do so again")
        app.note(f"# the fabric continues when a coordinator starts with --data-dir {directory}")


def target_of(
    app: App,
    sources: Sequence[str],
    key_file: str,
    endpoint: str,
    credentials_file: Path | None,
    region: str,
    ca_file: Path | None,
) -> TargetSource | None:
    """Returns the off-site target that the arguments name, or None if they name copies that need the recovery key."""
    if key_file or sources[1:] or credentials_file is None or not sources[0].startswith("s3://"):
        return None
    from cloudless.ctl.commands.backup import target_source

    return target_source.find(app, sources[0], endpoint, credentials_file, region or "us-east-1", ca_file)


def check_sources(sources: Sequence[str], *, endpoint: str, credentials_file: Path | None) -> list[str]:
    """Validates the sources and returns the node addresses among them. Raises InvalidArgument."""
    from cloudless.ctl.commands.backup.recovery_sources import node_address

    _refuse_key_as_argument(*sources)
    if any(source.startswith("s3://") for source in sources) and not (endpoint and credentials_file):
        raise usage("a bucket needs --endpoint and --credentials-file")
    return [node_address(source) for source in sources if "/" not in source]


def read_key(file: str) -> RecoveryKey:
    """Reads the recovery key from a file, stdin (`-`) or the terminal (empty). Raises InvalidArgument, OSError."""
    from cloudless.backups.control_plane.recovery_key import RecoveryKey

    _refuse_key_as_argument(file)
    if file not in ("", "-"):
        with Path(file).expanduser().open(errors="replace") as opened:
            lines = opened.read(_KEY_FILE_BYTES_MAX).splitlines()
        return RecoveryKey.parse("".join(line for line in lines if not line.startswith("#")))
    if sys.stdin.isatty():
        return RecoveryKey.parse(getpass.getpass("Recovery key: "))
    return RecoveryKey.parse(sys.stdin.readline(_KEY_FILE_BYTES_MAX))


def _refuse_key_as_argument(*arguments: str) -> None:
    """Raises a usage error if an argument looks like a recovery key and is not an existing file."""
    if any(arg.upper().startswith("CLRK1-") and not Path(arg).is_file() for arg in arguments):
        raise usage("the recovery key is not an argument", "enter it at the prompt, or name its file with --key-file")


def _judge(app: App, retrieval: Retrieval, copy: Verified, *, force: bool, check: bool) -> None:
    """Raises if recovering from the copy is in doubt, unless `force` or `check` is set; otherwise only warns."""
    for failure in retrieval.failures:
        _warn(app, failure)
    doubts = ([] if check else retrieval.connected()) + retrieval.doubts(copy)
    if doubts and not (force or check):
        remedies = "; ".join(dict.fromkeys(doubt.remedy for doubt in doubts))
        time = instant_and_age(copy.at_ms, app.clock.now_ms())
        raise FailedPrecondition(
            table.safe(f"nothing was recovered: {'; '.join(doubt.text for doubt in doubts[:8])}"),
            reason="RecoveryInDoubt",
            remedy=f"{remedies}; or, to continue from {time} anyway, add --force",
        )
    for doubt in doubts:
        _warn(app, doubt.text)
    for source in retrieval.sources:
        if source.offer.revision > copy.index:
            _warn(app, f"{source.label} has seen entry {source.offer.revision}, which no copy has")


def _warn(app: App, text: str) -> None:
    app.note(f"warning: {table.safe(text)}")
