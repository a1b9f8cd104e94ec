"""Tells nodes about the user's files: in advance, when they ask, and when the client leaves."""

from __future__ import annotations

import contextlib
import posixpath
import stat
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import filterfalse
from typing import Final

from cloudless.batch.core import artifacts, batch_files, batches, facts
from cloudless.batch.core.artifacts import SHARED_GROUP, Span
from cloudless.batch.core.facts import Facts, Question, Refusal, is_below
from cloudless.batch.files import paths, reads
from cloudless.batch.files.access import Access
from cloudless.batch.files.contents import Content
from cloudless.batch.files.named import Named
from cloudless.batch.files.project import Project

_LISTED_WHOLE_MAX: Final = (
    2000  # a longer directory is told with sizes and dates only if many of its files are asked for
)
_ASKED_SINGLY_MAX: Final = 200
_ANSWERED_BYTES_MAX: Final = 16 * 2**10  # of a content within an answer
_PACKED_BYTES_MAX: Final = 128 * 2**10  # of the contents within the facts for all items
_REMEMBERED_BYTES_MAX: Final = 16 * 2**20  # of those files, so that the user may go on editing a script
_TREE_ENTRIES_MAX: Final = 1_000_000
_LEFT_ENTRIES_MAX: Final = 20_000


class Answers:
    """`supply` offers a content to nodes in a group, and returns its span. `withheld` has the names of the variables
    that only the user's own machines get. Any thread may call `answer`."""

    def __init__(
        self, project: Project, access: Access, supply: Callable[[str, Content], Span], withheld: Collection[str] = ()
    ) -> None:
        self.project, self.access, self._supply, self._withheld = project, access, supply, withheld
        project.lacking[facts.VARIABLES] = lambda: reads.for_python(withheld)
        self._asked: dict[Question, None] = {}
        self._told: set[str] = set()  # the paths whose entries all nodes get unasked
        self._asked_in = Counter[str]()
        self.has_shared = False  # all items get a file, such as a script, which may open others
        self.asked_s = 0.0  # when a node last asked, by the monotonic clock

    def for_all(self, named: Named) -> Facts:
        """Returns the facts with which each node begins."""
        project, layout = self.project, self.project.layout
        tops = (*layout.places, *layout.required, *(layout.system.directories if layout.system else ()))
        told = self._places([*tops, facts.PROGRAMS, *project.lacking, *map(paths.in_view, named.places)])
        told.layout, size_bytes, self.has_shared = layout, 0, bool(named.files or layout.system)
        added = (path for path in project.added if is_below(path, facts.ADDED))
        entries = ((project.entry(path), path) for path in (*map(paths.in_view, named.files), *added))
        for size, path in sorted((entry.size, path) for entry, path in entries if entry is not None):
            size_bytes += size
            project.content(path, remembers=size_bytes <= _REMEMBERED_BYTES_MAX)
            self._add_content(told, path, SHARED_GROUP, is_packed=size_bytes <= _PACKED_BYTES_MAX)
        if project.has_few(layout.directory, _LISTED_WHOLE_MAX):
            told.listings[layout.directory] = project.listing(layout.directory)
        return told

    def for_item(self, files: Iterable[str], places: Iterable[str], group: str, *, packed_bytes_max: int) -> Facts:
        """Returns the facts that go with an item."""
        told = self._places(places)
        for path in files:
            with contextlib.suppress(FileNotFoundError):  # the item then misses it
                self._add_content(told, path, group, is_packed=self.project.content(path)[0].size <= packed_bytes_max)
        return told

    def _places(self, places: Iterable[str]) -> Facts:
        told = Facts({path: entry for place in places for path, entry in self.project.way(place).entries.items()})
        self._told.update(told.entries)
        return told

    def _add_content(self, told: Facts, path: str, group: str, *, is_packed: bool) -> None:
        told.entries[path], content = self.project.content(path)
        if is_packed and (packed := Content.of(b"".join(content.parts()))).digest == content.digest:
            told.data[path] = b"".join(packed.parts())
        else:
            told.spans[path] = str(self._supply(group, content))

    def answer(self, text: str, *, is_own: bool) -> bytes | None:
        """Returns the answer to a node's question, or None if it has to ask again."""
        self.asked_s = time.monotonic()
        try:
            question = Question.decode(text)
            told = self._facts(question, is_own=is_own)
        except PermissionError:
            told = Facts(refusal=Refusal())
        except (OSError, ValueError) as error:
            told = Facts(refusal=Refusal(batches.INPUT_MISSING, f"cannot read a file here: {error}"))
        if told is not None and told.refusal is None:
            self._asked[question] = None
        return None if told is None else self._short(told)

    def _short(self, told: Facts) -> bytes:
        """Returns the facts as one part, which names the others if they need more."""
        if len(data := told.encode()) <= artifacts.PART_BYTES:
            return data
        return Facts(more=str(self._supply(SHARED_GROUP, Content.of(data)))).encode()

    def _facts(self, question: Question, *, is_own: bool) -> Facts | None:
        kind, path = question
        if kind == facts.TREE:
            return self._tree(is_own=is_own, entries_max=_TREE_ENTRIES_MAX)
        if not is_own and (withheld := next(filterfalse(self.access.allows, self._implied(question)), None)):
            return None if (refusal := self.access.refusal(withheld)) is None else Facts(refusal=refusal)
        if kind == facts.WAY:
            return Facts(ways={path: self.project.way(path)})
        if kind == facts.LISTING:
            return Facts(listings={path: self.project.listing(path, whole_max=_LISTED_WHOLE_MAX)})
        return self._entry(path) if kind == facts.ENTRY else self._content(path, is_own=is_own)

    def _implied(self, question: Question) -> Iterator[Question]:
        """Yields what a node must be allowed to ask. Outside the directories that it may list, the size, the date and
        the target of an entry count as its content."""
        yield question
        kind, path = question
        entries = self.project.way(path).entries if kind == facts.WAY else {}
        entries |= {path: entry} if kind == facts.ENTRY and (entry := self.project.entry(path)) else {}
        for path, entry in entries.items():
            is_listed = self.access.allows(Question(facts.LISTING, posixpath.dirname(path)))
            if not (is_listed or stat.S_ISDIR(entry.mode) or path in self._told):
                yield Question(facts.CONTENT, path)

    def _entry(self, path: str) -> Facts:
        told, directory = Facts({path: self.project.entry(path)}), posixpath.dirname(path)
        self._asked_in[directory] += 1
        if self.access.allows(Question(facts.LISTING, directory)):
            is_much_asked = self._asked_in[directory] % _ASKED_SINGLY_MAX == 0
            with contextlib.suppress(PermissionError):
                if is_much_asked or self.project.has_few(directory, _LISTED_WHOLE_MAX):
                    told.listings[directory] = self.project.listing(directory)
        return told

    def _content(self, path: str, *, is_own: bool) -> Facts:
        directory, name = posixpath.split(path)
        if directory == facts.PROGRAMS:
            return Facts(refusal=Refusal(batches.PROGRAM_MISSING, f"it needs the program {name}"))
        if directory == facts.OF_LOCALE:
            what = f"it calls {name}, and lacks your locale; -e LC_ALL=C.UTF-8 runs items without that"
            return Facts(refusal=Refusal(batch_files.NO_TRUE_VIEW, what))
        if directory in self.project.lacking:
            return self._lacked(directory, name)
        entry, content = self.project.content(path)
        if is_own:
            self.access.note_own_read(path)
        elif names := reads.in_file(content, self._withheld):
            return _without_variable(name, names[0])
        self._add_content(told := Facts(), path, SHARED_GROUP, is_packed=entry.size <= _ANSWERED_BYTES_MAX)
        return told

    def _lacked(self, directory: str, hidden: str) -> Facts:
        name = next((name for name in self.project.lacking[directory]() if facts.hidden(name) == hidden), hidden)
        if directory == facts.MODULES:
            return Facts(refusal=Refusal(batches.MODULE_MISSING, f"it looks for the module {name}"))
        return _without_variable("it", name.partition(":")[0])

    def _tree(self, *, is_own: bool, entries_max: int) -> Facts:
        """Returns all listings of the project, of the named directories, and of those to which their links lead."""
        project, access, told = self.project, self.access, Facts(listings={facts.TREE: {}})
        todo = [facts.ADDED, project.layout.directory, *access.directories]
        for top in (top for top in todo if top not in told.listings and project.is_users(top)):
            if not (is_own or access.allows(Question(facts.LISTING, top))):
                shown = paths.shown(paths.local(top))
                return Facts(
                    refusal=Refusal(batch_files.FILE_NOT_SENT, f"a link leads to {shown}; name it with --include")
                )
            for directory, entries in project.below(top):
                told.listings[directory] = entries
                if (entries_max := entries_max - len(entries)) < 0:
                    return Facts(
                        refusal=Refusal(batch_files.NO_TRUE_VIEW, "they are too many for a copy of their names")
                    )
                links = (posixpath.join(directory, name) for name, entry in entries.items() if entry.target)
                for link in () if "/." in directory[len(top) :] else links:
                    told.entries |= project.way(link).entries
                    real = paths.in_view(paths.real(link))
                    todo += [real] if (entry := told.entries.get(real)) and stat.S_ISDIR(entry.mode) else []
        told.listings |= {path: project.listing(path) for path in access.beside_inputs if project.is_users(path)}
        told.update(self._places([*todo, *access.beside_inputs]))
        return told

    def left_behind(self) -> dict[str, bytes]:
        """Returns, by artifact, all answers so far and the names of a small project."""
        for_all, for_own = self._tree(is_own=False, entries_max=_LEFT_ENTRIES_MAX), Facts()
        if for_all.refusal is not None:
            for_all = Facts(
                listings={path: self.project.listing(path) for path in (facts.PROGRAMS, *self.project.lacking)}
            )
        for question in list(self._asked):
            with contextlib.suppress(OSError):
                is_public = question.kind != facts.TREE and all(map(self.access.allows, self._implied(question)))
                told = self._facts(question, is_own=False) if is_public else None
                if told is None or told.refusal is not None:
                    for_own.update(self._facts(question, is_own=True) or Facts())
                else:
                    for_all.update(told)
        return dict(zip(facts.LEFT_BEHIND, map(self._short, (for_all, for_own)), strict=True))


def _without_variable(reader: str, name: str) -> Facts:
    what = f'{reader} lacks your variable {name}; -e {name}="${name}" sends it to nodes that are not your own'
    if name == facts.EVERY_NAME:
        what = f"{reader} goes through all variables, and lacks yours; only your own machines get them"
    return Facts(refusal=Refusal(batch_files.NO_TRUE_VIEW, what))
