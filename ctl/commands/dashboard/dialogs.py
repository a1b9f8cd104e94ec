"""Defines the modal dialogs: confirmations, prompts and help."""

from typing import ClassVar

from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical, VerticalScroll
from textual.markup import escape
from textual.screen import ModalScreen
from textual.widgets import Input, Static

from cloudless.ctl.commands.dashboard.details import error_lines
from cloudless.errors import CloudlessError

_BOX = """
    align: center middle;
    .box { width: 90%; max-width: 72; height: auto; max-height: 90%; padding: 0 1; border: round $primary;
           background: $surface; }
    .keys { margin-top: 1; }
"""


class Confirm(ModalScreen[bool]):
    """Confirms an irreversible action. Only `y` means yes."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("y", "dismiss(True)"), Binding("n,escape,q", "dismiss(False)")]
    DEFAULT_CSS = f"Confirm {{ {_BOX} }}"

    def __init__(self, question: str, consequence: str, what: str) -> None:
        super().__init__()
        self._question, self._consequence, self._what = question, consequence, what

    def compose(self) -> ComposeResult:
        with Vertical(classes="box"):
            yield Static(f"{self._question}\n\n{self._consequence}", markup=False)
            yield Static(
                f"[@click=screen.dismiss(True)][b]y[/b] {escape(self._what)}[/]   "
                "[@click=screen.dismiss(False)][b]n[/b] cancel[/]",
                classes="keys",
            )


class CountPrompt(ModalScreen[int | None]):
    """Prompts for a count; the result is None if it is cancelled."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape", "dismiss(None)")]
    DEFAULT_CSS = f"CountPrompt {{ {_BOX} }}"

    def __init__(self, question: str, count: int, *, most: int) -> None:
        super().__init__()
        self._question, self._count, self._most = question, count, most

    def compose(self) -> ComposeResult:
        with Vertical(classes="box"):
            yield Static(self._question, markup=False)
            yield Input(str(self._count), type="integer", max_length=len(str(self._most)), compact=True)
            yield Static("", id="wrong")
            yield Static("[b]Enter[/b] scale   [b]Esc[/b] cancel", classes="keys")

    def on_input_submitted(self, event: Input.Submitted) -> None:
        """Dismisses the dialog with the entered count, or shows a message if it is out of range."""
        if event.value.isdecimal() and int(event.value) <= self._most:
            self.dismiss(int(event.value))
        else:
            self.query_one("#wrong", Static).update(f"enter a number from 0 to {self._most}")


class MessageDialog(ModalScreen[None]):
    """Shows the help or an error message until it is dismissed."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape,enter,q,question_mark,space", "dismiss(None)"),
        Binding("j", "scroll(1)"),
        Binding("k", "scroll(-1)"),
    ]
    DEFAULT_CSS = f"MessageDialog {{ {_BOX} }}"

    def __init__(self, text: str) -> None:
        super().__init__()
        self.text = text

    @classmethod
    def refused(cls, what: str, error: CloudlessError) -> MessageDialog:
        """Returns a dialog that reports the failure of an action."""
        return cls("\n".join([f"{what}: failed", "", *error_lines(error)]))

    def compose(self) -> ComposeResult:
        with VerticalScroll(classes="box"):
            yield Static(self.text, markup=False)
            yield Static("[@click=screen.dismiss(None)][b]Esc[/b] back[/]", classes="keys")

    def action_scroll(self, by: int) -> None:
        self.query_one(VerticalScroll).scroll_relative(y=by, animate=False)
