"""Gives hints for unknown commands: the likely spelling, or the equivalent of a kubectl, Nomad or Swarm command."""

import difflib
from collections.abc import Mapping, Sequence
from typing import Final

from cloudless.ctl import aliases
from cloudless.errors import CloudlessError, InvalidArgument

# Commands that users expect but this version lacks, each with an alternative.
_UNSUPPORTED: Final[Mapping[str, str]] = {
    "annotate": "change the manifest's annotations and apply it",
    "autoscale": "`cloudlessctl scale NAME --replicas COUNT` sets the number",
    "patch": "`cloudlessctl edit workload/NAME` opens it in your editor; in scripts, use `apply -f FILE`",
}
# By group and word: commands of other systems that are not needed here, each with its alternative.
_INSTEAD: Final[Mapping[str, Mapping[str, str]]] = {
    "": {
        "expose": "apply a Service manifest: `cloudlessctl explain service` lists its fields",
        **dict.fromkeys(("recover", "restore"), "`cloudlessctl backup --help` lists what can be restored"),
    },
    "node": {
        "demote": "coordinators are not nodes: see `cloudlessctl cluster --help`",
        "eligibility": "`cloudlessctl cordon NODE` marks it unschedulable, and `uncordon` reverts that",
        "promote": "coordinators are not nodes: see `cloudlessctl cluster --help`",
        "update": "`cloudlessctl drain NODE`, `cordon` and `uncordon` control scheduling; `node label` sets labels",
    },
    "workflow": dict.fromkeys(("run", "start", "submit", "trigger"), "`cloudlessctl run workflow/NAME` starts a run"),
}
# Destructive commands are never suggested by spelling alone, because users copy hints.
_NEVER_GUESSED: Final = ("delete", "down", "prune", "remove", "restore", "revoke")  # also as a prefix
_CLOSE: Final = 0.65  # similarity threshold: `gte` is close to `get`, `expose` is not to `exec`
# Equivalents of other systems' commands. The first one that the group has is suggested.
_MEANT: Final[Mapping[str, tuple[str, ...]]] = {
    "add": ("create", "put", "import"),
    "abort": ("undo", "rollout undo"),
    "can-i": ("user can-i",),
    "cluster-info": ("cluster status",),
    "context": ("config get-contexts", "get-contexts"),
    "create": ("put", "apply"),
    "del": ("delete", "remove", "revoke"),
    "delete": ("remove", "revoke", "delete-context"),
    "get": ("list",),
    "deploy": ("compose up",),
    "dispatch": ("run",),
    "force": ("run",),
    "health": ("status", "cluster status"),
    "history": ("rollout history",),
    "info": ("status", "describe", "cluster status"),
    "inspect": ("describe", "status"),
    "init": ("start",),
    "install": ("start",),
    "list": ("get", "get-contexts"),
    "login": ("config import",),
    "ls": ("list", "get", "get-contexts"),
    "new": ("create", "put"),
    "pause": ("rollout pause",),
    "no": ("nodes",),
    **dict.fromkeys(("po", "pod", "pods"), ("replicas", "get replicas")),
    "problems": ("get problems",),
    "promote": ("rollout promote",),
    "ps": ("list", "get replicas"),
    "remove": ("delete", "revoke", "delete-context"),
    "replace": ("apply",),
    "restart": ("rollout restart",),
    "resume": ("rollout resume",),
    "revert": ("undo", "rollout undo"),
    "rm": ("delete", "remove", "revoke", "delete-context"),
    "rollback": ("undo", "rollout undo"),
    "set-context": ("set-namespace",),
    "show": ("describe", "list", "view", "status"),
    "stats": ("top",),
    "status": ("describe", "cluster status"),
    "taint": ("node taint",),
    "trigger": ("run",),
    "ui": ("dashboard",),
    "up": ("compose up",),
    "undo": ("rollout undo",),
    "undrain": ("uncordon",),
    "unpause": ("resume", "rollout resume"),
    "whoami": ("user whoami",),
}
# Two-word commands of Kubernetes, Nomad and Swarm, each with its equivalent.
_ELSEWHERE: Final[Mapping[str, Mapping[str, str]]] = {
    "alloc": {"exec": "exec", "fs": "exec", "logs": "logs", "restart": "rollout restart", "status": "describe replica"},
    "create": {
        "configmap": "configmap create",
        "cronjob": "apply -f FILE",
        "deployment": "apply -f FILE",
        "job": "run NAME",
        "secret": "secret create",
        "token": "node token create",
    },
    "deployment": {
        "fail": "rollout undo",
        "list": "get workloads",
        "pause": "rollout pause",
        "promote": "rollout promote",
        "resume": "rollout resume",
        "status": "rollout status",
        "unblock": "rollout promote",
    },
    "job": {
        "dispatch": "run NAME",
        "history": "rollout history",
        "inspect": "get workload NAME -o yaml",
        "periodic": "run NAME",
        "plan": "plan -f FILE",
        "promote": "rollout promote",
        "restart": "rollout restart",
        "revert": "rollout undo",
        "run": "apply -f FILE",
        "scale": "scale",
        "status": "describe workload",
        "stop": "delete workload",
        "validate": "apply --dry-run -f FILE",
    },
    "operator": {"raft": "cluster status", "snapshot": "backup save-fabric FILE"},
    "server": {"members": "cluster status"},
    "service": {
        "create": "apply -f FILE",
        "inspect": "describe workload",
        "logs": "logs",
        "ls": "get workloads",
        "ps": "get replicas",
        "rm": "delete workload",
        "rollback": "rollout undo",
        "scale": "scale",
        "update": "apply -f FILE",
    },
    "set": {"image": "edit workload/NAME", "resources": "edit workload/NAME"},
    "stack": {
        "deploy": "apply -f FILE",
        "ls": "get workloads",
        "ps": "get replicas",
        "rm": "delete workload",
        "services": "get workloads",
    },
    "swarm": {"join-token": "join"},
}


def unknown_command(path: str, name: str, known: Sequence[str], *, followed_by: Sequence[str] = ()) -> CloudlessError:
    """Returns the error for a command that a group does not have. `path` is the group's, as in `cloudlessctl rollout`;
    `known` are its commands; `followed_by` are the words after `name`."""
    program, _, group = path.partition(" ")
    second = next((word for word in followed_by if not word.startswith("-")), "")
    elsewhere = "" if group else _ELSEWHERE.get(name, {}).get(second, "")
    if elsewhere:
        remedy = f"did you mean `{path} {elsewhere}`?"
        return InvalidArgument(f"there is no command '{name} {second}'", reason="Usage", remedy=remedy)
    if not group and name in _UNSUPPORTED:
        message = f"`{name}` is not supported in this version"
        return InvalidArgument(message, reason="NotInThisVersion", remedy=_UNSUPPORTED[name])
    found = [meant for meant in _MEANT.get(name, ()) if meant in known or (" " in meant and not group)]
    # A misspelt alias leads to the current name, which may be in another group.
    current = {word: f"{program} {alias.current}" for word, alias in aliases.below(group).items()}
    current |= {word: f"{path} {word}" for word in known if word not in current}
    found = [f"{path} {meant}" for meant in found]
    if not found:
        close = [current[word] for word in difflib.get_close_matches(name, current, n=1, cutoff=_CLOSE)]
        found = [words for words in close if not words.rpartition(" ")[2].startswith(_NEVER_GUESSED)]
    if not found and len(known) == 1:
        found = [f"{path} {known[0]}"]
    if instead := _INSTEAD.get(group, {}).get(name, ""):
        remedy = instead
    elif found:
        remedy = f"did you mean `{found[0]}`?"
    else:
        remedy = f"see `{path} --help`" if not group else f"its commands are {', '.join(known)}"
    there = f"`{path}` has no command {name!r}" if group else f"there is no command {name!r}"
    return InvalidArgument(there, reason="Usage", remedy=remedy)
