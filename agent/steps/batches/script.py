"""Writes the shell script that starts one item in its view."""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.batches.feeder import Task
from cloudless.agent.steps.batches.views.base import Views
from cloudless.batch.core import batch_files, facts
from cloudless.batch.core.batch_files import VIEW_ROOT
from cloudless.batch.core.facts import Layout
from cloudless.batch.core.invocation import SLOT, Invoker
from cloudless.core.replacing import replace
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument

CHECKPOINT, STDIN, TMP = "checkpoint", "stdin", "tmp"  # in an item's directory
_BATCH: Final = f'"${batch_shell.DIRECTORY_VARIABLE}"'
_OF_IMAGE: Final = ("LD_LIBRARY_PATH", "OPENSSL_CONF", "SSL_CERT_FILE")
# Android has neither /bin/bash nor /usr/bin/env, so a script's interpreter is looked up by its name.
_EXEC_WITH_INTERPRETER_FROM_PATH: Final = """\
with_interpreter() {
  case $1 in /usr/*) ;; *) [ ! -e "$1" ] || return 0 ;; esac # a lookup in /usr would count as the item's
  cloudless_name=${1##*/}; shift; exec "$cloudless_name" "$@"
}
if [ -f "$1" ] && [ -x "$1" ] && read -r cloudless_line <"$1"; then
  set -f
  case $cloudless_line in '#!'*/*) with_interpreter ${cloudless_line#??} "$@" ;; esac
fi
exec "$@"
"""


def name_of(task: Task) -> str:
    """Returns the name of an item's attempt, made of its run, token and attempt number."""
    return f"i{task.run}-{task.token}-{task.attempt}"


class Scripts:
    """Writes the scripts of a batch's items. `entering` has the lines that enter their environment. Unless the views
    are mounted, the absolute paths of `shared` files are moved into it."""

    def __init__(
        self, each: BatchCommand, layout: Layout, entering: Sequence[str], *, views: Views, shared: Collection[str]
    ) -> None:
        self._layout, self._entering, self._is_mounted = layout, entering, views.is_mounted
        self._models = layout.models if views.has_models and each.home else {}
        self._root = "" if views.is_mounted else f'{_BATCH}/{batch_shell.VIEW}"$CLOUDLESS_SLOT"'
        self._each = replace(each, command=tuple(self._moved(word, shared) for word in each.command))
        self._invoker = Invoker(self._each)
        if layout.system is not None:
            self._entering = [*self._system_lines(layout.system.variables), *entering]
        # An image may have directories of the same names as the user's.
        users = layout.places if each.home or not layout.places else (layout.home, "/tmp")  # noqa: S108
        places = "|".join(map(re.escape, (*users, *layout.required)))
        self._users_path = re.compile(rf"(?<![\w./}}$~-])({places or '(?!)'})(?![\w.-])[^\s'\"]*")

    def _moved(self, word: str, files: Collection[str]) -> str:
        flag, sign, path = word.rpartition("=") if word.startswith("-") else ("", "", word)
        return f"{flag}{sign}{VIEW_ROOT}{path[1:]}" if not self._is_mounted and path in files else word

    def _quoted(self, text: str) -> str:
        """Quotes a word for the shell, with the slot and the view's root left to be expanded."""
        text = text.replace("'", "'\\''").replace(SLOT, "'\"$CLOUDLESS_SLOT\"'")
        return "'" + text.replace(VIEW_ROOT, f"'{self._root}'/") + "'"

    def _system_lines(self, variables: Mapping[str, str]) -> Iterator[str]:
        """Yields the lines that set the variables of the user's programs, whose paths may lead into the view."""
        yield from (f"unset {name}" for name in _OF_IMAGE if name not in self._each.env)
        for name, value in variables.items():
            words = []
            for path in value.split(":"):
                is_in_view = any(facts.is_below(path, place) for place in self._layout.places)
                words.append((self._root if is_in_view else "") + self._quoted(path))
            yield f"export {self._quoted(name)}={':'.join(words)}"

    def of(self, task: Task, given: Collection[str]) -> str:
        """Raises InvalidArgument, also for an absolute path that the view lacks."""
        each, item, root = self._each, f"{_BATCH}/{name_of(task)}", self._root
        rows = [[self._moved(value, given) for value in row] for row in task.item.rows]
        arguments, names = self._invoker.invocation(self._moved(task.item.text, given), rows, task.item.number)
        for text in () if self._is_mounted else (*arguments, *names.values(), *each.env.values()):
            if found := self._users_path.search(text):
                what = f"it names {found[0][:200]}, which its node cannot show"
                raise InvalidArgument(what, reason=batch_files.NO_TRUE_VIEW)
        own = [f"TMPDIR={item}/{TMP}", *([f"CLOUDLESS_ROOT={root}"] if root else [])]
        own += [f"HOME={root}{self._quoted(each.home)}", f"XDG_CACHE_HOME={_BATCH}/cache"] if each.home else []
        threads = {"OMP_NUM_THREADS": str(max(1, each.cpu_millis // 1000))}  # or each item would use every core
        models = {name: VIEW_ROOT + path[1:] for name, path in self._models.items()}
        # Git would write its index anew in a view, whose files have other inodes.
        variables = {
            **threads,
            "GIT_OPTIONAL_LOCKS": "0",
            **models,
            **each.env,
            **names,
            "CLOUDLESS_ATTEMPT": str(task.attempt),
        }
        exports = [*own, *(f"{name}={self._quoted(value)}" for name, value in variables.items())]
        exports.append(f"CLOUDLESS_CHECKPOINT={item}/{CHECKPOINT}")
        lines = [f"cd {root}{self._quoted(each.directory)} || exit", f"export {' '.join(exports)}", *self._entering]
        lines.append(f"umask {self._layout.umask & 0o777:o}")
        if each.home:
            lines.append(f'PATH="$PATH":{root}{facts.PROGRAMS}')
        if task.item.stdin:
            lines.append(f"exec <{item}/{STDIN}")
        command = " ".join(map(self._quoted, arguments))
        if "/" in arguments[0] and not os.path.exists("/usr/bin/env"):
            return "\n".join([*lines, f"set -- {command}", _EXEC_WITH_INTERPRETER_FROM_PATH])
        return "\n".join([*lines, f"exec {command}\n"])
