"""Asks for the code of a second factor when a call needs one, and shows a new key and recovery codes."""

import shutil
import sys
from collections.abc import Callable, Sequence
from typing import Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.commands.login import passwords
from cloudless.errors import CloudlessError
from cloudless.identity import totp

_RETRIES: Final = 2  # of a mistyped code, on a terminal


def send[Response](app: App, call: Callable[[Any], Response], request: Any, *, name: str) -> Response:
    """Sends the request, and sends it again with the code or the new key that the coordinator asks for."""
    retries_left = _RETRIES if sys.stdin.isatty() else 0
    while True:
        try:
            return call(request)
        except CloudlessError as error:
            reason = error.reason
            if reason in (totp.CODE_REFUSED, totp.NEW_KEY_REFUSED) and retries_left:
                retries_left -= 1
                app.note(f"{error.message.capitalize()}.")
            elif reason not in (totp.CODE_NEEDED, totp.SETUP_NEEDED):
                raise
        if reason == totp.SETUP_NEEDED:
            app.note("This fabric requires a second factor, so you set one up now.")
            request.new_key = show_new_key(app, name)
        if reason in (totp.SETUP_NEEDED, totp.NEW_KEY_REFUSED):
            request.new_key_code = read_first_code()
        else:
            prompt = "Code from your authenticator app, or a recovery code: "
            request.code = passwords.read(prompt, what="code from your authenticator app")


def show_new_key(app: App, name: str) -> str:
    """Generates a TOTP key, prints it with a QR code on a terminal, and returns it."""
    key = totp.new_key()
    app.note("Add this key to an authenticator app.")
    if sys.stdout.isatty():
        from cloudless.ctl.commands.join import qr_code

        app.print(qr_code(totp.uri(key, name=name), columns=shutil.get_terminal_size().columns))
    app.print(f"Key: {key}")
    sys.stdout.flush()  # a script reads the key before it answers
    return key


def read_first_code() -> str:
    """Prompts for the code that the authenticator app shows for the new key, and returns it."""
    return passwords.read("Code that the app shows for the new key: ", what="code for the new key")


def show_recovery_codes(app: App, codes: Sequence[str]) -> None:
    if codes:
        app.note("Keep these recovery codes away from your phone. Each replaces a code once, and is not shown again.")
        app.print("\n".join(codes))
