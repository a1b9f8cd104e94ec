"""Implements the commands of `user` that invite, remove and readmit users, and set passwords."""

from functools import partial
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.api.v1 import people_pb2 as pb
from cloudless.core.syntax.quantity import parse_age
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.login import passwords
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.user.bindings import Roles, role_bindings
from cloudless.ctl.resources.user.resource import roles
from cloudless.errors import CloudlessError, Conflict, NotFound

Name = Annotated[str, typer.Argument(metavar="NAME")]


@command("invite", may_be_empty=("bindings",))
def invite(
    app: App,
    *,
    name: Name,
    bindings: Roles = (),
    ttl: Annotated[
        str, typer.Option("--ttl", metavar="DURATION", help="Lifetime of the link, at most 30d.  [default: 7d]")
    ] = "",
    reset: Annotated[
        bool, typer.Option("--reset", help="For an existing user: the link replaces the password.")
    ] = False,
    format: options.DataOutput = "table",
) -> None:
    """Create a user, and print a link that works once.

    With the link, the person chooses a password for the console, cloudlessctl and the sites whose login names them.
    Without --role, the person is a guest who uses only such sites, or a device that you add. Browsers log in at the
    console, so it needs an address that they reach: run `user publish-console` once.

    A repeated invitation keeps the roles, unless you give --role. With --role '', the person becomes a guest.

    \b
    cloudlessctl user invite ann --role operator@shop
    cloudlessctl user invite grandma
    cloudlessctl user invite ann --reset
    """
    ttl_ms = positive(parse_age, ttl, "--ttl") if ttl else 0
    if reset and "" in bindings:
        raise usage(
            "--reset cannot take all roles away", f"run `cloudlessctl user remove {name}`, and invite them again"
        )
    wanted = role_bindings(app, [text for text in bindings if text])
    if not (bindings or reset):
        users = rpc.ListUsers(app.client, control_pb2.ListUsersRequest()).users
        wanted = [binding for user in users if user.name == name and not user.revoked for binding in user.bindings]
    request = pb.InvitePersonRequest(name=name, bindings=wanted, ttl_ms=ttl_ms, reset=reset)
    answer = rpc.InvitePerson(app.client, request)
    formats.print_result(app, format, formats.plain(answer), answer.link)
    has = roles(answer.person.bindings) or "no role (a guest)"
    app.note(f"# user/{name} has {has}. The link works once, until {instant(answer.expires_at_ms)}: send it privately")
    if answer.name_reused:
        app.note(f"# a removed user had this name. None of their roles or credentials pass to the new {name}")
    if not reset and (hosts := sorted({site.host for site in answer.person.sites})):
        app.note(f"# these domains already name {name}, and admit whoever uses the link: {', '.join(hosts)}")
    if answer.person.has_second_factor:
        app.note(f"# the link needs a code of their second factor. If that is lost: cloudlessctl user 2fa reset {name}")
    if answer.link.startswith("https:"):
        app.note("# it opens in a browser, or with: cloudlessctl login 'LINK'")
    else:
        app.note("# it works only with: cloudlessctl login 'LINK'")
        app.note("# for a link that opens in a browser, give the console an address, and repeat this command:")
        app.note("#   cloudlessctl user publish-console console.example.org")


@command("publish-console")
def publish_console(app: App, *, host: Annotated[str, typer.Argument(metavar="HOST")]) -> None:
    """Serve the console at a host name, for logins to it and to sites.

    This creates the ingress `console` in the namespace `default`. Anyone can reach its login page. Choose a name that
    never served an application.

    \b
    cloudlessctl user publish-console console.example.org
    """
    from cloudless.api.v1 import ingress_pb2

    host = host.strip().lower().removeprefix("https://").removeprefix("http://").removesuffix("/")
    if rpc.ListPeople(app.client, pb.ListPeopleRequest()).console_url.partition("//")[2].partition(":")[0] == host:
        app.print(f"the console is already at {host}")
        return
    request = ingress_pb2.PutIngressRequest(expected_revision=0)
    request.metadata.name, request.metadata.namespace, request.spec.console = "console", "default", True
    request.spec.rules.add(host=host)
    try:
        rpc.PutIngress(app.client, request)
    except Conflict as error:
        remedy = "change its host with `cloudlessctl edit ingress console -n default`"
        raise Conflict("ingress default/console exists", reason=error.reason, remedy=remedy) from None
    app.print(f"anyone reaches the console's login at {host}, once its DNS record points to an ingress node")
    app.note("# to check it: cloudlessctl describe ingress console -n default")
    app.note("# so that a password alone is not enough there: cloudlessctl user 2fa require")


@command("remove")
def remove(
    app: App,
    *,
    names: options.GroupNames,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would end.")] = False,
    format: options.DataOutput = "table",
) -> int:
    """Remove users and revoke all their access, effective immediately.

    Ends their sessions in the console and at sites, their password, tokens, certificates, devices, S3 keys and open
    invitations, and lists what stays. A user of the identity provider (oidc/NAME) cannot log in until `user readmit`.
    Any other user can be invited again, and starts with nothing. For a lost device, use `user revoke-credential`.

    \b
    cloudlessctl user remove ann --dry-run
    cloudlessctl user remove ann oidc/bob@example.org
    """
    return remove_all(app, names, word="removed", dry_run=dry_run, format=format)


@command("revoke")
def revoke(app: App, *, names: options.GroupNames) -> int:
    """Revoke all access of users, effective immediately. This command is now `user remove`.

    For a lost device, revoke only its credential, with `user revoke-credential`.

    \b
    cloudlessctl user remove ann
    """
    return remove_all(app, names, word="revoked")


def remove_all(app: App, names: tuple[str, ...], *, word: str, dry_run: bool = False, format: str = "table") -> int:
    """Removes each user and prints the result. Continues after a failure, and returns the first one's exit status."""
    code, answers = 0, []
    for name in names:
        try:
            answer = _remove(app, name, dry_run=dry_run)
        except CloudlessError as error:
            is_missing = isinstance(error, NotFound)
            app.note_error(error, f"user {name!r} was not found" if is_missing else error.message)
            code = code or error.exit_code
            continue
        answers.append(formats.plain(answer))
        if format == "table":
            app.print(f"{answer.actor} {f'would be {word}' if dry_run else word}")
            if answer.ended:
                app.note(f"# {'would end' if dry_run else 'ended'}: {', '.join(answer.ended)}")
            for line in answer.remaining:
                app.note(f"# {line}")
    if format != "table":
        formats.print_data(app, format, {"items": answers})
    return code


def _remove(app: App, name: str, *, dry_run: bool) -> pb.RemovePersonResponse:
    return rpc.RemovePerson(app.client, pb.RemovePersonRequest(name=name, dry_run=dry_run))


@command("readmit")
def readmit(app: App, *, name: Name) -> None:
    """Let a removed user of the identity provider log in again. Their sessions and devices do not return.

    \b
    cloudlessctl user readmit oidc/bob@example.org
    """
    rpc.ReadmitPerson(app.client, pb.ReadmitPersonRequest(name=name))
    app.print(f"{name} may log in again")


@command("password")
def password(app: App) -> None:
    """Set your own password, for the console and for sites that name you. It ends your other sessions.

    It is asked for, or read from standard input. Without a certificate, your current password comes first, and the
    code of your second factor last.

    \b
    cloudlessctl user password
    """
    from cloudless.ctl.commands.login import second_factor

    name, current = own_name_and_password(app)
    request = pb.SetPasswordRequest(password=passwords.choose(), current_password=current)
    second_factor.send(app, partial(rpc.SetPassword, app.client), request, name=name)
    app.print(f"user/{name} has a new password")


def own_name_and_password(app: App) -> tuple[str, str]:
    """Returns the user's name and current password. Only a session's user is asked; a certificate needs none."""
    from cloudless.api.v1 import control_pb2

    me = rpc.WhoAmI(app.client, control_pb2.WhoAmIRequest())
    if not me.in_person:
        raise usage(
            "this credential is a token, which has no password", "use your certificate, or `cloudlessctl login`"
        )
    return me.actor.removeprefix("user/"), passwords.read("Current password: ") if me.token_id else ""
