"""Recommends a second factor where the console is published, and a password alone gives a role."""

from collections.abc import Iterator

from cloudless.api import rpc
from cloudless.api.v1 import people_pb2
from cloudless.ctl.app import App
from cloudless.errors import CloudlessError
from cloudless.findings import WARNING, Diagnosis
from cloudless.wording import listed


def findings(app: App) -> Iterator[Diagnosis]:
    """Yields a warning if a published console has users with a role and only a password."""
    try:
        answer = rpc.ListPeople(app.client, people_pb2.ListPeopleRequest())
    except CloudlessError:  # this user may not list them, or another check reports the cause
        return
    with_role = [person for person in answer.people if person.bindings and person.has_password]
    names = [person.name for person in with_role if not person.has_second_factor]
    if answer.console_url and names:
        text = f"the console is at {answer.console_url}, where a password alone logs in as {listed(names)}"
        remedy = "each adds a second factor in the console, or with `cloudlessctl user 2fa enable`"
        if not answer.second_factor_required:
            remedy += "; `cloudlessctl user 2fa require` enforces it"
        yield Diagnosis(WARNING, "logins", text, remedy)
