"""Updates the contexts file after a successful command: renews the certificate and saves coordinator addresses.

A user's certificate is renewed before it expires and keeps its key. Failures are reported only with -v, because the
command has succeeded and the next one retries. The certificate is parsed once; its validity period is then cached in
the contexts file.
"""

import os
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.times import instant
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.contexts import Context, Contexts

TIMEOUT_MS: Final = 2_000


def renew_if_due(app: App) -> None:
    """Renews the certificate of the context in use after two thirds of its lifetime, and saves it. A contexts file that
    belongs to somebody else, or cannot be written, is left alone."""
    if app.context.has_token or app.clock.now_ms() < app.context.renew_at_ms() or not _owns_contexts_file(app):
        return
    cause = _renew(app)
    if cause and app.settings.verbose:
        app.note(f"# the certificate was not renewed: {cause}")


def renew_or_explain(app: App) -> str:
    """Renews the certificate like `renew_if_due`, and returns why a due certificate was not renewed, or ""."""
    if app.context.has_token:
        return ""
    save_rotated(app)  # the command's calls may have replaced an expired certificate
    try:
        _learn_times(app)
    except CloudlessError as error:
        return str(error)
    if not app.context.renew_at_ms() <= app.clock.now_ms() < app.context.expires_at_ms:
        return ""
    return (
        _renew(app)
        if _owns_contexts_file(app)
        else f"{app.config_path} belongs to another user or is in a read-only directory"
    )


def _renew(app: App) -> str:
    """Renews and saves the certificate. Returns the error message, or ""."""
    used = app.context
    try:
        fresh = _renewed(app, app.clock.now_ms())
        if fresh is not None:
            _save(app, used, fresh)
            app.context = fresh
    except (CloudlessError, OSError, ValueError) as error:
        return str(error)
    return ""


def save_learnt(app: App) -> None:
    """Saves the coordinator addresses that the fabric reported in the context in use. Like a renewal, it skips a file
    that is not ours and fails silently."""
    if not app.learnt or not _owns_contexts_file(app):
        return
    from cloudless import contexts
    from cloudless.discovery.choice import is_elsewhere

    used, learnt = app.context, app.learnt

    def change(latest: Contexts) -> Contexts | None:
        """Returns the contexts with the new addresses, or None if the stored ones have changed meanwhile."""
        present = latest.get(used.name)
        if present.coordinators != used.coordinators:
            return None  # another command or the user has changed them
        return latest.merge(replace(present, coordinators=learnt))

    try:
        contexts.update(app.config_path, change)
        moved_from = app.client.moved_from
        gone = [address for address in moved_from if address not in learnt]
        # A coordinator that is just starting may be found on localhost, although its address is the same.
        if gone or (moved_from and is_elsewhere(learnt[0])):
            former = gone or moved_from
            app.note(
                f"the coordinator's address has changed from {', '.join(former)} to {learnt[0]}; "
                f"saved in context {used.name}"
            )
        elif app.settings.verbose:
            app.note(f"# the coordinators of context {used.name} are now {', '.join(learnt)}")
    except (CloudlessError, OSError, ValueError) as error:
        if app.settings.verbose:
            app.note(f"# the coordinators' addresses were not saved: {error}")


def save_rotated(app: App) -> None:
    """Saves the trust bundle and the certificate that the client obtained after a CA rotation or an expiry. Like a
    renewal, it skips a file that is not ours and fails silently."""
    if app.rotated is None:
        return
    from cloudless import contexts

    used, fresh = app.context, app.rotated

    def updated(context: Context) -> Context:
        """Returns the context with the new trust bundle, and with the new certificate if its key is the same."""
        context = replace(context, bundle=fresh.bundle_pem.decode())
        if not fresh.chain_pem or context.key != used.key:
            return context
        return replace(
            context,
            certificate=fresh.chain_pem.decode(),
            not_before_ms=fresh.not_before_ms,
            expires_at_ms=fresh.expires_at_ms,
        )

    def change(latest: Contexts) -> Contexts | None:
        """Returns the contexts with the new credentials, or None if the stored bundle has changed meanwhile."""
        present = latest.get(used.name)
        return latest.merge(updated(present)) if present.bundle == used.bundle else None

    app.context = updated(used)
    try:
        if _owns_contexts_file(app):
            contexts.update(app.config_path, change)
    except (CloudlessError, OSError, ValueError) as error:
        if app.settings.verbose:
            app.note(f"# the new trust bundle was not saved: {error}")


def _owns_contexts_file(app: App) -> bool:
    """Returns whether the contexts file belongs to this user and its directory is writable."""
    path = app.config_path
    try:
        ours = not hasattr(os, "geteuid") or path.stat().st_uid == os.geteuid()
    except OSError:
        return False
    return ours and os.access(path.parent, os.W_OK)


def _learn_times(app: App) -> bool:
    """Parses the certificate's validity period unless it is cached. Returns whether it did."""
    if app.context.expires_at_ms:
        return False
    from cloudless.identity import csr

    info = csr.read_certificate(app.context.certificate.encode())
    app.context = replace(app.context, not_before_ms=info.not_before_ms, expires_at_ms=info.expires_at_ms)
    return True


def _renewed(app: App, now_ms: int) -> Context | None:
    """Returns the context with a new certificate, or with the newly parsed validity of one that is not due yet. Returns
    None if the certificate has expired and cannot be renewed."""
    from cloudless.identity import csr, keys

    learnt = _learn_times(app)
    context = app.context
    if learnt and now_ms < context.renew_at_ms():
        return context
    if now_ms >= context.expires_at_ms:
        return None
    present = context.credentials()
    key = keys.load_key_pem(present.key_pem)
    request = control_pb2.RenewUserCertificateRequest(csr_der=csr.make_csr(key, present.spiffe_id))
    answer = rpc.RenewUserCertificate(app.client, request, timeout_ms=TIMEOUT_MS)
    renewed = present.renewed(answer.certificate_chain_pem.encode())
    if app.settings.verbose:
        app.note(f"# the certificate was renewed until {instant(renewed.expires_at_ms)}")
    return replace(
        context,
        certificate=answer.certificate_chain_pem,
        not_before_ms=renewed.not_before_ms,
        expires_at_ms=renewed.expires_at_ms,
    )


def _save(app: App, used: Context, fresh: Context) -> None:
    """Saves the new certificate into the file's current contents, which another command may have changed."""
    from cloudless import contexts

    def change(latest: Contexts) -> Contexts | None:
        """Returns the contexts with the new certificate, or None if the stored one has changed meanwhile."""
        present = latest.get(used.name)
        if present.certificate != used.certificate:
            return None
        return latest.merge(
            replace(
                present,
                certificate=fresh.certificate,
                not_before_ms=fresh.not_before_ms,
                expires_at_ms=fresh.expires_at_ms,
            )
        )

    contexts.update(app.config_path, change)
