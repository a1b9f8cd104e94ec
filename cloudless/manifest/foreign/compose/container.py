"""Converts what a Compose service runs: image, command line, environment, health check and hooks."""

from __future__ import annotations

import re
import signal
from typing import Final

from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.files.loading import dotenv_entries, layered
from cloudless.manifest.foreign.compose.origins import At, Line, Scope, Substitution, scope_of
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.security import set_user
from cloudless.manifest.foreign.compose.values import (
    append,
    as_list,
    at_of,
    duration,
    integer,
    keyed,
    native,
    pairs,
    put,
    switch,
    written,
)
from cloudless.manifest.foreign.reading import Reader, Writer, word
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence

Values = dict[str, tuple[str, At]]

_PULL: Final = {
    **dict.fromkeys(("always", "daily", "weekly", "refresh"), "Always"),
    **dict.fromkeys(("missing", "if_not_present", "build", ""), "IfNotPresent"),
    "never": "Never",
}
_ESCAPED: Final = {"n": "\n", "t": "\t"}


def program(source: Reader, target: Writer, container: Writer, project: Project) -> None:
    """Converts a service's image, command, environment, health check, hooks and ulimits. `container` already has its
    image if the image is built."""
    put(container, "image", source.word("image"), source.place("image"))
    if written(container, "image") is None:
        source.translation.report(source.at, source.path, "the service has no image and no build", "add one of them")
        container.text("image", "missing", source.at)  # a placeholder, so that validation does not report it again
    _pull_policy(source, container)
    container.text("substitution", "None", source.at)
    _command(source, container)
    put(container, "workingDir", source.word("working_dir"), source.place("working_dir"))
    for new, old in (("init", "init"), ("tty", "tty"), ("stdin", "stdin_open")):
        put(container, new, switch(source, old), source.place(old))
    variables = from_files(source, "env_file", project)
    _environment(source, container, variables)
    _health_check(source.inner("healthcheck", fields.HEALTHCHECK), container)
    _stopping(source, target, container)
    for new, old in (("postStart", "post_start"), ("preStop", "pre_stop")):
        for hook in source.items(old):
            append(container, new, {"exec": {"command": _hook(hook, source)}}, hook.at)
    for name, soft, hard, at in ulimits(source):
        append(container, "ulimits", {"name": name, "soft": soft, "hard": hard}, at)


def _pull_policy(source: Reader, container: Writer) -> None:
    """Converts a service's `pull_policy` into the container's `imagePullPolicy`, or refuses it."""
    at, policy = source.place("pull_policy"), source.word("pull_policy")
    if policy not in _PULL and not policy.startswith("every_"):
        source.refuse("pull_policy", f"{policy[:60]!r} is not a pull policy", "use always, missing, never or build")
    elif written(container, "imagePullPolicy") is None:
        container.text("imagePullPolicy", _PULL.get(policy, "Always"), at)


def _command(source: Reader, container: Writer) -> None:
    """Converts `entrypoint` and `command`. As in Docker, an empty command counts as unset, and an empty entrypoint
    clears the image's."""
    entrypoint, command = command_line(source, "entrypoint"), command_line(source, "command")
    if entrypoint is not None and [part.text for part in entrypoint] in ([], [""]):
        if not command:
            what = "it clears the image's entrypoint, and there is no command to run"
            source.refuse("entrypoint", what, "set a command, or leave it out")
        put(container, "command", command, source.place("command"))
        return
    put(container, "command", entrypoint, source.place("entrypoint"))
    put(container, "args", command, source.place("command"))


def command_line(source: Reader, key: str) -> list[Scalar] | None:
    """Returns the words of a command, given as a list or as one text to split, or None if there is neither."""
    at, node = source.place(key), source.take(key)
    if node is None:
        return None
    if isinstance(node, Sequence):
        return [Scalar(*at_of(item), "str", source.text_of(item, key)) for item in node.items]
    try:
        words, operator = split_words(source.text_of(node, key))
    except ValueError as error:
        source.refuse(key, f"this cannot be split into words: {error}", "write a list")
        return None
    if operator:
        what = f"no shell runs this, so as in Compose the command ends before the {operator}"
        source.warn(key, what, 'write sh -c "..." for a shell')
    source.translation.count(at, values=len(words))
    return [Scalar(*at, "str", part) for part in words]


def labels_of(source: Reader, deploy: Reader, project: Project) -> Values:
    """Returns a service's merged labels: from label files, `deploy`, `labels` and `annotations`."""
    labels = from_files(source, "label_file", project)
    for reader, key in ((deploy, "labels"), (source, "labels"), (source, "annotations")):
        labels |= {name: (value or "", place) for name, value, place in pairs(reader, key)}
    return labels


def from_files(source: Reader, key: str, project: Project) -> Values:
    """Returns the entries of the files under `env_file` or `label_file`. A later file overrides an earlier one."""
    found: Values = {}
    seen = set()
    for index, node in enumerate(as_list(source.take(key))):
        at = at_of(node)
        entry = source.item(key, index, node if isinstance(node, Mapping) else native({"path": node}, at))
        name, required, kind = entry.word("path"), switch(entry, "required", default=True), entry.word("format")
        if kind not in ("", "raw"):
            entry.refuse("format", f"{kind[:60]!r} is not a format", "write raw, or leave it out")
        entry.close()
        path = project.path(name, at) if required or project.workstation is not None else None
        if path is None or path in seen or project.workstation is None:
            continue
        seen.add(path)
        if not required and not project.workstation.is_file(path):
            continue
        data, variables = project.read(path, at) or b"", scope_of(at).variables
        scope = Scope(project.shown(path))
        earlier = layered(variables, {name: value for name, (value, _) in found.items()})
        if (entries := dotenv_entries(project, path, data, earlier.get, raw=kind == "raw")) is None:
            continue
        source.translation.count(at, data.decode(), *(value for value, _ in entries.values()), values=len(found))
        for name, (value, number) in entries.items():
            line = Line(number, scope)
            line.substitution = Substitution(f"${{{name}}}", value, {name: value} if len(value) > 5 else {})
            found[name] = value, (line, 1)
    return found


def _environment(source: Reader, container: Writer, variables: Values) -> None:
    """Writes the container's `env`: `variables`, overridden by `environment`. A name without a value gets it from the
    user's environment or .env, and is otherwise unset."""
    for name, value, at in pairs(source, "environment"):
        stated = scope_of(at).variables.get(name) if value is None else value
        if stated is None:
            variables.pop(name, None)
        else:
            source.translation.count(at, stated if value is None else "")
            variables[name] = stated, at
    variables.pop("", None)  # a list item that was only an unset variable
    source.translation.count(source.at, values=len(variables))
    rows = [native({"name": name, "value": value}, at) for name, (value, at) in variables.items()]
    put(container, "env", rows, source.place("environment"))


def _health_check(source: Reader, container: Writer) -> None:
    """Writes a Compose health check into the container's `healthCheck`, unless it is disabled."""
    test, at = source.take("test"), source.place("test")
    words = [source.text_of(item, "test") for item in as_list(test)]
    if isinstance(test, Scalar):
        words.insert(0, "CMD-SHELL")
    check = Writer(source.at)
    if words[:1] == ["CMD-SHELL"]:
        put(check, "command", ["/bin/sh", "-c", *words[1:]], at)
    elif words[:1] == ["CMD"]:
        put(check, "command", words[1:], at)
    elif words and words[0] != "NONE":
        source.refuse("test", "the list must start with CMD, CMD-SHELL or NONE", "put CMD before the program")
    source.warn_of_zero(
        "interval", "timeout", "start_interval", "retries", outcome="the image's or the default applies"
    )
    for old in ("interval", "timeout", "start_period", "start_interval"):
        put(check, re.sub("_(.)", lambda found: found[1].upper(), old), duration(source, old), source.place(old))
    put(check, "retries", integer(source, "retries"), source.place("retries"))
    if not switch(source, "disable") and words[:1] != ["NONE"]:
        container.put("healthCheck", check.node, source.at)


def _stopping(source: Reader, target: Writer, container: Writer) -> None:
    """Converts `stop_grace_period` and `stop_signal`."""
    stated, at = source.peek("stop_grace_period"), source.place("stop_grace_period")
    grace = duration(source, "stop_grace_period")
    put(target, "spec.termination.gracePeriod", grace or (stated and "1ms"), at)  # natively, zero is the default
    name = source.word("stop_signal").upper()
    name = {str(known.value): known.name for known in signal.Signals}.get(name, name)
    put(container, "stopSignal", name and "SIG" + name.removeprefix("SIG"), source.place("stop_signal"))


def _hook(hook: Reader, service: Reader) -> list[Node | str]:
    """Returns a hook's command with its variables, and refuses another user, privileges or directory."""
    assert service.node is not None
    for key in ("user", "privileged", "working_dir"):
        if hook.word(key) not in ("", "false", word(service.node, key)):
            what = f"a hook runs with the service's own {key}"
            hook.refuse(key, what, "leave it out, or do this work under pre_start")
    known = scope_of(hook.at).variables
    variables = [
        f"{name}={known.get(name, '') if value is None else value}" for name, value, _ in pairs(hook, "environment")
    ]
    command = command_line(hook, "command") or []
    return [*(["env", *variables] if variables else []), *command]


def init_containers(source: Reader, target: Writer, container: Writer) -> None:
    """Converts `pre_start` hooks to init containers, based on the finished `container`'s image, variables and
    mounts."""
    replicas, name = written(target, "spec.replicas"), word(container.node, "name")
    for number, hook in enumerate(source.items("pre_start")):
        init = Writer(hook.at)
        init.text("name", f"{name[:45].rstrip('-')}-pre-start-{number}", hook.at)
        kept = ("substitution", "resources", "volumeMounts", *(() if hook.peek("image") else ("workingDir",)))
        for key in kept + (() if hook.peek("image") else ("image", "imagePullPolicy")):
            init.put(key, written(container, key))
        put(init, "image", hook.word("image"), hook.place("image"))
        put(init, "args", command_line(hook, "command"), hook.place("command"))
        put(init, "workingDir", hook.word("working_dir"), hook.place("working_dir"))
        set_user(hook, init, "securityContext")
        put(init, "securityContext.privileged", switch(hook, "privileged"), hook.place("privileged"))
        rows = as_list(written(container, "env"))
        hook.translation.count(hook.at, *(word(row, "value") for row in rows), values=len(rows))
        _environment(hook, init, {word(row, "name"): (word(row, "value"), at_of(row)) for row in rows})
        if not switch(hook, "per_replica") and isinstance(replicas, Scalar) and int(replicas.text) > 1:
            hook.refuse("per_replica", "the hook would run for each replica, not once", "write per_replica: true")
        append(target, "spec.initContainers", init.node, hook.at)


def ulimits(source: Reader) -> list[tuple[str, int | None, int | None, At]]:
    """Returns the name, soft limit, hard limit and position of each ulimit."""
    limits, found = keyed(source, "ulimits"), []
    for name in limits.names():
        if limits.peek(name):
            soft = hard = integer(limits, name)
        else:
            both = limits.inner(name, fields.ULIMIT)
            soft, hard = integer(both, "soft"), integer(both, "hard")
            both.close()
        found.append((name, soft, hard, limits.place(name)))
    return found


def split_words(text: str) -> tuple[list[str], str]:
    """Splits a command line as Compose does (go-shellwords), which differs from a POSIX shell. Returns the words, and
    the shell operator at which they end, if any. Raises ValueError."""
    words: list[str] = []
    word: list[str] | None = None
    closing = operator = ""  # `closing` ends the open quote or command substitution
    characters = iter(text)
    for character in characters:
        if character == "\\" and closing in ("", '"'):
            escaped = next(characters, None)
            if escaped is None:
                raise ValueError("it ends with a backslash")
            character = _ESCAPED.get(escaped, escaped)
        elif closing:
            if character == closing:
                closing, character = "", "" if character in "'\"" else character
        elif character in "'\"":
            closing, character = character, ""
        elif character == "`" or (character == "(" and word and word[-1] == "$"):
            closing = "`" if character == "`" else ")"
        elif character in "()":
            raise ValueError("a parenthesis is not in quotes")
        elif character in ";&|<>":
            operator = character
            if character == ">" and "".join(word or ()).isdigit():
                word = None  # a file descriptor
            break
        elif character in " \t\r\n":
            words += [] if word is None else ["".join(word)]
            word = None
            continue
        word = word or []
        word.append(character)
    if closing:
        raise ValueError(f"a closing {closing} is missing")
    return words + ([] if word is None else ["".join(word)]), operator
