"""Implements `secret`, which manages secrets and their master key. Values come from stdin or files, never from
arguments."""

import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import read_input, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands import kept_settings
from cloudless.ctl.commands.secret import access, master_key, versions
from cloudless.ctl.commands.secret.versions import Expires, Immutable
from cloudless.ctl.resources.secret.resource import STUB
from cloudless.errors import InvalidArgument

secret = group("secret", "Manage secrets and their master key.")
_Labels = Annotated[tuple[str, ...], options.label("secret")]
_Audiences = Annotated[
    tuple[str, ...],
    typer.Option(
        "--audience", metavar="NAME", help="Workload or token audience that may read it; repeatable. '': none."
    ),
]
create = group("create", "Create a secret, or change its values. Keys and settings that you do not name stay.")


@command("registry", may_be_empty=("audiences",))
def registry(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    server: Annotated[
        str,
        typer.Option(
            "--server", metavar="HOST[/PATH]", help="Registry host, with an optional path prefix.  [default: docker.io]"
        ),
    ] = "",
    username: Annotated[str, typer.Option("--username", metavar="NAME", help="Registry username.")] = "",
    password_stdin: Annotated[
        bool, typer.Option("--password-stdin", help="Read the password from stdin instead of prompting.")
    ] = False,
    file: Annotated[
        str, options.path("--from-file", allow_dash=True, help="Use all credentials in a Docker config.json.")
    ] = "",
    labels: _Labels = (),
    audiences: _Audiences = (),
    immutable: Immutable = False,
    expires: Expires = "",
    replace: kept_settings.Replace = False,
) -> None:
    """Create or replace registry credentials.

    They are used to pull the images of workloads that name the secret in spec.imagePullSecrets. A new password
    keeps the server and the username, unless you give them.

    \b
    cloudlessctl secret create registry regcred --server ghcr.io --username bot --password-stdin < token.txt
    cloudlessctl secret create registry regcred --from-file ~/.docker/config.json
    """
    from cloudless.core.secret import REGISTRY
    from cloudless.core.syntax import registry_credentials as registries

    if file and (username or password_stdin):
        raise usage("--from-file already provides usernames and passwords", "leave out --username and --password-stdin")
    before: Any = None if file or (server and username) else kept_settings.stored(app, STUB, name)
    keeps = before is not None and any(entry.key == registries.USERNAME for entry in before.entries)
    if file:
        data = {registries.CONFIG: read_input(file)}
    elif not (username or keeps):
        raise usage("no username was given", "give --username and --password-stdin, or --from-file")
    elif keeps and (audiences or before.audiences or before.type != REGISTRY):  # then no single value can change
        raise usage(f"this replaces all values of secret {name}", "give --server and --username too")
    else:
        given = {registries.SERVER: server or ("" if keeps else "docker.io"), registries.USERNAME: username}
        data = {key: text.encode() for key, text in given.items() if text}
        data[registries.PASSWORD] = _password(from_stdin=password_stdin)
        if keeps:
            versions.change(app, name, labels=labels, immutable=immutable, expires=expires, data=data)
            app.print(f"  it keeps its {' and '.join(key for key in given if key not in data)}")
            return
    _put(app, name, labels, REGISTRY, data, audiences=audiences, immutable=immutable, expires=expires, replace=replace)


@command("generic", may_be_empty=("audiences",))
def generic(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    files: Annotated[
        tuple[str, ...],
        typer.Option(
            "--from-file",
            metavar="[KEY=]FILE",
            help="Read a value from a file, or from stdin (KEY=-). KEY defaults to the file name.",
        ),
    ] = (),
    lists: Annotated[
        tuple[str, ...], typer.Option("--from-env-file", metavar="FILE", help="KEY=VALUE lines; repeatable.")
    ] = (),
    literals: Annotated[tuple[str, ...], typer.Option("--from-literal", metavar="LITERALS", hidden=True)] = (),
    labels: _Labels = (),
    audiences: _Audiences = (),
    immutable: Immutable = False,
    expires: Expires = "",
    replace: kept_settings.Replace = False,
) -> None:
    """Create a secret with arbitrary values, or set some of its values.

    A workload reads them as files from a volume such as `{name: db, secret: {name: db}}`. The other keys, labels,
    audiences and expiry of an existing secret stay, unless a flag changes them; --label KEY- removes a label.

    \b
    cloudlessctl secret create generic db --from-file password.txt --from-file ca=/etc/ssl/db-ca.pem
    printf %s "$PASSWORD" | cloudlessctl secret create generic db --from-file password=-
    cloudlessctl secret create generic db --from-file password=- --audience billing --expires 90d
    """
    from cloudless.core.secret import OPAQUE

    if literals:
        key = literals[0].partition("=")[0]
        raise usage(
            "--from-literal is not supported: other users of this machine can read command-line arguments",
            f"pipe the value in: --from-file {key}=-",
        )
    if sum(file.endswith("=-") or file == "-" for file in files) + lists.count("-") > 1:
        raise usage("only one value can be read from stdin")
    data = {key: value for file in lists for key, value in _lines(file)}
    for file in files:
        key, _, path = file.rpartition("=")
        data[key or Path(path).name] = read_input(path)
    if not data:
        raise usage("no values were given", "give --from-file or --from-env-file")
    _put(app, name, labels, OPAQUE, data, audiences=audiences, immutable=immutable, expires=expires, replace=replace)


@command("tls", may_be_empty=("audiences",))
def tls(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    cert: Annotated[str, typer.Option("--cert", metavar="FILE", help="The certificate chain (PEM).")],
    key: Annotated[str, typer.Option("--key", metavar="FILE", help="Its key (PEM).")],
    labels: _Labels = (),
    audiences: _Audiences = (),
    immutable: Immutable = False,
    expires: Expires = "",
    replace: kept_settings.Replace = False,
) -> None:
    """Create or replace a TLS certificate and its key.

    \b
    cloudlessctl secret create tls web-tls --cert fullchain.pem --key privkey.pem
    """
    from cloudless.core.secret import TLS

    data = {"tls.crt": read_input(cert), "tls.key": read_input(key)}
    _put(app, name, labels, TLS, data, audiences=audiences, immutable=immutable, expires=expires, replace=replace)


_DELETE = "Delete secrets. Images that were already pulled stay on their nodes."
create.add(generic, registry, tls)
secret.add(create, get_.lister("secrets"), delete_.deleter("secret", _DELETE, "regcred"))
secret.add(describe_.describer("secret", "Show the details of secrets, without their values.", "regcred"))
secret.add(versions.update, versions.history, versions.rollback, master_key.show, master_key.rotate, master_key.migrate)
secret.add(access.token, access.tokens, access.revoke, access.get)


def _put(
    app: App,
    name: str,
    labels: tuple[str, ...],
    type: str,
    data: Mapping[str, bytes],
    *,
    audiences: tuple[str, ...],
    immutable: bool,
    expires: str,
    replace: bool,
) -> None:
    """Creates or changes a secret, keeping the keys and settings that no flag names, and prints the result."""
    from cloudless.core.secret import REGISTRY
    from cloudless.core.spec import Metadata
    from cloudless.resources.secret.manifest import SecretManifest

    before = kept_settings.stored(app, STUB, name)
    others = {entry.key for entry in before.entries} - data.keys() if before else set()
    if others and not replace and not type == before.type == REGISTRY:  # those keys are one login in two forms
        if audiences or before.audiences or before.type != type or 0 < before.expires_at_ms <= app.clock.now_ms():
            raise usage(  # then no single value can change
                f"nothing was changed: secret/{name} would lose {', '.join(sorted(others))}",
                "give those values too, or add --replace to delete them",
            )
        versions.change(app, name, labels=labels, immutable=immutable, expires=expires, data=data)
        kept_settings.show_others(app, others, replaced=False)
        return
    metadata = Metadata(name, app.namespace, kept_settings.labels_after(before, labels))
    expires_at_ms = versions.expiry_ms(app, expires) if expires else 0
    audiences = tuple(filter(None, audiences or (before.audiences if before else ())))
    if before is not None:
        immutable = immutable or before.immutable
        expires_at_ms = expires_at_ms if expires else versions.kept_expiry_ms(app, before)
    document = SecretManifest("the command", 0, metadata, type, data, audiences, immutable, expires_at_ms)
    app.fabric.check_schemas([document])  # an older one would store the secret without its restrictions
    answer = STUB.put(app, document)
    app.print(f"secret/{name} {'configured' if answer.changed == 'updated' else answer.changed}")
    versions.show_settings(app, answer.secret)
    kept_settings.show_others(app, others, replaced=True)
    if answer.removed_audiences:
        rest = "" if audiences else "; every workload of the namespace may use it now"
        app.note(f"warning: these audiences were removed: {', '.join(answer.removed_audiences)}{rest}")


def _lines(file: str) -> Iterator[tuple[str, bytes]]:
    """Yields the keys and values of a file in the format of `docker run --env-file`."""
    for number, line in enumerate(read_input(file).splitlines(), 1):
        if line.strip() and not line.lstrip().startswith(b"#"):
            key, equals, value = line.partition(b"=")
            if not equals:
                raise InvalidArgument(f"{file}:{number}: expected KEY=VALUE", remedy="write one pair per line")
            yield key.strip().decode("utf-8", "replace"), value


def _password(*, from_stdin: bool) -> bytes:
    """Reads a non-empty password from standard input or a terminal prompt."""
    if from_stdin:
        # As in `docker login`, strip the trailing newline that echo and editors add.
        password = sys.stdin.buffer.read().removesuffix(b"\n").removesuffix(b"\r")
    elif sys.stdin.isatty():
        password = str(typer.prompt("Password", hide_input=True, err=True)).encode()
    else:
        raise usage("no password was given", "pipe it in, with --password-stdin")
    if not password:
        raise usage("the password is empty")
    return password
