"""Defines the commands `login` and `logout`."""

import dataclasses
import sys
from typing import TYPE_CHECKING, Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import auth_pb2
from cloudless.contexts import Context, Contexts
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.config import change_contexts
from cloudless.ctl.commands.login import ci_tokens, flows, second_factor, trust
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.user.resource import roles
from cloudless.errors import FailedPrecondition, NotFound, Unauthenticated
from cloudless.resources.access.invitations import parse_link

if TYPE_CHECKING:
    from cloudless.api.v1 import login_pb2


@command("login")
def login(
    app: App,
    *,
    address: Annotated[str, typer.Argument(metavar="[HOST[:PORT] | LINK]", show_default=False)] = "",
    user: Annotated[str, typer.Option("--user", metavar="NAME", help="Log in with this user's password.")] = "",
    ca_file: Annotated[str, typer.Option("--ca-file", metavar="FILE", help="The fabric's trust bundle.")] = "",
    ca_hash: Annotated[
        str, typer.Option("--ca-hash", metavar="sha256:HEX", help="Hash of the fabric's root certificate.")
    ] = "",
    browser: Annotated[
        bool, typer.Option("--browser", help="Log in with a browser on this machine instead of a device code.")
    ] = False,
    port: Annotated[
        int, typer.Option("--port", min=0, max=65535, help="Local port for the redirect of --browser; 0: any.")
    ] = 0,
    ci: Annotated[bool, typer.Option("--ci", help="Log a CI job in with the ID token of its CI system.")] = False,
    audience: Annotated[
        str, typer.Option("--audience", help="With --ci on GitHub Actions: the setting oidc.ci_audience, if not HOST.")
    ] = "",
) -> None:
    """Log in with an invitation, a password or an identity provider.

    With the LINK of an invitation, you choose a password; `-` reads the link from standard input. With a provider, it
    prints a link and a code to confirm in a browser on any device. It then stores an expiring token in a context, and
    selects that context. The first login needs a link, or a coordinator's address and --ca-file or --ca-hash; later
    ones use the current context. A context with a certificate is never replaced.

    The code of a second factor is asked for after the password, or read from the next line of standard input.

    With --ci it needs no browser and no stored secret. On GitHub Actions, give the job the permission
    `id-token: write`. On GitLab and other systems, put the job's ID token into CLOUDLESS_ID_TOKEN.

    \b
    cloudlessctl login 'https://console.example.org/invitation#...'
    cloudlessctl login fabric.example.com --ca-file ca.pem --user ann
    cloudlessctl login fabric.example.com --ca-file ca.pem
    cloudlessctl login
    cloudlessctl login --browser
    cloudlessctl login fabric.example.com --ca-file ca.pem --ci
    """
    if ci and browser:
        raise usage("--ci and --browser exclude each other", "remove one")
    if audience and not ci:
        raise usage("--audience applies only to a CI job", "add --ci")
    invitation = ""
    if address == "-" or "://" in address:
        invitation, address, ca_hash = parse_link(sys.stdin.readline(4096) if address == "-" else address)
    if sum(map(bool, (invitation, user, ci or browser))) > 1:
        raise usage("a link, --user, and --ci or --browser exclude each other", "give one")
    if not address and (ca_file or ca_hash or not app.contexts.contexts):
        raise usage("the fabric's address is missing", "run `cloudlessctl login HOST[:PORT] --ca-file FILE`")
    fabric = trust.first_contact(address, ca_file=ca_file, ca_hash=ca_hash) if address else _stored(app)
    app.contexts  # noqa: B018 (an unreadable file should fail before the user logs in)
    if invitation:
        result = flows.by_invitation(app, fabric, invitation)
    elif user or (fabric.user.startswith("user/") and not (ci or browser)):
        result = flows.by_password(app, fabric, user or fabric.user.removeprefix("user/"))
    elif ci:
        host = next(iter(fabric.coordinators), "").rpartition(":")[0]
        result = flows.by_ci_token(app, fabric, ci_tokens.of_job(app.environment, audience=audience or host))
    else:
        result = flows.by_browser(app, fabric, port=port) if browser else flows.by_device_code(app, fabric)
    second_factor.show_recovery_codes(app, result.recovery_codes)
    context = _context_of(fabric, result)

    def store(contexts: Contexts) -> Contexts:
        """Returns the contexts with the new login as current, under the name of one that it replaces."""
        nonlocal context
        earlier = [known for known in contexts.contexts if known.is_replaced_by(context)]
        if earlier:
            known = next((ctx for ctx in earlier if ctx.name == fabric.name), earlier[0])
            context = dataclasses.replace(context, name=known.name, namespace=known.namespace)
        return contexts.add(context := dataclasses.replace(context, name=contexts.name_for(context)), make_current=True)

    change_contexts(app, store)
    token = result.token
    app.print(
        f"Logged in as {token.owner} ({roles(token.bindings) or 'no role'}) until {instant(token.expires_at_ms)}."
    )
    app.print(f"The current context is {context.name}.")


@command("logout")
def logout(app: App) -> None:
    """Revoke the token of a login, and remove it from its context.

    The context remains for the next `cloudlessctl login`. Your session at the identity provider is not ended.

    \b
    cloudlessctl logout
    """
    context = app.context = _stored(app)  # not a token from the environment
    if not context.is_from_login:
        raise FailedPrecondition(
            f"context {context.name!r} is not from a login",
            reason="NotLoggedIn",
            remedy="select another one with --context, or remove it with `cloudlessctl config delete-context`",
        )
    if context.token:
        request = auth_pb2.RevokeApiTokenRequest(id=context.token.partition("_")[2].partition("_")[0])
        try:
            rpc.RevokeApiToken(app.client, request)
        except (Unauthenticated, NotFound) as error:
            if error.reason not in ("TokenUnknown", "TokenExpired", "ApiTokenNotFound"):
                raise
        change_contexts(app, lambda contexts: contexts.merge(contexts.get(context.name).with_token("")))
    app.print(f"Logged out of {context.name}.")


def _stored(app: App) -> Context:
    """Returns the selected context as the contexts file has it, without a token from the environment."""
    return app.contexts.get(app.settings.text("context", "CLOUDLESS_CONTEXT"))


def _context_of(fabric: Context, result: login_pb2.LoginResult) -> Context:
    """Returns the new context for a successful login."""
    owner, namespaces = result.token.owner, [binding.namespace for binding in result.token.bindings]
    return Context(
        name=owner.partition("/")[2],
        coordinators=tuple(dict.fromkeys((*fabric.coordinators, *result.coordinators))),
        trust_domain=fabric.trust_domain,
        namespace="default" if {"*", "default"} & set(namespaces) or not namespaces else namespaces[0],
        user=owner,
        bundle=result.trust_bundle_pem,
        token=result.bearer_token,
    )
