"""Defines the overview screen, which lists nodes, workloads, replicas or events."""

from typing import TYPE_CHECKING, Any, ClassVar, Final

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.content import Content
from textual.suggester import SuggestFromList
from textual.widgets import Footer, Input, Static

from cloudless.ctl import resources
from cloudless.ctl.commands.dashboard.actions import ActionScreen
from cloudless.ctl.commands.dashboard.cache import key_of
from cloudless.ctl.commands.dashboard.details import error_lines
from cloudless.ctl.commands.dashboard.listing import Listing
from cloudless.ctl.commands.dashboard.views import BY_KIND, NODES, VIEWS, View
from cloudless.ctl.resources import Resource, TableContext
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from google.protobuf.message import Message

WIDE: Final = 76  # minimum terminal width for full tab names
QUIT: Final = ("q", "q!", "quit", "exit")


class Overview(ActionScreen):
    """Implements the first screen. A filter entered with `/` stays active and visible until it is cleared."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("slash", "find", "Filter", key_display="/"),
        Binding("q", "app.quit", "Quit"),
        Binding("escape", "clear", show=False),
        Binding("colon", "command", show=False),
        Binding("0", "namespaces", show=False),
        Binding("tab,right", "next(1)", show=False),
        Binding("shift+tab,left", "next(-1)", show=False),
        *(Binding(str(number), f"view('{kind}')", show=False) for number, kind in enumerate(BY_KIND, 1)),
    ]
    DEFAULT_CSS = """
    Overview {
        #tabs { height: 1; link-style: none; link-style-hover: bold; }
        Input { display: none; height: 1; }
        Input.-open { display: block; }
    }
    """

    def __init__(self, first: Resource, namespace: str) -> None:
        super().__init__()
        self._view = BY_KIND[first.plural]
        self._namespace = namespace
        self._shown: object = None  # the inputs of the current list
        self._counted: tuple[Any, ...] = ()

    def compose(self) -> ComposeResult:
        yield Static(id="tabs")
        yield Static(id="outage", markup=False)
        yield Listing(self._view)
        yield Input(id="filter", placeholder="/ words, !without", compact=True)
        names = [name for kind in BY_KIND for name in (kind, BY_KIND[kind].resource.short[0])]
        yield Input(id="command", placeholder=": nodes, wl, q", compact=True, suggester=SuggestFromList(names))
        yield Footer(compact=True, show_command_palette=False)

    def on_mount(self) -> None:
        self.query_one(Listing).focus()
        self.tick()

    @property
    def target(self) -> tuple[Resource, Any] | None:
        """Returns the resource type and the item under the cursor, or None if nothing is selected."""
        selected = self.query_one(Listing).selected if self.is_mounted else None
        return None if selected is None else (self._view.resource, selected)

    @property
    def shows_nodes(self) -> bool:
        return self._view is NODES

    def tick(self) -> None:
        """Rebuilds the list if the cache, view or filter has changed, else repaints; updates the counts."""
        super().tick()
        cache, listing, view = self.app.cache, self.query_one(Listing), self._view
        at = TableContext(self.app.ctl.clock.now_ms(), cache.away())
        words = self.query_one("#filter", Input).value.lower().split()
        wanted = (view.resource, cache.version(*view.depends), words, self._namespace)
        if wanted != self._shown:
            self._shown = wanted
            had = listing.selected is not None
            items = [item for item in cache.items(view.resource) if self._is_here(view, item)]
            scoped = bool(self._namespace) or not view.resource.namespaced
            listing.show(view, items, at, words=words, scoped=scoped, empty=self._when_empty(view, words))
            if had != (listing.selected is not None):
                self.refresh_bindings()
        else:
            listing.repaint(at)
        self._count(at)

    def _is_here(self, view: View, item: Message) -> bool:
        """Returns whether the item is in the selected namespace, or has none."""
        return not self._namespace or view.resource.namespace(item) in ("", self._namespace)

    def _when_empty(self, view: View, words: list[str]) -> str:
        """Returns the text to show in place of an empty list."""
        cache = self.app.cache
        refused = cache.refusals.get(view.resource.plural)
        if refused is not None:
            return "  ".join(error_lines(refused))
        if not cache.is_complete(view.resource):
            return "" if cache.outage else "Loading..."
        if words:
            return f"No {view.resource.plural} match {' '.join(words)}. Esc shows all."
        return view.when_empty

    def _count(self, at: TableContext) -> None:
        """Updates the tab bar, which shows the healthy and total count of each list."""
        cache, wide = self.app.cache, self.size.width >= WIDE
        state = (cache.version(*(view.resource for view in VIEWS)), wide, self._namespace, self._view.resource.plural)
        if state == self._counted:
            return
        self._counted = state
        tabs = []
        for number, view in enumerate(VIEWS, 1):
            kind = view.resource
            count = ""
            if view.is_healthy is not None:
                items = [item for item in cache.items(kind) if self._is_here(view, item)]
                count = f" {sum(view.is_healthy(item, at) for item in items)}/{len(items)}"
            text = f"{number} {kind.plural if wide else kind.short[0]}{count}"
            look = "reverse bold" if view is self._view else "bold"
            tabs.append(f"[@click=screen.view('{kind.plural}')][{look}]{text}[/][/]")
        where = f"{self.app.ctl.context.name}: {self._namespace or 'all namespaces'}" if wide else ""
        line = Content.from_markup(("  " if wide else " ").join(tabs) + "   [dim]$where[/]", where=where)
        self.query_one("#tabs", Static).update(line)

    def action_view(self, kind: str) -> None:
        """Switches the list to this kind of resource, and clears the filter."""
        self._view = BY_KIND[kind]
        self.query_one("#filter", Input).value = ""
        self._close()
        self.refresh_bindings()

    def action_next(self, by: int) -> None:
        self.action_view(VIEWS[(VIEWS.index(self._view) + by) % len(VIEWS)].resource.plural)

    def action_namespaces(self) -> None:
        """Switches between all namespaces and the user's own."""
        own = self.app.namespace or self.app.ctl.namespace
        self._namespace = "" if self._namespace else own
        self.tick()

    def action_find(self) -> None:
        self._open("#filter")

    def action_command(self) -> None:
        self._open("#command")

    def action_clear(self) -> None:
        """Empties and closes the filter and command inputs."""
        for line in self.query(Input):
            line.value = ""
        self._close()

    def _open(self, which: str) -> None:
        """Shows and focuses the input line with this selector."""
        line = self.query_one(which, Input)
        line.add_class("-open")
        line.focus()

    def _close(self) -> None:
        """Returns the focus to the list. An active filter stays visible."""
        for line in self.query(Input):
            line.set_class(bool(line.value), "-open")
        self.query_one(Listing).focus()
        self.tick()

    def on_input_changed(self, event: Input.Changed) -> None:
        if event.input.id == "filter":
            self.tick()

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Runs the entered command, if any, to quit or switch views, and closes the input."""
        word = event.value.strip()
        if event.input.id == "command":
            event.input.value = ""
            if word in QUIT:
                self.app.exit()
                return
            self._go_to(word)
        self._close()

    def _go_to(self, word: str) -> None:
        """Switches to the list of the kind that `word` names, or shows why it cannot."""
        if not word:
            return
        try:
            kind = resources.find(word).plural
        except CloudlessError as error:
            self.notify("\n".join(error_lines(error)), severity="error", markup=False)
            return
        if kind in BY_KIND:
            self.action_view(kind)
        else:
            self.notify(f"`cloudlessctl get {kind}` shows {kind}", severity="warning", markup=False)

    def on_listing_opened(self) -> None:
        """Opens the detail screen of the selected resource."""
        from cloudless.ctl.commands.dashboard.detail_screen import DetailScreen

        assert self.target is not None
        resource, item = self.target
        self.app.push_screen(DetailScreen(resource, key_of(resource, item), item))
