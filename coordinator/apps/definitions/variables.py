"""Refuses a deployment by hand that lacks variables which the app has, as in a clone without its `.env`."""

import re
from collections.abc import Iterable
from functools import reduce

from cloudless.api.v1 import app_pb2 as pb
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.git import ENV_FILE, AppGitSource
from cloudless.wording import listed

_NAMED_MAX = 10


def check(name: str, git: AppGitSource | None, *, before: pb.AppContent, wanted: pb.AppContent) -> None:
    """Raises FailedPrecondition (VariablesMissing). `app follow --env-file` keeps variables in a secret, so a clone of
    the repository lacks those too."""
    if git is not None and git.env_secret and (lost := _lost_variables(before.source, wanted.source)):
        what = f"app {name} follows a git repository, and has variables that are not set here"
        remedy = "push a commit instead; or put the variables into .env, where NAME= empties one"
    elif lost := _emptying(before, wanted):
        what = f"app {name} has values from variables that are not set here"
        remedy = "set them, or put them into .env; there, NAME= empties one on purpose"
    else:
        return
    message = f"{what}: {listed(lost, _NAMED_MAX)}; nothing was applied"
    raise FailedPrecondition(message, reason="VariablesMissing", remedy=remedy)


def _emptying(before: pb.AppContent, wanted: pb.AppContent) -> list[str]:
    """Returns the variables that are no longer set, and whose values would be cut out of what a container gets."""
    gone = {
        key: value for key, value in before.source.variables.items() if value and key not in wanted.source.variables
    }
    if not gone:
        return []
    words = _words(wanted.source)
    gone = {key: value for key, value in gone.items() if key in words}
    values, lost = sorted(gone.values(), key=len, reverse=True), set[str]()
    old, new = _texts(before.resources), _texts(wanted.resources)
    for container in old.keys() & new.keys():
        for place, text in old[container].items():
            if new[container].get(place, "") == reduce(lambda rest, value: rest.replace(value, ""), values, text):
                lost.update(key for key, value in gone.items() if value in text)
    return sorted(lost)


def _texts(resources: Iterable[pb.AppResource]) -> dict[tuple[str, str], dict[str, str]]:
    """Returns the variables of each container by name, and its command under the empty name."""
    return {
        (resource.workload.metadata.name, container.name): {
            "": "".join((*container.command, *container.args)),
            **{variable.name: variable.value for variable in container.env},
        }
        for resource in resources
        for container in resource.workload.spec.containers
    }


def _words(source: pb.AppSource) -> set[str]:
    return set(re.findall(r"\w+", _text_of(source)))


def _text_of(source: pb.AppSource) -> str:
    return b"\n".join(source.files.values()).decode(errors="replace")


def _lost_variables(before: pb.AppSource, wanted: pb.AppSource) -> list[str]:
    """Returns the names of the variables that the new source still uses but would lose."""
    text, words = _text_of(wanted), _words(wanted)
    lost = {key for key, value in before.variables.items() if value and key in words and key not in wanted.variables}
    # The follower appends the secret to the repository's .env, which may have only defaults.
    secret = before.files.get(ENV_FILE, b"")
    committed = before.files.get(".env", b"").removesuffix(secret)
    if secret and ENV_FILE not in wanted.files and wanted.files.get(".env", b"").strip() == committed.strip():
        passes_all = re.search(r"env_file\W+(path\W+)?env\b", text) is not None
        for key in re.findall(r"(?m)^(?:export )?(\w+)=", secret.decode(errors="replace")):
            if passes_all or (key in words and wanted.variables.get(key) != before.variables.get(key)):
                lost.add(key)
    return sorted(lost)
