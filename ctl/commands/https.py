"""Implements `domain https`, which chooses the ACME CA of public names and records the agreement to its terms."""

from pathlib import Path
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.api.v1 import problem_pb2
from cloudless.core.access.certificate import LETS_ENCRYPT, terms_of
from cloudless.core.syntax import saved_text
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.terminal import questions

_CA_BYTES_MAX: Final = 64 * 2**10

AgreeToTerms = Annotated[
    bool, typer.Option("--agree-to-terms", help="Agree to the terms of the CA, by default Let's Encrypt; for an admin.")
]
Directory = Annotated[
    str, typer.Option("--acme-directory", metavar="URL", help="Another ACME CA, or Let's Encrypt's staging one.")
]
CaFile = Annotated[Path | None, typer.Option("--ca-file", metavar="FILE", help="PEM root that verifies that URL.")]


@command("https", may_be_empty=("contact",))
def https(
    app: App,
    *,
    agree_to_terms: AgreeToTerms = False,
    directory: Directory = "",
    ca_file: CaFile = None,
    contact: Annotated[
        str | None, typer.Option("--contact", metavar="EMAIL", help="Address of the account at the CA; '' removes it.")
    ] = None,
    off: Annotated[bool, typer.Option("--off", help="Withdraw the agreement; certificates then expire.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Show or choose the CA that issues the certificates of public names.

    The fabric stores the choice, and nothing restarts. It then orders a certificate for each public name that it
    routes, and the CA publishes those names. Only what the flags name changes. A CA in a coordinator's settings takes
    precedence.

    \b
    cloudlessctl domain https
    cloudlessctl domain https --agree-to-terms --contact admin@example.org
    cloudlessctl domain https --agree-to-terms --acme-directory https://ca.lan/acme/directory --ca-file root.pem
    """
    changes = agree_to_terms or directory or ca_file or contact is not None
    if off and changes:
        raise usage("--off takes no other option", "omit --off to change the CA")
    if off:
        if rpc.DeleteAcme(app.client, pb.DeleteAcmeRequest()).changed == "deleted":
            app.note("warning: the certificates of public names stay until they expire, and are not renewed")
    elif changes:
        choose(app, agree_to_terms=agree_to_terms, directory=directory, ca_file=ca_file, contact=contact)
    acme = rpc.GetAcme(app.client, pb.GetAcmeRequest())
    formats.print_result(app, format, formats.plain(acme), _described(acme))
    if not (off or changes):  # otherwise the failures are those of the former choice
        _note_failures(app)
    elif changes:
        app.note("# to see whether a name has got its certificate, run: cloudlessctl domain check HOST")


def _note_failures(app: App) -> None:
    """Prints a warning and a hint for each certificate problem of an ingress."""
    for problem in rpc.ListProblems(app.client, problem_pb2.ListProblemsRequest(all_namespaces=True)).problems:
        if problem.kind == "ingress" and problem.reason.startswith("Certificate"):
            app.note(f"warning: {table.safe(problem.cause)}\nhint: {table.safe(problem.next_step)}")


def choose(app: App, *, agree_to_terms: bool, directory: str, ca_file: Path | None, contact: str | None = None) -> None:
    """Stores what the flags name. Raises InvalidArgument, or FailedPrecondition without agreement to a new CA."""
    ca_pem = None if ca_file is None else _read(ca_file)
    request = pb.PutAcmeRequest(agree_to_terms=agree_to_terms, directory_url=directory, contact=contact, ca_pem=ca_pem)
    rpc.PutAcme(app.client, request)


def offer(app: App, host: str) -> None:
    """Asks the user at a terminal whether to use Let's Encrypt, and stores a yes."""
    app.note(
        f"Let's Encrypt can issue free certificates for {table.safe(host)} and the fabric's other public names, and "
        f"publishes those names.\nIts terms are at {terms_of(LETS_ENCRYPT)}"
    )
    if questions.agrees(app, "Type yes to agree to them for this fabric."):
        choose(app, agree_to_terms=True, directory=LETS_ENCRYPT, ca_file=None)


def _read(path: Path) -> str:
    """Reads the CA's PEM file, in UTF-8 or UTF-16. Raises if it is unreadable, empty or too large."""
    try:
        with path.open("rb") as file:
            data = file.read(_CA_BYTES_MAX + 1)
    except OSError as error:
        raise usage(f"cannot read {path}: {error.strerror}", "check the path of --ca-file") from None
    if not data or len(data) > _CA_BYTES_MAX:
        raise usage(f"{path} is empty or larger than 64 KiB", "give only the root of the CA, as a PEM file")
    return saved_text.decode(data, "replace")


def _described(acme: pb.GetAcmeResponse) -> str:
    """Returns a sentence on which ACME CA issues public certificates, or why none does."""
    if not acme.directory_url:
        return (
            f"public names get no certificates. To use Let's Encrypt, read {terms_of(LETS_ENCRYPT)} and run: "
            "cloudlessctl domain https --agree-to-terms"
        )
    name = "Let's Encrypt" if acme.directory_url == LETS_ENCRYPT else table.safe(acme.directory_url)
    if not acme.agreed:
        return f"the coordinator's settings name {name}, but lack acme.agree_to_terms, so nothing is ordered"
    source = ", by the coordinator's settings" if acme.source == "settings" else ""
    contact = f"; its account has the address {table.safe(acme.contact)}" if acme.contact else ""
    return f"the fabric orders the certificates of public names from {name}{source}{contact}"
