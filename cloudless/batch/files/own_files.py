"""Finds the files that only one item gets: its inputs, and those that the command names with its values."""

from __future__ import annotations

import itertools
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from cloudless.batch.core.invocation import Invoker
from cloudless.batch.files import mentions, paths, trees
from cloudless.batch.files.payload import FILES_MAX, Payload
from cloudless.batch.items.inputs import Input
from cloudless.batch.model import MapOptions
from cloudless.errors import InvalidArgument

_SIBLINGS_MAX: Final = 20
_COMMON_BYTES_MIN: Final = 16 * 2**20


class Own(NamedTuple):
    """Holds one item's files: `inputs` are those that it is about, and `named` all paths that the command names."""

    tree: trees.Tree
    inputs: frozenset[str] = frozenset()
    named: frozenset[str] = frozenset()


NOTHING: Final = Own(trees.Tree())


def placed(item: Input, options: MapOptions) -> Input:
    """Returns the item with the values under which it sees its files. Without --merge, a file from elsewhere lies in
    the working directory, so that what is written beside it is among the results."""

    def value(text: str) -> str:
        """Maps a value that is an absolute path of this machine into the item's view."""
        is_path = os.path.isabs(text) and paths.is_users(text, has_image=bool(options.image))
        return paths.mapped(text) if is_path else text

    if item.rows:
        return item._replace(rows=tuple(tuple(map(value, row)) for row in item.rows))
    if item.path is None or not options.merge:
        return item
    if item.path.is_absolute():
        return item._replace(text=paths.mapped(str(item.path)))
    return item._replace(text=item.path.as_posix()) if ".." in item.path.parts else item


def input_paths(items: Iterable[Input]) -> Iterator[str]:
    """Yields the absolute path of each file or directory that is a value of an item."""
    for item in items:
        values = {paths.unmapped(value) for row in item.rows for value in row}
        yield from (os.path.abspath(value) for value in values if value and os.path.exists(value))
        yield from (os.path.abspath(item.path),) if item.path else ()


def common_paths(items: Sequence[Input]) -> list[str]:
    """Returns the large files that are a value of every item, such as the model in a sweep. They are sent only once."""
    common = set(input_paths(items[:1])) if len(items) > 1 and items[0].rows else set()
    common = {path for path in common if os.path.isfile(path) and os.path.getsize(path) >= _COMMON_BYTES_MIN}
    return sorted(path for path in common if all(path in input_paths([item]) for item in items))


class Finder:
    """Finds each item's own files. `inputs` is as for `payload_of`, and so is `is_visible`. `keeps_links`: see
    `Tree.with_links`."""

    def __init__(
        self,
        invoker: Invoker,
        sent: Payload,
        inputs: Collection[str],
        is_visible: Callable[[str], bool],
        *,
        keeps_links: bool = False,
    ) -> None:
        self._keeps_links = keeps_links
        self._invoker, self._sent, self._inputs, self._is_visible = invoker, sent, inputs, is_visible
        self._shared = set(mentions.in_command(sent.command))
        self._by_stem: dict[str, dict[str, list[str]]] = {}
        self._here = os.getcwd()

    def own(self, item: Input) -> Own:
        """Returns the files, inputs and named paths of one item. Raises InvalidArgument if it has too many files."""
        tree, inputs, named = trees.Tree(), set[str](), set[str]()
        if item.path is not None:
            tree.files[paths.view_path(paths.unmapped(item.text))] = path = os.path.abspath(item.path)
            inputs.add(path)
        for row in item.rows:
            for column, path in enumerate(
                os.path.abspath(local) if local else "" for local in map(paths.unmapped, row)
            ):
                named.add(path)
                if path and not f"{self._here}{os.sep}".startswith(os.path.join(path, "")):
                    inputs.update(found if (found := self._take_value(tree, path)) and not column else ())
        for mention in (
            set(mentions.in_command(self._invoker.spelled(item.text, item.rows, item.number))) - self._shared
        ):
            # A line of text stays text, whatever it happens to name.
            if item.rows or mention.path != item.text:
                named.add(path := os.path.abspath(mention.path))
                self._take_mention(tree, path, is_written=mention.is_written)
        for path in inputs if self._sent.unlisted else ():
            tree.stand_ins.update(self._siblings(path))
        if len(tree.files) + len(tree.stand_ins) + len(tree.directories) > FILES_MAX:
            what = f"the input {item.text[:200]} has more than {FILES_MAX:,} files"
            raise InvalidArgument(what, reason="BadInput", remedy="make its parts the inputs")
        if self._keeps_links and tree:
            tree = tree.with_links()
            named |= paths.behind_links(named - {""}, tree.links)
        if tree.links:
            inputs = {*map(paths.resolved, inputs), *(set(map(os.path.realpath, inputs)) & set(tree.files.values()))}
        outside = frozenset(place for place in named | inputs if place and paths.is_outside(place))
        return Own(tree, frozenset(inputs), outside) if tree or outside else NOTHING

    def _take_value(self, tree: trees.Tree, path: str) -> list[str]:
        """Adds the file or directory that a value names to the tree, and returns the files that it stands for."""
        if os.path.isfile(path) and self._is_visible(path):
            if paths.view_path(path) not in self._sent.tree.files:
                tree.add(path)
            return [path]
        if not os.path.isdir(path) or not self._is_visible(path):
            return []
        entries = list(itertools.islice(trees.walk([path], self._is_visible, whole=True), 2 * FILES_MAX + 1))
        tree.directories.add(path)
        tree.add_contents(entry for entry in entries if paths.view_path(entry.path) not in self._sent.tree.files)
        return [entry.path for entry in entries if paths.view_path(entry.path) in tree.files or entry.is_symlink()]

    def _take_mention(self, tree: trees.Tree, path: str, *, is_written: bool) -> None:
        """Adds a path that the command names to the tree, as a file, a stand-in or a directory."""
        name = paths.view_path(path)
        if name in tree.files or name in self._sent.tree.files or not self._is_visible(path):
            return
        if not os.path.isfile(path):
            directory = path if os.path.isdir(path) else os.path.dirname(path)
            is_known = directory == self._here or directory in self._sent.tree.directories
            if not is_known and os.path.isdir(directory) and self._is_visible(directory):
                tree.directories.add(directory)
        elif is_written or paths.is_hidden(path) or not os.access(path, os.R_OK):
            tree.stand_ins.add(path)
        else:
            tree.add(path)

    def _siblings(self, path: str) -> list[str]:
        """Returns the files beside an input that have its name with another extension, as indexes and labels do."""
        directory, name = os.path.split(path)
        if directory not in self._by_stem:
            found = self._by_stem[directory] = defaultdict(list)
            for entry in os.scandir(directory):
                if entry.path not in self._inputs and entry.name[0] != "." and entry.is_file():
                    found[entry.name.partition(".")[0]].append(entry.path)
        return list(filter(self._is_visible, self._by_stem[directory].get(name.partition(".")[0], ())))[:_SIBLINGS_MAX]
