"""Records denials in the audit log, and the calls that `Method.audited` selects.

Each log entry that a call proposes carries its record (`carried`), so the record is committed with the write. Other
records go to the `Recorder`.
"""

import asyncio
from collections.abc import Awaitable, Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import unquote

from cloudless.coordinator.access.audit.recorder import Recorder
from cloudless.coordinator.access.core.audit import CheckpointAudit, RecordAudit
from cloudless.coordinator.core.commands import PutWorkload, RecordEvent
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.call import ANONYMOUS, Call, Signature, Unread, current_or_none
from cloudless.coordinator.rpc.interceptors.audit_subject import Subject, Subjects
from cloudless.coordinator.rpc.interceptors.failure_limit import TOO_MANY_FAILURES
from cloudless.coordinator.rpc.method import Audit, Servicer
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.coordinator.store.store import Store
from cloudless.core.access.audit import DENIED, FAILED, OK, REFUSED, STARTED, AuditRecord
from cloudless.core.quick import replace
from cloudless.errors import CloudlessError, DeadlineExceeded, Internal, PermissionDenied, Unauthenticated, Unavailable
from cloudless.identity.csr import read_certificate
from cloudless.identity.spiffe import NODE

if TYPE_CHECKING:
    from google.protobuf.message import Message

_TEXT_MAX: Final = 320
_NOT_WRITES: Final = frozenset({RecordEvent, RecordAudit, CheckpointAudit})
_NO_SUBJECT: Final = Subject("", ("",), "")


class _Method(NamedTuple):
    action: str
    audit: Audit
    subjects: Subjects | None
    yields_credentials: bool = False


_UNKNOWN: Final = _Method("Unknown", Audit.DENIALS, None)


class Auditing:
    """Audits calls. It runs before authentication, to see every denial; `authorized` runs after authorization."""

    def __init__(self, servicers: Iterable[Servicer], recorder: Recorder, store: Store[State]) -> None:
        self._recorder = recorder
        self._store = store
        self._methods = {
            path: _Method(
                method.name,
                method.audited,
                Subjects(servicer.service.methods_by_name[method.name], method.access),
                method.access.by_certificate or method.access.yields_credentials,
            )
            for servicer in servicers
            for path, method in servicer.by_path.items()
        }

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that audits only the denials or all outcomes, as the method declares."""
        declared = self._methods.get(method.name, _UNKNOWN)

        async def denials(call: Call, request: object) -> object:
            """Runs the call, and records it only if it is denied."""
            try:
                return await proceed(call, request)
            except CloudlessError as error:
                if _outcome(error) == DENIED:
                    self._unsuccessful(call, declared, _subject(call, declared, request), error)
                raise

        async def calls(call: Call, request: object) -> object:
            """Runs the call, and records its outcome unless a log entry carries the record."""
            call.audit = audited = _CallAudit(self, declared)
            try:
                response = await proceed(call, request)
            except (Exception, asyncio.CancelledError) as error:
                if not (method.streaming and isinstance(error, asyncio.CancelledError)):
                    self.failed(call, _subject(call, declared, request), error)
                raise
            finally:
                call.audit = None  # a task that the handler started may outlive the call
            if not method.streaming and (not audited.entries or audited.repeated):
                self._succeeded(call, declared, repeated=audited.repeated)
            return response

        return denials if declared.audit is Audit.DENIALS else calls

    def authorized(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns the interceptor after authorization, which records the start of a stream and withholds secrets while
        the audit log is stalled."""
        declared = self._methods.get(method.name, _UNKNOWN)

        def unary(call: Call, request: Message) -> Awaitable[object]:
            """Records the request on the call and proceeds, but refuses secret reads if auditing stalls."""
            call.request = request
            if declared.audit is Audit.SECRET and call.caller.kind != NODE and self._recorder.stalled:
                raise Unavailable(
                    "secret values are withheld because the audit log cannot be written",
                    reason="AuditUnavailable",
                    remedy="retry shortly; `cloudlessctl cluster doctor` shows a missing quorum or a full disk",
                )
            return proceed(call, request)

        async def stream(call: Call, request: Any) -> Any:
            """Commits an audit record that the stream has started, and then runs the call."""
            if not method.request_streaming:
                call.request = request
            elif call.request is None:
                call.request = await request.peek()
            subject = _subject(call, declared, None)
            self._recorder.add(self._now(self._record(call, declared, subject), STARTED))
            await self._recorder.commit()
            return await proceed(call, request)

        return proceed if declared.audit is Audit.DENIALS else stream if method.streaming else unary

    def denied_early(self, context: object, error: CloudlessError) -> None:
        """Records the denial of an HTTP request that never reached the pipeline."""
        if _outcome(error) == DENIED:
            self._unsuccessful(Call("", context, False, False, {}), _UNKNOWN, _NO_SUBJECT, error)

    def failed(self, call: Call, subject: Subject, error: BaseException) -> None:
        """Records an error, unless the call's log entry has recorded it."""
        audited: _CallAudit = call.audit
        request_id = audited.entries.get(subject.resources[0])
        if request_id and (remembered := self._store.snapshot.state.results.get(request_id)) is not None:
            result = remembered.result
            same = isinstance(error, CloudlessError) and not result.accepted and result.reason == error.reason
            if same or _outcome(error) == FAILED:
                return
        self._unsuccessful(call, audited.method, subject, error)

    def carry(self, call: Call, command: Any, request_id: str, actor: str) -> AuditRecord:
        """Returns the audit record for a log entry that the call proposes, and notes the entry in the call."""
        audited: _CallAudit = call.audit
        method = audited.method
        subject = _subject(call, method, None, command)
        audited.entries[subject.resources[0]] = request_id
        # The log ignores a repeated entry, but the handler may issue another credential.
        if method.yields_credentials and request_id in self._store.snapshot.state.results:
            audited.repeated = True
        return self._record(call, method, subject, actor)

    def _succeeded(self, call: Call, method: _Method, *, repeated: bool) -> None:
        """Adds the audit records of a successful call, unless it was a dry run."""
        if getattr(call.request, "dry_run", False):
            return
        subject = _subject(call, method, None)
        record = self._now(self._record(call, method, subject), OK)
        if record.actor == ANONYMOUS.actor:
            self._recorder.add_failure(record, authenticated=False)
        elif repeated:
            self._recorder.add(replace(record, detail="repeated request"))
        elif len(subject.resources) == 1:
            self._recorder.add_read(record)
        else:
            for resource in subject.resources:
                self._recorder.add_read(replace(record, resource=resource))

    def _unsuccessful(self, call: Call, method: _Method, subject: Subject, error: BaseException) -> None:
        """Records a denied, failed or cancelled call in the audit log, with its reason."""
        cancelled = isinstance(error, asyncio.CancelledError)
        reason = error.reason if isinstance(error, CloudlessError) else "Cancelled" if cancelled else "Internal"
        record = self._now(self._record(call, method, subject), _outcome(error), reason)
        self._recorder.add_failure(record, authenticated=record.actor != ANONYMOUS.actor)

    def _now(self, record: AuditRecord, outcome: str, reason: str = "") -> AuditRecord:
        """Returns the record with the current time and the outcome."""
        return replace(record, time_ms=self._store.now_ms(), outcome=outcome, reason=reason)

    def _record(self, call: Call, method: _Method, subject: Subject, entry_actor: str = "") -> AuditRecord:
        """Builds the call's audit record, without storing it."""
        caller = call.principal
        if caller is None:
            actor, token_id, namespace = entry_actor or _certified(call), "", subject.namespace
        else:
            actor, token_id = _printable(caller.actor), caller.token_id
            namespace = subject.namespace or getattr(caller.claims, "namespace", "")
        record = AuditRecord(
            actor=actor,
            token_id=token_id,
            action=method.action,
            namespace=namespace,
            resource=subject.resources[0],
            source=_address(call.context.peer()),
            coordinator=self._recorder.coordinator_id,
            detail=subject.detail,
            request_id=call.request_id,
        )
        if call.audit_notes:
            return replace(record, **{field: _printable(text) for field, text in call.audit_notes.items()})
        return record


class _CallAudit:
    """Holds the state in `Call.audit`. `entries` has the request id of the last entry that the call proposed, by
    resource."""

    __slots__ = ("auditing", "entries", "method", "repeated")

    def __init__(self, auditing: Auditing, method: _Method) -> None:
        self.auditing = auditing
        self.method = method
        self.entries: dict[str, str] = {}
        self.repeated = False


def carried(command: object, request_id: str, actor: str) -> AuditRecord | None:
    """Returns the record for the entry of a command that the current call proposes; None outside an audited call. A
    stream is already recorded."""
    call = current_or_none()
    if call is None or call.audit is None or call.streaming or type(command) in _NOT_WRITES:
        return None
    record: AuditRecord = call.audit.auditing.carry(call, command, request_id, actor)
    return record


def record_refusal(command: PutWorkload, error: CloudlessError) -> None:
    """Records a refused command of a bulk write, whose handler reports it in its response instead of raising."""
    call = current_or_none()
    if call is not None and call.audit is not None:
        call.audit.auditing.failed(call, _subject(call, call.audit.method, None, command), error)


def _subject(call: Call, method: _Method, received: object, command: object = None) -> Subject:
    """Returns the resource that a call or its command is about. `received` is the request as it entered the
    pipeline."""
    subjects = method.subjects
    if subjects is None:
        return _NO_SUBJECT
    if subjects.bulk and hasattr(command, "metadata"):
        return subjects.of_metadata(command.metadata)
    request = call.request
    if request is None and not call.request_streaming:
        request = received.message if isinstance(received, Unread) else received
    return subjects.of(request)


def _outcome(error: BaseException) -> str:
    """Classifies an error as the audit outcome failed, denied or refused."""
    if not isinstance(error, CloudlessError) or isinstance(error, Unavailable | DeadlineExceeded | Internal):
        return FAILED
    denied = isinstance(error, Unauthenticated | PermissionDenied) or error.reason == TOO_MANY_FAILURES
    return DENIED if denied else REFUSED


def _certified(call: Call) -> str:
    """Returns the actor of an unauthenticated call. TLS may still have verified its certificate, such as a revoked
    one."""
    pems = call.context.auth_context().get("x509_pem_cert")
    return _certificate_actor(pems[0]) if pems else ANONYMOUS.actor


@lru_cache(maxsize=256)
def _certificate_actor(pem: bytes) -> str:
    """Returns the certificate's identity as `KIND/NAME`, or the anonymous actor if it is unreadable."""
    try:
        who = read_certificate(pem).spiffe_id
    except CloudlessError:
        return ANONYMOUS.actor
    return f"{who.kind}/{who.name}"


@lru_cache(maxsize=4096)
def _address(peer: str) -> str:
    """Returns the IP address in a gRPC peer string, without the port."""
    return unquote(peer.partition(":")[2].rpartition(":")[0]).strip("[]")


def _printable(text: str) -> str:
    """Returns the text truncated to the limit, with unprintable text escaped."""
    return text[:_TEXT_MAX] if text.isprintable() else ascii(text)[1:-1][:_TEXT_MAX]
