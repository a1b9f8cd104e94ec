"""Generated from `_async_client.py` by `make docs`; do not edit."""

from __future__ import annotations

import builtins
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Generic, Literal, Self, TypeVar

from google.protobuf.message import Message

from cloudless.batch.model import MapOptions, MapResult, MapSummary
from cloudless.client import _batches, _events, _ingresses, _replicas, _secrets, _workloads, _writes
from cloudless.client._calls import rpcs as _rpcs
from cloudless.client._calls.connection import TIMEOUT_S, Connection
from cloudless.client._calls.stream import Stream, run
from cloudless.client._calls.transport import Transport
from cloudless.client._collection import REPLICA, Collection, kind_of
from cloudless.client._generated_run_client import Runs, Tasks
from cloudless.client._results import Applied, Change, ExecResult, Manifests
from cloudless.contexts import Context
from cloudless.core.model import Event, Node, Replica, Workload
from cloudless.core.secret import Secret
from cloudless.resources import NODE, WORKLOAD, registered
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.workflow.model import Workflow

T = TypeVar("T")
M = TypeVar("M", bound=Message)


class Client(Connection):
    """Is a client of one fabric. Several threads may share it. Methods raise CloudlessError."""

    def __init__(self, context: Context, *, namespace: str = "", timeout_s: float = TIMEOUT_S) -> None:
        super().__init__(context, namespace=namespace, timeout_s=timeout_s)
        self._transport = transport = Transport(context.coordinators, **self._transport_options())
        self.workloads = Workloads(transport, Collection(WORKLOAD, Workload, self.namespace))
        self.replicas = Replicas(transport, Collection(REPLICA, Replica, self.namespace))
        self.nodes = Nodes(transport, Collection(NODE, Node, self.namespace))
        self.secrets = Secrets(self, Collection(kind_of(Secret), Secret, self.namespace))
        self.ingresses = Ingresses(transport, Collection(registered("Ingress"), Ingress, self.namespace))
        self.events = Events(transport, self.namespace)
        self.workflows = Resources(transport, Collection(registered("Workflow"), Workflow, self.namespace))
        self.runs = Runs(transport, self.namespace)
        self.tasks = Tasks(transport, self.namespace)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the client. Calls and streams in progress, and later ones, raise FailedPrecondition (ClientClosed)."""
        self._transport.closed = True
        self._transport.close()

    def resources(self, cls: type[T]) -> Resources[T]:
        """Returns the accessor for the resources of any registered kind, by its domain class."""
        return Resources(self._transport, Collection(kind_of(cls), cls, self.namespace))

    def apply(
        self,
        *manifests: Manifests,
        namespace: str | None = None,
        dry_run: bool = False,
        erase_data: bool = False,
        allow_wider: bool = False,
        take_over: bool = False,
        app: str = "",
        profiles: Sequence[str] = (),
        remove_orphans: bool = False,
    ) -> list[Applied]:
        """Creates or updates resources from YAML or JSON text, mappings, or the `Path`s of files or of a Compose
        project. `namespace` is for manifests that name none. `app` makes them an app of this name. The other options
        are the CLI's flags. Each finding of the planner is a `ChangeWarning`, or the error's `reason`.

        If a manifest is invalid or the planner refuses it, nothing is applied. If a coordinator refuses one that is in
        no app, others may have been applied."""
        flags = {"dry_run": dry_run, "erase_data": erase_data, "take_over": take_over, "remove_orphans": remove_orphans}
        flags["allow_wider"] = allow_wider
        space = namespace or self.namespace
        return self._transport.run_blocking(
            lambda send: _writes.apply(send, manifests, space, app=app, profiles=profiles, **flags)
        )

    def map(
        self,
        inputs: Iterable[str | Path | Sequence[str | Path]],
        command: Sequence[str],
        *,
        results: Path | None = None,
        options: MapOptions | None = None,
        on_result: Callable[[MapResult], object] | None = None,
        namespace: str | None = None,
    ) -> MapSummary:
        """Runs the command for each input on the fabric's nodes, as `cloudlessctl map` does. A `Path` is a file, and a
        `str` plain text. A tuple has the values of `{1}`, `{2}` and so on, as from `itertools.product`. `on_result`
        gets each item as it ends, in the thread that does the work. A failed item is no error: check the summary.
        After an interruption the batch goes on as far as nodes have its files, and the same call finishes it."""
        space = namespace or self.namespace
        return self._transport.run_blocking(
            lambda send: _batches.run(send, space, inputs, command, results, options, on_result)
        )

    def call(self, request: Message, response: type[M]) -> M:
        """Calls the unary RPC that takes this request, with failover and retries. A write is applied at most once."""
        result: M = run(self._transport, _rpcs.unary(request, response))
        return result

    def stream(self, request: Message, response: type[M], *, timeout_s: float | None = None) -> Stream[M]:
        """Calls the server-streaming RPC that takes this request. It does not resume if the stream breaks."""
        return Stream(self._transport, _rpcs.streamed(request, response, timeout_s))


class Resources(Generic[T]):
    """Reads and writes the resources of one kind. Without `namespace`, a method uses the client's."""

    def __init__(self, transport: Transport, collection: Collection[T]) -> None:
        self._transport = transport
        self._collection = collection

    def get(self, name: str, *, namespace: str | None = None) -> T:
        """Returns the resource of this name. Raises NotFound."""
        return run(self._transport, self._collection.get(name, namespace))

    def list(
        self, *, namespace: str | None = None, all_namespaces: bool = False, selector: str = ""
    ) -> builtins.list[T]:
        """Returns the resources of all pages. `selector` is a label selector, such as `app=web,tier!=db`."""
        return run(self._transport, self._collection.items(namespace, all_namespaces, selector))

    def watch(
        self,
        *,
        namespace: str | None = None,
        all_namespaces: bool = False,
        selector: str = "",
        timeout_s: float | None = None,
    ) -> Stream[Change[T]]:
        """Streams each existing resource as `added`, then every change. It resumes after a break, and raises
        DeadlineExceeded after `timeout_s`."""
        return Stream(self._transport, self._collection.watch(namespace, all_namespaces, selector, timeout_s))

    def put(self, resource: T, *, allow_wider: bool = False) -> T:
        """Creates or replaces a resource from its `metadata` and `spec`. If it has a `revision`, as one from `get`
        does, raises Conflict when the stored resource has changed since. `allow_wider` is the CLI's flag."""
        return run(self._transport, _writes.put(self._collection, resource, allow_wider=allow_wider))

    def delete(self, name: str, *, namespace: str | None = None) -> None:
        """Deletes the resource of this name. Raises NotFound."""
        run(self._transport, self._collection.delete(name, namespace))


class Workloads(Resources[Workload]):
    def scale(self, name: str, replicas: int, *, namespace: str | None = None, erase_data: bool = False) -> Workload:
        steps = _workloads.change(
            self._collection, "ScaleWorkload", name, namespace, replicas=replicas, erase_data=erase_data
        )
        return run(self._transport, steps)

    def restart(self, name: str, *, namespace: str | None = None, erase_data: bool = False) -> Workload:
        """Starts a rollout that replaces every replica."""
        return run(
            self._transport,
            _workloads.change(self._collection, "RestartWorkload", name, namespace, erase_data=erase_data),
        )

    def wait(
        self,
        name: str,
        until: Literal["available", "complete"] = "available",
        *,
        namespace: str | None = None,
        timeout_s: float = 300,
    ) -> Workload:
        """Waits until the workload is available or complete, and returns it. Raises FailedPrecondition as soon as its
        rollout or run fails, NotFound, and DeadlineExceeded."""
        return run(self._transport, _workloads.wait(self._collection, name, namespace, until, timeout_s))

    def wait_deleted(self, name: str, *, namespace: str | None = None, timeout_s: float = 300) -> None:
        """Returns when the workload and its last replica are gone. Raises DeadlineExceeded."""
        run(self._transport, _workloads.wait_deleted(self._collection, name, namespace, timeout_s))


class Ingresses(Resources[Ingress]):
    def wait(self, name: str, *, namespace: str | None = None, timeout_s: float = 300) -> Ingress:
        """Waits until the ingress has no problem and its backends have answered, and returns it. Raises NotFound, and
        DeadlineExceeded with the cause."""
        return run(self._transport, _ingresses.wait(self._collection, name, namespace, timeout_s))


class Replicas:
    def __init__(self, transport: Transport, collection: Collection[Replica]) -> None:
        self._transport = transport
        self._collection = collection

    def get(self, id: str, *, namespace: str | None = None) -> Replica:
        """Returns the replica with this ID or unique prefix. Raises NotFound."""
        return run(self._transport, self._collection.get(id, namespace))

    def list(
        self,
        *,
        workload: str = "",
        node: str = "",
        namespace: str | None = None,
        all_namespaces: bool = False,
        selector: str = "",
    ) -> builtins.list[Replica]:
        """Returns the matching replicas. `selector` matches the labels of the replica's workload."""
        steps = self._collection.items(namespace, all_namespaces, selector, workload=workload, node_id=node)
        return run(self._transport, steps)

    def watch(
        self,
        *,
        workload: str = "",
        node: str = "",
        namespace: str | None = None,
        all_namespaces: bool = False,
        selector: str = "",
        timeout_s: float | None = None,
    ) -> Stream[Change[Replica]]:
        """Streams each existing replica and then every change, like `Resources.watch`."""
        steps = self._collection.watch(namespace, all_namespaces, selector, timeout_s, workload=workload, node_id=node)
        return Stream(self._transport, steps)

    def delete(self, id: str, *, namespace: str | None = None) -> None:
        """Stops a replica gracefully; its workload replaces it."""
        run(self._transport, self._collection.delete(id, namespace))

    def logs(
        self,
        id: str,
        *,
        namespace: str | None = None,
        container: str = "",
        follow: bool = False,
        tail_lines: int | None = None,
        previous: bool = False,
    ) -> Stream[bytes]:
        """Streams chunks of a replica's output, which need not end with a line. After a break, it resumes at the same
        byte."""
        namespace = self._collection.namespace_of(namespace)
        steps = _replicas.logs(
            id, namespace, container=container, follow=follow, tail_lines=tail_lines, previous=previous
        )
        return Stream(self._transport, steps)

    def exec(
        self,
        id: str,
        command: Sequence[str],
        *,
        namespace: str | None = None,
        container: str = "",
        stdin: bytes = b"",
        timeout_s: float | None = None,
    ) -> ExecResult:
        """Runs a program to its end, without a shell or terminal. It is never retried, and a non-zero exit code is not
        an error. Raises ResourceExhausted above 64 MiB of output."""
        namespace = self._collection.namespace_of(namespace)
        steps = _replicas.execute(id, namespace, command, container=container, stdin=stdin, timeout_s=timeout_s)
        return run(self._transport, steps)


class Nodes:
    def __init__(self, transport: Transport, collection: Collection[Node]) -> None:
        self._transport = transport
        self._collection = collection

    def get(self, id: str) -> Node:
        """Returns the node with this ID or unique prefix. Raises NotFound."""
        return run(self._transport, self._collection.get(id))

    def list(self, *, selector: str = "") -> builtins.list[Node]:
        return run(self._transport, self._collection.items(None, False, selector))

    def watch(self, *, selector: str = "", timeout_s: float | None = None) -> Stream[Change[Node]]:
        """Streams each existing node and then every change, like `Resources.watch`."""
        return Stream(self._transport, self._collection.watch(None, False, selector, timeout_s))


class Secrets:
    """Manages secrets. A `Secret` object has the keys, but not the values: only `read` returns those."""

    def __init__(self, client: Client, collection: Collection[Secret]) -> None:
        self._client = client
        self._transport = client._transport
        self._collection = collection

    def get(self, name: str, *, namespace: str | None = None) -> Secret:
        """Returns a secret, without its values. Raises NotFound."""
        return run(self._transport, self._collection.get(name, namespace))

    def list(
        self, *, namespace: str | None = None, all_namespaces: bool = False, selector: str = ""
    ) -> builtins.list[Secret]:
        return run(self._transport, self._collection.items(namespace, all_namespaces, selector))

    def put(
        self, name: str, data: Mapping[str, str | bytes], *, audiences: Sequence[str] = (), namespace: str | None = None
    ) -> Secret:
        """Creates or replaces a whole opaque secret. For labels, expiry and other types, apply a manifest."""
        return run(self._transport, _secrets.put(self._collection, name, namespace, data, audiences))

    def delete(self, name: str, *, namespace: str | None = None) -> None:
        """Deletes a secret. Raises NotFound."""
        run(self._transport, self._collection.delete(name, namespace))

    def create_token(
        self, name: str, *, audience: str, ttl_s: float = 3600, max_uses: int = 0, namespace: str | None = None
    ) -> str:
        """Returns a new access token for `read`. `max_uses` 0 means no limit."""
        namespace = self._collection.namespace_of(namespace)
        return run(self._transport, _secrets.create_token(name, namespace, audience, ttl_s, max_uses))

    def read(self, name: str, *, token: str | None = None) -> dict[str, bytes]:
        """Returns a secret's values, by key. `token` is an access token; without it, the client's own credential must
        be one. Each call counts one use, so a call whose response is lost raises Unavailable (OutcomeUnknown) and is
        not retried."""
        if token is None:
            return run(self._transport, _secrets.read(name))
        with self._client._with_token(token, self._transport) as reader:
            return reader.secrets.read(name)


class Events:
    """Reads events. `type_prefix` matches the event's type. `resource` is as in `workload/shop/web`, or ends in `/` as
    a prefix."""

    def __init__(self, transport: Transport, namespace: str) -> None:
        self._transport = transport
        self._namespace = namespace

    def list(
        self,
        *,
        namespace: str | None = None,
        all_namespaces: bool = False,
        type_prefix: str = "",
        resource: str = "",
        limit: int = 500,
    ) -> builtins.list[Event]:
        """Returns the newest `limit` events, from 1 to 5000, oldest first."""
        asked = _events.query(self._namespace, namespace, all_namespaces, type_prefix, resource)
        return run(self._transport, _events.items(asked, limit))

    def watch(
        self,
        *,
        namespace: str | None = None,
        all_namespaces: bool = False,
        type_prefix: str = "",
        resource: str = "",
        limit: int = 500,
        timeout_s: float | None = None,
    ) -> Stream[Event]:
        """Streams the newest `limit` events, which may be 0, then each new one once. It resumes after a break, and
        raises Compacted if events may have been dropped meanwhile."""
        asked = _events.query(self._namespace, namespace, all_namespaces, type_prefix, resource)
        return Stream(self._transport, _events.watch(asked, limit, timeout_s))
