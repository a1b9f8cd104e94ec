"""Defines what all screens share: the key bindings that act on the selected resource, and the outage banner."""

from typing import TYPE_CHECKING, Any, ClassVar, Final

from textual.binding import Binding, BindingType
from textual.screen import Screen
from textual.widgets import Static

from cloudless.api import rpc
from cloudless.api.methods import Request, Unary
from cloudless.api.v1 import control_pb2
from cloudless.ctl.commands.dashboard.dialogs import Confirm, CountPrompt, MessageDialog
from cloudless.ctl.commands.dashboard.logs import LogScreen
from cloudless.ctl.output.times import span
from cloudless.ctl.resources import Resource
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.ctl.resources.workload import status
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.ctl.terminal.terminal import sanitize
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.ctl.commands.dashboard.program import Dashboard

REPLICAS_MAX: Final = 10_000
_FOR: Final = {
    "logs": (WORKLOAD, REPLICA),
    "scale": (WORKLOAD,),
    "restart": (WORKLOAD,),
    "drain": (NODE,),
    "cordon": (NODE,),
    "uncordon": (NODE,),
}


class ActionScreen(Screen[None]):
    """Implements a base screen whose keys act on the resource `target`. The dashboard calls `tick` on the frontmost
    screen."""

    app: Dashboard
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("question_mark", "app.help", "Help", key_display="?"),
        Binding("l", "logs", "Logs"),
        Binding("s", "scale", "Scale"),
        Binding("r", "restart", "Restart"),
        Binding("r", "drain", "Drain"),
        Binding("c", "cordon", "Cordon"),
        Binding("u", "uncordon", "Uncordon"),
    ]

    @property
    def target(self) -> tuple[Resource, Any] | None:
        raise NotImplementedError

    @property
    def shows_nodes(self) -> bool:
        """Returns whether the screen shows the nodes' resource usage."""
        return False

    def tick(self) -> None:
        """Shows, updates or hides the outage banner."""
        outage = self.app.cache.outage
        banner = self.query_one("#outage", Static)
        self.set_class(outage is not None, "-stale")
        if outage is not None:
            text = sanitize(f"Retrying: {outage.error}")
            if outage.heard_ms is not None:
                text = f"STALE: last contact {span(self.app.ctl.clock.monotonic_ms() - outage.heard_ms)} ago. {text}"
            if text != banner.content:
                banner.update(text)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Returns whether the action applies to the selected resource's kind; other actions always do."""
        if action not in _FOR:
            return True
        return self.target is not None and self.target[0] in _FOR[action]

    def action_logs(self) -> None:
        assert self.target is not None, "check_action requires a target"
        self.open_logs(*self.target)

    def open_logs(self, resource: Resource, item: Any) -> None:
        """Opens the logs of a replica, or of all replicas of a workload."""
        replicas = [item]
        if resource is WORKLOAD:
            key = (item.metadata.namespace, item.metadata.name)
            replicas = [
                replica for replica in self.app.cache.items(REPLICA) if (replica.namespace, replica.workload) == key
            ]
        replicas = [replica for replica in replicas if replica.node_id]
        if replicas:
            self.app.push_screen(LogScreen(resource.full_name(item), replicas))
        else:
            self.notify(
                f"{resource.full_name(item)} has no replica on a node, so it has no logs",
                severity="warning",
                markup=False,
            )

    def action_scale(self) -> None:
        """Prompts for a replica count, and then scales the selected workload to it."""
        workload = self._target_item()
        namespace, name = workload.metadata.namespace, workload.metadata.name

        def scale(count: int | None) -> None:
            if count is not None:
                request = control_pb2.ScaleWorkloadRequest(namespace=namespace, name=name, replicas=count)
                self._write(f"scale workload/{name} to {count}", rpc.ScaleWorkload, request)

        question = f"Scale {namespace}/{name} to how many replicas? It has {workload.spec.replicas}."
        self.app.push_screen(CountPrompt(question, workload.spec.replicas, most=REPLICAS_MAX), scale)

    def action_restart(self) -> None:
        """Asks for confirmation, and then restarts the selected workload."""
        workload = self._target_item()
        namespace, name = workload.metadata.namespace, workload.metadata.name
        what = "and its next run uses a new generation" if status.has_runs(workload) else "as in a rollout"
        self._confirm(
            f"Restart {namespace}/{name}?",
            f"Every replica ({workload.status.running} running) is replaced, {what}.",
            f"restart workload/{name}",
            (rpc.RestartWorkload, control_pb2.RestartWorkloadRequest(namespace=namespace, name=name)),
        )

    def action_drain(self) -> None:
        """Asks for confirmation, and then cordons and drains the selected node."""
        view = self._target_item()
        self._confirm(
            f"Drain {view.node.id}?",
            f"It becomes unschedulable, and its {view.replicas} replicas move to other nodes, keeping each workload's "
            "minAvailable. `u` uncordons it.",
            f"drain node/{view.node.id}",
            (rpc.UpdateNode, control_pb2.UpdateNodeRequest(id=view.node.id, cordoned=True, draining=True)),
        )

    def action_cordon(self) -> None:
        """Cordons the selected node without asking for confirmation."""
        name = self._target_item().node.id
        request = control_pb2.UpdateNodeRequest(id=name, cordoned=True)
        self._write(f"cordon node/{name}", rpc.UpdateNode, request)

    def action_uncordon(self) -> None:
        """Uncordons the selected node and ends its drain, without asking."""
        name = self._target_item().node.id
        request = control_pb2.UpdateNodeRequest(id=name, cordoned=False, draining=False)
        self._write(f"uncordon node/{name}", rpc.UpdateNode, request)

    def _target_item(self) -> Any:
        assert self.target is not None, "check_action requires a target"
        return self.target[1]

    def _confirm(self, question: str, consequence: str, what: str, call: tuple[Unary[Request, Any], Request]) -> None:
        """Asks for confirmation in a dialog, and on yes makes the write `call`."""
        self.app.push_screen(
            Confirm(question, consequence, what), lambda yes: self._write(what, *call) if yes else None
        )

    def _write(self, what: str, method: Unary[Request, Any], request: Request) -> None:
        """Makes a write call and reports the result. An error stays on the screen until it is dismissed."""

        def ask() -> CloudlessError | None:
            """Makes the call, and returns its error or None."""
            try:
                method(self.app.ctl.client, request)
            except CloudlessError as error:
                return error
            return None

        def tell(error: CloudlessError | None) -> None:
            """Shows a notification of success, or a dialog with the error."""
            if error is None:
                self.app.notify(f"{what}: done", markup=False)
            else:
                self.app.push_screen(MessageDialog.refused(what, error))

        self.app.background(ask, tell)
