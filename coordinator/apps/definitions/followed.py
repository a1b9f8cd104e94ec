"""Checks a deployment by hand of an app that follows a repository."""

import re

from cloudless.api.v1 import app_pb2 as pb
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.git import ENV_FILE, AppGitSource
from cloudless.wording import listed

_NAMED_MAX = 10


def check_variables(name: str, git: AppGitSource, *, before: pb.AppSource, wanted: pb.AppSource) -> None:
    """Raises FailedPrecondition (VariablesMissing) if the new files use variables that only the fabric has.

    `app follow --env-file` keeps them in a secret, so a clone of the repository lacks them."""
    if git.env_secret and (lost := _lost_variables(before, wanted)):
        names = listed(lost, _NAMED_MAX)
        raise FailedPrecondition(
            f"app {name} follows a git repository, and has variables that are not set here: {names}; "
            "nothing was applied",
            reason="VariablesMissing",
            remedy="push a commit instead; or put the variables into .env, where NAME= empties one",
        )


def _lost_variables(before: pb.AppSource, wanted: pb.AppSource) -> list[str]:
    """Returns the names of the variables that the new source still uses but would lose."""
    text = b"\n".join(wanted.files.values()).decode(errors="replace")
    words = set(re.findall(r"\w+", text))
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


def warning(name: str) -> str:
    """Returns the warning that the next git commit will replace a deployment made by hand."""
    return f"app {name} follows a git repository, so the next commit replaces this deployment; to keep it, push it"
