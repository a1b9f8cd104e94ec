"""Tries a node as an app would use it: runs a container there, and calls it from another node and through the ingress.

The image is the one that each agent assembles itself, so no registry is needed. The container serves a random word.
"""

import hashlib
import http.client
import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, problem_pb2
from cloudless.batch.core import batch_names
from cloudless.core.oldest_release import is_outdated
from cloudless.ctl.app import App
from cloudless.ctl.commands.doctor import from_outside
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.errors import CloudlessError
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis
from cloudless.resources.ingress.model import INGRESS_LABEL

NAMESPACE: Final = "cloudless-check"
_START_MS: Final = 300_000  # a slow device first assembles the image
_SETTLE_MS: Final = 30_000
_POLL_S: Final = 0.5
_PEERS_MAX: Final = 3
_NO_DNS: Final = 53  # the container's exit status
_SERVER: Final = f"""
import http.server, os, signal, socket, sys, time
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
name, word = sys.argv[1:]
end = time.monotonic() + 20
while True:
    try:
        socket.gethostbyname(name)
        break
    except OSError:
        if time.monotonic() > end:
            sys.exit({_NO_DNS})
        time.sleep(0.2)
class Word(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(word.encode())
class Server(http.server.ThreadingHTTPServer):
    server_bind = http.server.socketserver.TCPServer.server_bind
Server(("", 8080), Word).serve_forever()
"""


def run(app: App, node_id: str, *, needs_ingress: bool = False) -> list[Diagnosis]:
    """Runs the smoke test on a node, and returns its findings together with the node's known faults.

    With `needs_ingress`, it is a problem, not a warning, if this computer cannot connect to the ingress.
    """
    node = exact_node(app, node_id).node
    if obstacle := _obstacle(node):
        return [obstacle, *_known_faults(app, node_id, is_cause=False)]
    trial = _Trial(app, node_id)
    try:
        with app.in_namespace(NAMESPACE):
            findings = list(trial.findings(needs_ingress=needs_ingress))
    except CloudlessError as error:  # such as a policy, a quota or a missing role
        if error.retryable:
            raise
        findings = [Diagnosis(WARNING, "container", f"not tried on {node_id}: {error.message}", error.remedy)]
    finally:
        trial.remove()
    known = _known_faults(app, node_id, is_cause=any(finding.level == PROBLEM for finding in findings))
    return [*findings, *(fault for fault in known if fault.text not in {finding.text for finding in findings})]


def _obstacle(node: Any) -> Diagnosis | None:
    """Returns a finding if the test cannot run on this node, or else None."""
    device = node.device
    features = {feature.name: feature for feature in (*device.runtimes, *device.features)}
    if (runtime := features.get("containerd")) is not None and not runtime.available:
        remedy = "run `sudo cloudless-agent doctor` there"
        return Diagnosis(PROBLEM, "container", f"{node.id} cannot run containers: {runtime.detail}", remedy)
    if (state := field_word(node, "state")) != "Ready":
        why = f"it is {state}"
    elif node.cordoned or node.draining:
        why = "it is cordoned"
    elif is_outdated(device.agent_version):
        why = "its agent is outdated"
    elif device.owner.not_accepting_reason or device.owner.namespaces:
        why = f"its owner's terms exclude it ({device.owner.not_accepting_reason or 'namespaces'})"
    elif (image := features.get(batch_names.IMAGE_FEATURE)) is None or not image.available:
        why = (image and image.detail) or "it runs no containers"
    else:
        return None
    return Diagnosis(WARNING, "container", f"not tried on {node.id}: {why}")


def _known_faults(app: App, node_id: str, *, is_cause: bool) -> Iterator[Diagnosis]:
    """Yields the faults that the node's network diagnosis and its problems report; only warnings unless `is_cause`."""
    with suppress(CloudlessError):
        for answer in rpc.DiagnoseNetwork(app.client, control_pb2.DiagnoseNetworkRequest(id=node_id))[0]:
            for fault in (finding for finding in answer.findings if finding.level == PROBLEM):
                yield Diagnosis(PROBLEM if is_cause else WARNING, fault.check, fault.text, fault.remedy)
        for problem in rpc.ListProblems(app.client, problem_pb2.ListProblemsRequest(all_namespaces=True)).problems:
            if (problem.kind, problem.name) == ("node", node_id):
                yield Diagnosis(WARNING, "node", problem.cause, problem.next_step)


class _Trial:
    """Runs one smoke test. Its name follows from the node's, so that it replaces what an interrupted one has left."""

    def __init__(self, app: App, node_id: str) -> None:
        self._app, self._node = app, node_id
        self._name = f"check-{hashlib.sha256(node_id.encode()).hexdigest()[:10]}"
        self._host, self._word = f"{self._name}.cloudless.invalid", secrets.token_hex(8)

    def findings(self, *, needs_ingress: bool) -> Iterator[Diagnosis]:
        """Deploys the test container, and yields the results of its start and of calls from peers and the ingress."""
        from cloudless.client import _apply

        listed = rpc.ListNodes.pages(self._app.client, control_pb2.ListNodesRequest())[0]
        ready = [view.node for view in listed if field_word(view.node, "state") == "Ready"]
        has_ingress = any(node.labels.get(INGRESS_LABEL) == "true" for node in ready)
        self.remove()
        quiet = replace(self._app.fabric, show=lambda _: None)
        _apply.apply(quiet, self._manifests()[: 3 if has_ingress else 2], app="", profiles=())
        yield (started := self._start())
        if started.level != OK:
            return
        peers = [node for node in ready if node.id != self._node and node.network.subnets]
        if peers:
            yield self._from_peers([node.id for node in sorted(peers, key=lambda n: INGRESS_LABEL not in n.labels)])
        if has_ingress:
            yield from self._through_ingress(PROBLEM if needs_ingress else WARNING)

    def remove(self) -> None:
        """Deletes the test's ingress, service and workload, and ignores API errors."""
        for kind in ("Ingress", "Service", "Workload"):
            with suppress(CloudlessError):
                self._app.fabric.delete(kind, NAMESPACE, self._name)

    def _manifests(self) -> list[dict[str, object]]:
        """Returns the manifests of the test's Workload, pinned to the node, its Service and its Ingress."""
        container = {
            "name": "main",
            "image": batch_names.IMAGE,
            "command": ["python3", "-c", _SERVER, self._name, self._word],
            "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
            "readinessProbe": {"tcp": {"port": 8080}, "period": "1s"},
        }
        placement = {"nodeSelector": {"node": self._node}, "tolerations": [{"operator": "Exists"}]}
        specs = {
            "Workload": {"containers": [container], "placement": placement, "priority": 0},
            "Service": {"workload": self._name, "ports": [{"port": 80, "targetPort": 8080}]},
            "Ingress": {"rules": [{"host": self._host, "service": self._name}], "tls": [{"issuer": "none"}]},
        }
        head = {"apiVersion": "cloudless.dev/v1", "metadata": {"name": self._name, "namespace": NAMESPACE}}
        return [{**head, "kind": kind, "spec": spec} for kind, spec in specs.items()]

    def _start(self) -> Diagnosis:
        """Waits for the test container to become ready, and returns the outcome."""
        failing_since_ms: int | None = None

        def verdict() -> Diagnosis:
            """Returns a finding for the replica's present state."""
            replicas = list_replicas(self._app, namespace=NAMESPACE, workload=self._name)
            replica = next((item for item in replicas if not item.stopping), None)
            if replica is None or not replica.node_id:
                why = replica.placement.summary if replica else "it has no replica"
                return Diagnosis(WARNING, "container", f"not tried on {self._node}: {why}")
            status = replica.status
            if field_word(status, "phase") == "Ready":
                return Diagnosis(OK, "container", f"a container runs on {self._node}, and finds services by name")
            if any(_NO_DNS in (container.exit_code, container.last_exit_code) for container in status.containers):
                remedy = f"see `cloudlessctl network doctor {self._node}`"
                return Diagnosis(PROBLEM, "container", f"containers on {self._node} cannot resolve names", remedy)
            text = f"a container does not start on {self._node}: {status.message or field_word(status, 'phase')}"
            remedy = "run `cloudless-agent doctor` there, with sudo if root has installed it, and read its journal"
            return Diagnosis(
                PROBLEM, "start" if not status.restart_count and not status.reason else "container", text, remedy
            )

        def is_final(found: Diagnosis) -> bool:
            """Returns whether the container is ready, or has kept failing for the time to settle.

            That time begins at the first failure: however late a server starts, its first probe fails.
            """
            nonlocal failing_since_ms
            if found.level == OK or found.check != "container":
                return found.level == OK
            now_ms = self._app.clock.monotonic_ms()
            failing_since_ms = now_ms if failing_since_ms is None else failing_since_ms
            return now_ms - failing_since_ms > _SETTLE_MS

        return self._until(verdict, is_final, _START_MS)

    def _from_peers(self, peers: Sequence[str]) -> Diagnosis:
        """Returns a finding on whether another node reaches the container, retrying for a while."""

        def verdict() -> Diagnosis:
            """Returns an OK diagnosis if any tried peer reaches the test container, or else a problem."""
            causes = []
            for peer in peers[:_PEERS_MAX]:
                if not (cause := self._ping(peer)):
                    return Diagnosis(OK, "network", f"{peer} reaches it")
                causes.append(f"{peer}: {cause}")
            text = f"no other node reaches a container on {self._node} ({'; '.join(causes)})"
            return Diagnosis(PROBLEM, "network", text, "see `cloudlessctl network doctor`")

        return self._until(verdict, lambda found: found.level == OK, _SETTLE_MS)

    def _ping(self, peer: str) -> str:
        """Pings the test service from a peer, and returns the cause of failure, or an empty string on success."""
        request = control_pb2.PingRequest(source=peer, service=self._name, namespace=NAMESPACE, count=1)
        try:
            return "".join(answer.pong.lost for answer in rpc.Ping(self._app.client, request)[0])
        except CloudlessError as error:
            return error.message

    def _through_ingress(self, unreachable: str) -> Iterator[Diagnosis]:
        """Yields findings on reaching the container through the ingress. `unreachable` is the level for a closed
        port."""

        def is_judged(ingress: Any) -> bool:
            """Returns whether the ingress has no transient problem left."""
            passing = ("NotApplied", "NodeSilent", "BackendPending", "NoReadyReplica")
            return not any(problem.reason in passing for problem in ingress.status.problems)

        status = self._until(
            lambda: self._app.fabric.get("Ingress", NAMESPACE, self._name), is_judged, _SETTLE_MS
        ).status
        for problem in status.problems:
            of_ports = problem.reason in ("PortTaken", "PortBlocked", "ProxyMissing", "ProxyFailed")
            level = unreachable if of_ports else WARNING if problem.warning else PROBLEM
            yield Diagnosis(level, "ingress", problem.message, problem.remedy)
        found = from_outside.states((*status.addresses, *status.https_addresses))
        closed = [address for address, state in found.items() if state != from_outside.OPEN]
        if closed and not any(problem.reason == "PortBlocked" for problem in status.problems):
            text = f"this computer cannot connect to the ingress at {', '.join(closed)}"
            is_usual = any(address.endswith((":80", ":443")) for address in closed)  # other ports may be behind a proxy
            yield Diagnosis(unreachable if is_usual else WARNING, "ingress", text, from_outside.how_to_open(closed))
        for address in (address for address in status.addresses if found.get(address) == from_outside.OPEN):
            yield self._until(lambda at=address: self._call(at, unreachable), lambda f: f.level == OK, _SETTLE_MS)  # type: ignore[misc]

    def _call(self, address: str, misdirected: str) -> Diagnosis:
        """Requests the test page through the ingress. `misdirected` is the finding's level if something else
        answers."""
        connection = http.client.HTTPConnection(address, timeout=from_outside.TIMEOUT_S)
        try:
            connection.request("GET", "/", headers={"Host": self._host})
            response = connection.getresponse()
            if response.read(len(self._word)) == self._word.encode():
                return Diagnosis(OK, "ingress", f"this computer reaches it through the ingress at {address}")
            status, answer = response.status, f"status {response.status}"
        except (OSError, http.client.HTTPException) as error:
            status, answer = 0, type(error).__name__
        finally:
            connection.close()
        if status in (502, 503, 504):
            text = f"the ingress at {address} does not reach a container on {self._node} ({answer})"
            return Diagnosis(PROBLEM, "ingress", text, "see `cloudlessctl network doctor`")
        text = f"something other than the ingress answers at {address} ({answer})"
        remedy = "remove the forwarding rule that takes this port, in the router or on the machine (Docker, k3s)"
        return Diagnosis(misdirected, "ingress", text, remedy)

    def _until[T](self, read: Callable[[], T], is_final: Callable[[T], bool], timeout_ms: int) -> T:
        """Polls `read` until its result is final or the timeout passes, and returns the last result."""
        end_ms = self._app.clock.monotonic_ms() + timeout_ms
        with Progress(self._app) as progress:
            while not is_final(found := read()) and self._app.clock.monotonic_ms() < end_ms:
                progress.show(f"checking node/{self._node}")
                time.sleep(_POLL_S)
        return found
