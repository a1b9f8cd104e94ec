"""Defines a table widget for any number of rows. It repaints only the visible rows that changed."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from rich.segment import Segment
from rich.style import Style
from textual.binding import Binding, BindingType
from textual.events import Click, Resize
from textual.geometry import Size
from textual.message import Message
from textual.scroll_view import ScrollView
from textual.strip import Strip

from cloudless.ctl.commands.dashboard import columns
from cloudless.ctl.commands.dashboard.cache import Key, key_of
from cloudless.ctl.commands.dashboard.columns import Field
from cloudless.ctl.commands.dashboard.views import View
from cloudless.ctl.output import table
from cloudless.ctl.resources import TableContext

if TYPE_CHECKING:
    from google.protobuf import message

_HEADER = Style(bold=True, dim=True)
_CURSOR = Style(bold=True, reverse=True)


class Listing(ScrollView, can_focus=True):
    """Shows the rows of one view. `show` replaces them; `repaint` updates cells that depend on the time."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "move(-1)", "Up", show=False),
        Binding("down,j", "move(1)", "Down", show=False),
        Binding("pageup,ctrl+b", "page(-1)", "Page up", show=False),
        Binding("pagedown,ctrl+f", "page(1)", "Page down", show=False),
        Binding("home,g", "move(-1_000_000)", "Top", show=False),
        Binding("end,G", "move(1_000_000)", "Bottom", show=False),
        Binding("enter,d", "open", "Details"),
    ]
    DEFAULT_CSS = "Listing { overflow-x: hidden; scrollbar-size-vertical: 1; }"

    class Opened(Message):
        """The user opened the details of the selected item."""

    def __init__(self, view: View, *, id: str | None = None) -> None:
        super().__init__(id=id)
        self.view = view
        self.rebuilt = 0  # counts of rebuilds and repaints, which must not grow with the number of changes
        self.repainted = 0
        self._items: list[Any] = []
        self._at = TableContext(0)
        self._fields: tuple[Field, ...] = view.fields
        self._needed: list[int] = []
        self._layout: list[tuple[int, int]] = []
        self._cursor = 0
        self._selected: Key | None = None
        self._painted: list[list[str]] = []
        self._empty = ""

    @property
    def selected(self) -> message.Message | None:
        return self._items[self._cursor] if self._items else None

    def show(
        self,
        view: View,
        items: Sequence[message.Message],
        at: TableContext,
        *,
        words: Sequence[str],
        scoped: bool,
        empty: str,
    ) -> None:
        """Shows the items whose cells contain all `words`; `!word` excludes. `scoped` means that all items are in one
        namespace. The selection follows its item. `empty` is shown if there are no rows."""
        self.rebuilt += 1
        if view is not self.view:
            self.view, self._selected, self._cursor = view, None, 0
            self.scroll_to(y=0, animate=False)
        self._fields = view.fields if scoped else (*view.fields[:1], _namespace(view), *view.fields[1:])
        self._at, self._empty = at, empty
        self._needed = [len(field.header) for field in self._fields]
        self._items = []
        for item in sorted(items, key=view.order):
            cells = self._cells(item)
            if words and not _matches(" ".join(cells).lower(), words):
                continue
            self._items.append(item)
            self._measure(cells)
        if view.newest_first and self._cursor == 0:
            self._selected = None  # keep the cursor on the newest row
        before, keys = self._cursor, {key_of(view.resource, item): at for at, item in enumerate(self._items)}
        self._cursor = keys.get(self._selected or ("", ""), min(self._cursor, max(len(self._items) - 1, 0)))
        self._remember()
        self.virtual_size = Size(self.size.width, len(self._items) + 1)
        self._arrange()
        if self._cursor != before:
            self._scroll_to_cursor()

    def repaint(self, at: TableContext) -> None:
        """Repaints if the text of a visible cell has changed."""
        self._at = at
        visible = self._visible_cells()
        if visible != self._painted:
            for cells in visible:
                self._measure(cells)  # an age gets wider over time
            self._layout = self._fit_columns()
            self._painted = visible
            self.repainted += 1
            self.refresh()

    def _cells(self, item: message.Message) -> list[str]:
        return [table.safe(field.cell(item, self._at)) for field in self._fields]

    def _visible_cells(self) -> list[list[str]]:
        """Returns the cell texts of the rows that are currently on screen, without the header."""
        first = self.scroll_offset.y
        return [self._cells(item) for item in self._items[first : first + max(self.size.height - 1, 0)]]

    def _measure(self, cells: Sequence[str]) -> None:
        """Widens each column's needed width to fit these cells."""
        self._needed = [max(width, table.width(cell)) for width, cell in zip(self._needed, cells, strict=True)]

    def _fit_columns(self) -> list[tuple[int, int]]:
        """Returns the layout of the columns that fit the widget's width."""
        return columns.fit(self._fields, self._needed, self.size.width - 1) if self._needed else []

    def _arrange(self) -> None:
        """Fits the columns to the present width, and repaints what has changed."""
        layout = self._fit_columns()
        if layout != self._layout or not self._items:
            self._layout = layout
            self.refresh()
        self.repaint(self._at)

    def on_resize(self, _event: Resize) -> None:
        self._arrange()
        self._scroll_to_cursor()

    def render_line(self, y: int) -> Strip:
        """Renders one screen line: the header at 0, an item's row, or the text for an empty list."""
        width, base = self.size.width, self.rich_style
        if y == 0:
            cells = [field.header for field in self._fields]
            return self._strip(cells, width, base, _HEADER)
        row = self.scroll_offset.y + y - 1
        if row >= len(self._items):
            text = self._empty if y == 1 and not self._items else ""
            return Strip([Segment(columns.cut(text, width), base)], width)
        own = _CURSOR if row == self._cursor and (self.has_focus or not self.screen.focused) else None
        return self._strip(self._cells(self._items[row]), width, base, own)

    def _strip(self, cells: Sequence[str], width: int, base: Style, own: Style | None) -> Strip:
        """Renders one row. `own` styles the whole line; without it, each state cell gets its colour."""
        line, segments = base + own if own else base, []
        for at, wide in self._layout:
            colour = "" if own else table.style(cells[at])
            segments.append(Segment(columns.cut(cells[at], wide), line + Style.parse(colour) if colour else line))
            segments.append(Segment(" " * columns.GAP, line))
        return Strip(segments).adjust_cell_length(width, line)

    def action_move(self, by: int) -> None:
        """Moves the cursor by this many rows within the list, and scrolls it into view."""
        self._cursor = min(max(self._cursor + by, 0), max(len(self._items) - 1, 0))
        self._remember()
        self._scroll_to_cursor()
        self.refresh()

    def action_page(self, by: int) -> None:
        self.action_move(by * max(self.size.height - 2, 1))

    def action_open(self) -> None:
        """Posts the `Opened` message, unless the list is empty."""
        if self._items:
            self.post_message(self.Opened())

    def on_click(self, event: Click) -> None:
        """Moves the cursor to the clicked row, and opens it on a double click."""
        row = self.scroll_offset.y + event.y - 1
        if event.y == 0 or row >= len(self._items):
            return
        if row == self._cursor and event.chain > 1:
            self.action_open()
        self.action_move(row - self._cursor)

    def _remember(self) -> None:
        """Remembers the key of the item under the cursor, so that the selection can follow it."""
        self._selected = key_of(self.view.resource, self._items[self._cursor]) if self._items else self._selected

    def _scroll_to_cursor(self) -> None:
        first, rows = self.scroll_offset.y, max(self.size.height - 1, 1)
        if self._cursor < first:
            self.scroll_to(y=self._cursor, animate=False)
        elif self._cursor >= first + rows:
            self.scroll_to(y=self._cursor - rows + 1, animate=False)


def _namespace(view: View) -> Field:
    """Returns the NAMESPACE column for a view."""
    return Field("NAMESPACE", lambda item, _: view.resource.namespace(item), rank=1, width_min=8)


def _matches(line: str, words: Sequence[str]) -> bool:
    """Returns whether the line has every word, and none of those that start with `!`."""
    return all(word[1:] not in line if word[:1] == "!" and word[1:] else word in line for word in words)
