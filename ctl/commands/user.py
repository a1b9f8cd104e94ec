"""Implements `user`, which manages users, their role bindings and their credentials."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import credentials, people
from cloudless.ctl.commands import get as get_
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.user.bindings import Roles, role_bindings
from cloudless.ctl.resources.user.resource import roles
from cloudless.errors import InvalidArgument

user = group(
    "user",
    "Manage users, their roles and their credentials.",
    headings={
        "Users": ("list", "invite", "put", "remove", "readmit", "publish-console"),
        "Credentials": ("credentials", "revoke-credential", "token", "password", "2fa", "restore-access"),
        "Your own access": ("whoami", "can-i"),
    },
)


@command("put")
def put(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    bindings: Roles,
    out: Annotated[
        str,
        typer.Option("--out", metavar="FILE", help="Create a key and certificate, and write them to a contexts file."),
    ] = "",
    pem: Annotated[
        str,
        typer.Option(
            "--pem",
            metavar="DIR",
            help="Like --out, but write ca.pem, certificate.pem and key.pem to a new directory.",
        ),
    ] = "",
    ttl: Annotated[
        str, typer.Option("--ttl", metavar="DURATION", help="Certificate lifetime.  [default: the coordinator's]")
    ] = "",
    description: Annotated[
        str,
        typer.Option(
            "--description", metavar="TEXT", help="Tells the certificate apart in `user credentials`.  [default: FILE]"
        ),
    ] = "",
) -> None:
    """Create a user, or replace a user's roles.

    --out creates a key and certificate and writes them to a file, which the user imports with `cloudlessctl config
    import FILE`. The file contains a private key: transfer it securely. --pem writes PEM files for other clients, such
    as Prometheus.

    \b
    cloudlessctl user put ann --role operator@shop --out ann.yaml
    cloudlessctl user put tina --role tasks@shop
    cloudlessctl user put prometheus --role viewer --pem prometheus/
    """
    request = control_pb2.PutUserRequest(
        name=name, bindings=role_bindings(app, bindings), ttl_ms=positive_duration_ms(ttl, "--ttl")
    )
    if out and pem:
        raise usage("--out and --pem are mutually exclusive", "omit one of them")
    if not (out or pem):
        answer = rpc.PutUser(app.client, request)
        app.print(f"user/{name} has {roles(answer.user.bindings)}")
        return
    path = Path(out or pem).expanduser()
    if path.exists():
        raise InvalidArgument(f"{path} exists", remedy="choose another path, or remove it first")
    request.description = description or path.name.encode(errors="replace")[:64].decode(errors="ignore")
    _put_with_key(app, name, request, path, pem=bool(pem))


def _put_with_key(app: App, name: str, request: control_pb2.PutUserRequest, path: Path, *, pem: bool) -> None:
    """Puts the user with a new private key, and writes the credentials as a context or PEM files."""
    from cloudless.contexts import Context, Contexts
    from cloudless.host.files import write_private
    from cloudless.identity import csr, keys
    from cloudless.identity.spiffe import USER, SpiffeId

    mine = app.context
    key = keys.new_private_key()
    request.csr_der = csr.make_csr(key, SpiffeId(mine.trust_domain, USER, name))
    with _written_first(path, keys.key_pem(key), pem=pem):
        answer = rpc.PutUser(app.client, request)
        if pem:
            write_private(path / "ca.pem", answer.trust_bundle_pem.encode())
            write_private(path / "certificate.pem", answer.certificate_chain_pem.encode())
        else:
            context = Context(
                name=f"{name}@{mine.trust_domain}",
                coordinators=mine.coordinators,
                trust_domain=mine.trust_domain,
                namespace=_home([binding.namespace for binding in request.bindings], mine.namespace),
                user=name,
                certificate=answer.certificate_chain_pem,
                key=keys.key_pem(key).decode(),
                bundle=answer.trust_bundle_pem,
            )
            Contexts().merge(context, make_current=True).save(path)
    app.print(f"user/{name} has {roles(answer.user.bindings)}")
    app.note(f"# {path} holds the key and a certificate valid until {instant(answer.expires_at_ms)}")


@contextmanager
def _written_first(path: Path, key: bytes, *, pem: bool) -> Iterator[None]:
    """Writes the key before it is granted any rights, so that a failed write grants none. Removes the files on failure,
    so that the command can be rerun."""
    from cloudless.host.files import make_private_directory, write_private

    folder = path if pem else path.parent
    if pem or not folder.exists():
        make_private_directory(folder)
    try:
        write_private(path / "key.pem" if pem else path, key)
        yield
    except BaseException:
        if pem:
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)
        raise


def _home(namespaces: Sequence[str], preferred: str) -> str:
    """Returns the default namespace of the new context: one in which the user has a role."""
    return preferred if {"*", preferred} & set(namespaces) else namespaces[0]


@command("list")
def list_(app: App, *, format: options.Output = "table", no_headers: options.NoHeaders = False) -> None:
    """List users, with their roles and credentials.

    Users of the identity provider appear as oidc/NAME, while they have a session or a device, or a site names them.

    \b
    cloudlessctl user list
    cloudlessctl describe user ann
    """
    get_.show(app, ("users",), format=format, no_headers=no_headers)


@command("whoami")
def whoami(app: App, *, format: options.DataOutput = "table") -> None:
    """Show your user name and roles.

    \b
    cloudlessctl user whoami
    """
    answer = rpc.WhoAmI(app.client, control_pb2.WhoAmIRequest())
    if format != "table":
        formats.print_data(app, format, formats.plain(answer))
        return
    app.print(f"{answer.id or answer.actor}\nroles: {roles(answer.bindings) or 'none'}")
    if answer.token_id:
        app.print(f"token {answer.token_id} until {instant(answer.token_expires_at_ms)}")
    else:
        app.print(f"certificate until {instant(answer.certificate_expires_at_ms)}")


user.add(
    list_,
    people.invite,
    put,
    people.password,
    credentials.credentials,
    credentials.revoke_credential,
    people.remove,
    people.readmit,
    people.publish_console,
    whoami,
)
user.add_lazy("token", "auth:token")
user.add_lazy("2fa", "second_factor:second_factor")
user.add_lazy("can-i", "auth:can_i")
user.add_lazy("restore-access", "admin_context:admin_context")
