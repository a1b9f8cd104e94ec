"""Defines the detail screen of one resource: a list of its replicas and a description of its state."""

from typing import TYPE_CHECKING, Any, ClassVar, Final

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.events import Resize
from textual.widgets import Footer, Log, Static

from cloudless.ctl.commands.dashboard import details
from cloudless.ctl.commands.dashboard.actions import ActionScreen
from cloudless.ctl.commands.dashboard.cache import Key, key_of
from cloudless.ctl.commands.dashboard.listing import Listing
from cloudless.ctl.commands.dashboard.views import BY_KIND, REPLICAS
from cloudless.ctl.commands.dashboard.wrapping import fold
from cloudless.ctl.output import table
from cloudless.ctl.resources import Resource, TableContext
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.workload.resource import WORKLOAD

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

PAUSE_MS: Final = 2_000  # minimum interval between refreshes of a resource that keeps changing


class DetailScreen(ActionScreen):
    """Shows one resource's replicas and description. The list updates immediately, and the description when the
    resource itself changes. Keys act on the selected replica if they apply to it, else on the resource."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("q,escape", "app.leave", "Back"),
        Binding("tab", "app.focus_next", "Text", show=False),
        Binding("J", "scroll(1)", show=False),
        Binding("K", "scroll(-1)", show=False),
    ]
    DEFAULT_CSS = """
    DetailScreen Listing { height: auto; max-height: 40%; margin-bottom: 1; }
    DetailScreen Log { height: 1fr; overflow: auto; scrollbar-size: 1 1; }
    """

    def __init__(self, resource: Resource, key: Key, item: Any) -> None:
        super().__init__()
        self._resource = resource
        self._key = key
        self._item = item  # the last known state of the resource
        self._described: Any = None  # the state that the text describes
        self._text = ""
        self._loading = False
        self._load_after_ms = 0
        self._shown: object = None

    @property
    def _has_replicas(self) -> bool:
        return self._resource in (WORKLOAD, NODE)

    def compose(self) -> ComposeResult:
        yield Static(markup=False, classes="title", id="title")
        yield Static(id="outage", markup=False)
        if self._has_replicas:
            yield Listing(REPLICAS)
        yield Log(auto_scroll=False)
        yield Footer(compact=True, show_command_palette=False)

    def on_mount(self) -> None:
        self.query_one(Listing if self._has_replicas else Log).focus()
        self.tick()

    @property
    def shows_nodes(self) -> bool:
        return self._resource is NODE

    @property
    def target(self) -> tuple[Resource, Any]:
        return self._resource, self._item

    def action_logs(self) -> None:
        """Opens the logs of the selected replica, or of the screen's own resource if none is selected."""
        selected = self.query_one(Listing).selected if self._has_replicas else None
        if selected is None:
            super().action_logs()
        else:
            self.open_logs(REPLICA, selected)

    def tick(self) -> None:
        """Refreshes the title and replicas, and reloads a changed description in the background."""
        super().tick()
        cache, clock = self.app.cache, self.app.ctl.clock
        present = cache.get(self._resource, self._key)
        self._item = present or self._item
        at = TableContext(clock.now_ms(), cache.away())
        self._update_title(at, gone=present is None)
        if self._has_replicas:
            self._refresh_replicas(at)
        now_ms = clock.monotonic_ms()
        if (
            self._item is not self._described
            and not self._loading
            and now_ms >= self._load_after_ms
            and not cache.outage
        ):
            self._loading, self._load_after_ms = True, now_ms + PAUSE_MS
            item, replicas = self._item, cache.items(REPLICA)
            self.app.background(
                lambda: details.text(self.app.ctl, self._resource, item, replicas),
                lambda text: self._set_text(item, text),
            )

    def _update_title(self, at: TableContext, *, gone: bool) -> None:
        """Sets the title to the resource's name with its state or "gone", if that has changed."""
        fields = BY_KIND[self._resource.plural].fields[1:3]
        state = "gone" if gone else "  ".join(filter(None, (field.cell(self._item, at) for field in fields)))
        text = table.safe(f"{self._resource.full_name(self._item)}  {state}")
        title = self.query_one("#title", Static)
        if text != title.content:
            title.update(text)

    def _refresh_replicas(self, at: TableContext) -> None:
        """Reloads the list of this resource's replicas if the cache has changed, and else repaints it."""
        listing, version = self.query_one(Listing), self.app.cache.version(*REPLICAS.depends)
        if version == self._shown:
            listing.repaint(at)
            return
        self._shown = version
        mine = [replica for replica in self.app.cache.items(REPLICA) if self._is_mine(replica)]
        scoped = self._resource is WORKLOAD
        listing.show(REPLICAS, mine, at, words=(), scoped=scoped, empty=REPLICAS.when_empty)

    def _is_mine(self, replica: types_pb2.Replica) -> bool:
        """Returns whether the replica belongs to the node or workload that the screen shows."""
        if self._resource is NODE:
            return bool(replica.node_id == self._item.node.id)
        return (replica.namespace, replica.workload) == self._key

    def _set_text(self, item: Any, text: str) -> None:
        """Records that the item's description has loaded, and displays the text if it changed."""
        self._loading, self._described = False, item
        if text != self._text:
            self._text = text
            self._fill()

    def _fill(self) -> None:
        """Rewraps the text for the current width, keeping the scroll position."""
        if self not in self.app.screen_stack:
            return  # the screen was closed before the response arrived
        log = self.query_one(Log)
        place = log.scroll_offset
        log.clear()
        log.write_lines(list(fold(self._text, log.size.width - 1)), scroll_end=False)
        log.scroll_to(place.x, place.y, animate=False)

    def on_resize(self, _event: Resize) -> None:
        self.call_after_refresh(self._fill)

    def action_scroll(self, by: int) -> None:
        self.query_one(Log).scroll_relative(y=by, animate=False)

    def on_listing_opened(self) -> None:
        """Opens the detail screen of the selected replica."""
        selected = self.query_one(Listing).selected
        self.app.push_screen(DetailScreen(REPLICA, key_of(REPLICA, selected), selected))
