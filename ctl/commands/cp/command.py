"""Defines the `cp` command and its arguments."""

from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command


@command("cp")
def cp(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="SRC")],
    destination: Annotated[str, typer.Argument(metavar="DST")],
    container: options.Container = "",
    archive: Annotated[
        bool, typer.Option("-a", "--archive", help="Keep the numeric owners of local files that go into a volume.")
    ] = False,
) -> int:
    """Copy files and directories to or from a replica or a volume, or from a snapshot.

    One of SRC and DST is a local path, the other is REPLICA:PATH, workload/NAME:PATH or volume/NAME:PATH. As with
    `cp -r`, SRC is copied into DST if DST is a directory, and otherwise becomes DST; `SRC/.` means the contents of a
    directory. With `-` as SRC, a tar stream is read from stdin and unpacked under DST; with `-` as DST, a tar stream is
    written to stdout.

    A volume needs no running replica. Files that go into it get the owner of their destination, unless -a is given. Tar
    streams from and to a volume keep what a snapshot keeps: numeric owners, holes, hard links, extended attributes and
    special files.

    SRC may also be snapshot/NAME:PATH. DST may then be a volume too, which puts the files back with their owners,
    replaces those of the same name, and deletes none. `volume files` lists the paths of a snapshot.

    Permissions and times are preserved, and links are copied as links. The image does not need tar. If some files
    cannot be copied, the command lists them and exits with status 1.

    \b
    cloudlessctl cp web-x7k2p:/var/log/app.log .
    cloudlessctl cp site/. workload/web:/srv/www
    cloudlessctl cp volume/pgdata:/ - > pgdata.tar
    cloudlessctl cp snapshot/nightly:/2025/a.jpg volume/photos:/2025/a.jpg
    """
    from cloudless.ctl.commands.cp import transfer

    there_from, there_to = transfer.remote(source), transfer.remote(destination)
    if there_to and transfer.snapshot_name(there_to[0]):
        raise usage("a snapshot cannot be changed", "copy into its volume: volume/NAME:PATH")
    if there_from and transfer.snapshot_name(there_from[0]):
        from cloudless.ctl.commands.cp import from_snapshot

        if container or (there_to and not transfer.volume_name(there_to[0])):
            raise usage("a snapshot is copied to this machine or into a volume", "write volume/NAME:PATH as DST")
        if there_to:
            return from_snapshot.put_back(app, there_from, there_to)
        return from_snapshot.download(app, there_from, destination)
    if bool(there_from) is bool(there_to):
        raise usage(
            "exactly one of SRC and DST must be a path in a replica or a volume",
            "write it as REPLICA:PATH, workload/NAME:PATH or volume/NAME:PATH; write a local name that contains a "
            "colon as ./NAME",
        )
    if archive and not (there_to and transfer.volume_name(there_to[0])):
        raise usage("--archive applies only to a copy into a volume", "for an archive with owners, give - as DST")
    if there_to:
        return transfer.upload(app, source, there_to, container=container, keep_owners=archive)
    assert there_from
    return transfer.download(app, there_from, destination, container=container)
