"""Implements `machine trust`, which replaces the release key that machines have pinned. It needs root on each, because
the fabric's API alone must not decide whose code a machine runs."""

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import upgrade_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.machine import ssh
from cloudless.ctl.output import formats
from cloudless.errors import CloudlessError
from cloudless.release import metadata

if TYPE_CHECKING:
    from cloudless.release.signing import Key

# Pins the root on standard input. $1: the pin. $2: the directory that the installer and the updater lock.
PIN: Final = (
    'set -e; [ -e "$1" ] || { echo "this machine has no signed release, so it pins no key" >&2; exit 1; }; '
    'exec 9<"$2"; flock -w 600 9; umask 022; cat >"$1.new"; [ -s "$1.new" ]; '
    'if cmp -s "$1" "$1.new"; then rm "$1.new"; echo unchanged; '
    'else sync "$1.new"; mv "$1.new" "$1"; sync "${1%/*}"; echo replaced; fi'
)
_PIN_ARGUMENTS: Final = (str(metadata.PINNED_ROOT), "/etc/systemd/system")


@command("trust")
def trust(
    app: App,
    *,
    hosts: Annotated[tuple[str, ...], typer.Argument(metavar="[[USER@]HOST[:PORT]]...")] = (),
    new_key: Annotated[
        bool, typer.Option("--new-key", help="First replace this computer's key, which is kept beside the new one.")
    ] = False,
    print_line: Annotated[
        bool, typer.Option("--print", help="Print a command for the owner of a machine that you cannot reach.")
    ] = False,
    format: options.DataOutput = "table",
) -> int:
    """Make machines trust your release key, and no other.

    Use it when the release key is lost or stolen. The old key is not needed, and nothing restarts. If this computer
    has no key, one is generated. Name every machine, then run `cloudlessctl upgrade`, so that new machines get the new
    key too. Without a host, it lists the key that each machine trusts.

    \b
    cloudlessctl machine trust me@vps.example.org pi@192.168.1.20
    cloudlessctl machine trust
    """
    from cloudless.release import signing

    for host in hosts:
        ssh.destination(host)
    if print_line and hosts:
        raise usage("--print takes no host", "omit one of them")
    path = signing.key_path()
    if not (hosts or print_line or new_key):
        _list(app, metadata.key_id(signing.load_key(path).root) if path.exists() else "", format)
        return 0
    key = _key(app, path, new=new_key)
    key_id, results, code = metadata.key_id(key.root), dict[str, str](), 0
    if print_line:
        line = (
            f"printf %s {shlex.quote(key.root.decode())} | sudo {shlex.join(['sh', '-c', PIN, 'sh', *_PIN_ARGUMENTS])}"
        )
        formats.print_result(app, format, {"key": key_id, "command": line}, line)
        return 0
    for host in hosts:
        try:
            with ssh.connected(host) as remote:
                results[host] = remote.run(PIN, *_PIN_ARGUMENTS, stdin=key.root.decode()).strip()
        except CloudlessError as error:
            app.note_error(error, f"{host} still trusts its old key: {error.message}")
            results[host], code = "failed", code or error.exit_code
    words = {"replaced": "now trusts only", "unchanged": "already trusts"}
    lines = [f"{host} {words[result]} the key {key_id}" for host, result in results.items() if result in words]
    formats.print_result(app, format, {"key": key_id, "machines": results}, *lines)
    if set(results.values()) == {"unchanged"}:
        app.note("# nothing was changed. If this key is the one that was stolen, add --new-key")
    else:
        app.note("# `cloudlessctl machine trust` lists the machines that remain. Then run `cloudlessctl upgrade`")
    return code


def _key(app: App, path: Path, *, new: bool) -> Key:
    """Returns this computer's release key, generating one if needed. With `new`, it first sets the old one aside."""
    from cloudless.release import signing

    if new and path.exists():
        aside = path.with_name(f"{path.name}.{metadata.key_id(signing.load_key(path).root)}")
        path.rename(aside)
        app.note(f"the earlier key is kept as {aside}; leave --new-key out for further machines")
    if not path.exists():
        app.note(f"generating your release key, {path}. Back it up: machines accept upgrades only from this key")
    return signing.ensure_key(path)


def _list(app: App, own: str, format: str) -> None:
    """Prints the release key that each machine trusts, and whether it is `own`."""
    answer = rpc.GetUpgrade(app.client, upgrade_pb2.GetUpgradeRequest(omit_machines=True))
    found = [(machine, trusted.key_id) for trusted in answer.trusted_keys for machine in trusted.machines]
    values = [{"machine": machine, "key": key_id, "yours": key_id == own} for machine, key_id in sorted(found)]
    rows = [(value["machine"], value["key"], "yes" if value["yours"] else "no") for value in values]
    formats.print_list(app, format, values, ("MACHINE", "KEY", "YOURS"), rows, empty="no machine pins a release key")
    if answer.release_key_id and answer.release_key_id != own:
        app.note(f"# new machines get the key {answer.release_key_id}, which this computer does not have")
