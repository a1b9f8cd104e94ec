"""Implements `user 2fa`, which manages the second factor of logins by password."""

from functools import partial
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import people_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands.login import second_factor as prompts
from cloudless.ctl.commands.people import Name, own_name_and_password
from cloudless.ctl.output import formats
from cloudless.wording import counted

second_factor = group("2fa", "Manage the second factor of logins by password: the codes of an authenticator app.")


@command("enable")
def enable(app: App) -> None:
    """Set up your second factor, or move it to another phone. It ends your other sessions.

    It shows a key for an authenticator app, asks for the app's code, and prints recovery codes. Without a certificate,
    your password comes first, and the code of an earlier app last. Each can be a line of standard input.

    \b
    cloudlessctl user 2fa enable
    """
    name, password = own_name_and_password(app)
    key = prompts.show_new_key(app, name)
    request = pb.EnableSecondFactorRequest(password=password, new_key=key, new_key_code=prompts.read_first_code())
    answer = prompts.send(app, partial(rpc.EnableSecondFactor, app.client), request, name=name)
    app.note(f"The password of {name} now works only with a code. Your other sessions have ended.")
    prompts.show_recovery_codes(app, answer.recovery_codes)


@command("disable")
def disable(app: App) -> None:
    """Turn your second factor off. It ends your other sessions.

    \b
    cloudlessctl user 2fa disable
    """
    name, password = own_name_and_password(app)
    request = pb.DisableSecondFactorRequest(password=password)
    prompts.send(app, partial(rpc.DisableSecondFactor, app.client), request, name=name)
    app.print(f"user/{name} has no second factor")


@command("recovery-codes")
def recovery_codes(app: App) -> None:
    """Print new recovery codes. The earlier ones stop working.

    \b
    cloudlessctl user 2fa recovery-codes
    """
    name, password = own_name_and_password(app)
    request = pb.ReplaceRecoveryCodesRequest(password=password)
    answer = prompts.send(app, partial(rpc.ReplaceRecoveryCodes, app.client), request, name=name)
    prompts.show_recovery_codes(app, answer.recovery_codes)


@command("reset")
def reset(app: App, *, name: Name) -> None:
    """Remove the second factor of a user who has lost it, and end their sessions.

    \b
    cloudlessctl user 2fa reset ann
    """
    rpc.ResetSecondFactor(app.client, pb.ResetSecondFactorRequest(name=name))
    app.print(f"{name} has no second factor and no sessions. The password alone works until they set up a new one.")


@command("require")
def require(
    app: App,
    *,
    off: Annotated[bool, typer.Option("--off", help="Make it optional again.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show whom it would affect.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Require a second factor for every login by password or link, also of guests.

    Users who have none lose their sessions, and set it up at their next login. API tokens, certificates, devices and
    single sign-on are not affected.

    \b
    cloudlessctl user 2fa require --dry-run
    cloudlessctl user 2fa require
    """
    answer = rpc.RequireSecondFactor(app.client, pb.RequireSecondFactorRequest(required=not off, dry_run=dry_run))
    text = f"a second factor {'would be' if dry_run else 'is'} {'optional' if off else 'required'}"
    formats.print_result(app, format, formats.plain(answer), text)
    if answer.users_without:
        app.note(f"# these users have none, and set it up at their next login: {', '.join(answer.users_without)}")
        app.note("# until then, whoever has the password of one of them can set it up in their place")
    if not off:
        ended = f"{'would end' if dry_run else 'ended'} {counted(answer.ended_sessions, 'session')}"
        app.note(f"# {ended} of users without one. Other sessions, API tokens, certificates and devices stay")


second_factor.add(enable, disable, recovery_codes, reset, require)
