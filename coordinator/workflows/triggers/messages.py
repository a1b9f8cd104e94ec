"""Publishes messages: once for each id, within the limits of the buffer, until their time to live ends."""

import hashlib
from collections import Counter
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from cloudless.coordinator.workflows.runs.index import SIGNAL
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.triggers import records, signals
from cloudless.coordinator.workflows.triggers.agenda import Subject
from cloudless.coordinator.workflows.triggers.buffer import FABRIC
from cloudless.coordinator.workflows.triggers.catalog import Catalog
from cloudless.coordinator.workflows.triggers.correlation import delivery_of
from cloudless.coordinator.workflows.triggers.records import Envelope, Receipt
from cloudless.core import shares
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import InvalidArgument, NotFound, ResourceExhausted
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.run import PublishMessage, Run
from cloudless.workflow.engine.values import json_values

TTL_MAX_MS: Final = 30 * 86_400_000
# Of one namespace. The fabric holds FABRIC_FACTOR times as much.
MESSAGES_MAX: Final = 10_000
BYTES_MAX: Final = 32 * 2**20
RECEIPTS_MAX: Final = 50_000
FABRIC_FACTOR: Final = 4

ID_KEPT_MS: Final = 10 * 60_000  # at least
REQUEST_KEPT_MS: Final = 2 * 60_000
OVERFLOW_KEPT_MS: Final = 60_000  # a message with more receivers than one entry holds is buffered for the others


@dataclass(frozen=True, slots=True)
class Message:
    """Describes a message to publish. `payload` is canonical JSON. `request` identifies the call and its caller, and
    stands in for a missing `id`. `must_correlate`: it is an error if nothing takes the message now."""

    namespace: str
    name: str
    key: str = ""
    payload: str = json_values.NULL
    ttl_ms: int = 0
    id: str = ""
    request: str = ""
    actor: str = ""
    traceparent: str = ""
    must_correlate: bool = False
    signal: bool = False
    sender: tuple[int, int] = (0, 0)  # as in `records.Broadcast`


def validate(message: Message) -> None:
    """Raises InvalidArgument for a bad namespace, name, correlation key, id or time to live."""
    if not is_dns_label(message.namespace):
        raise InvalidArgument(f"{message.namespace[:80]!r} is not a valid namespace", reason="InvalidMessage")
    if not message.name:
        raise InvalidArgument("a message needs a name", reason="FieldRequired")
    for what, text in (("name", message.name), ("correlation key", message.key), ("id", message.id)):
        if len(text) > limits.NAME_CHARS_MAX or not text.isprintable():
            cause = f"a message's {what} has at most {limits.NAME_CHARS_MAX} printable characters"
            raise InvalidArgument(cause, reason="InvalidMessage")
    if message.signal and (message.key or message.ttl_ms):
        raise InvalidArgument("a signal has no correlation key and no time to live", reason="InvalidMessage")
    if not 0 <= message.ttl_ms <= TTL_MAX_MS:
        raise InvalidArgument("a message's time to live is between 0 and 30 days", reason="InvalidMessage")


def publish(transaction: Transaction, catalog: Catalog, message: Message) -> tuple[Receipt, bool]:
    """Delivers a message, and buffers it if needed. Returns the receipt, and whether it is that of an earlier
    publication. Raises ResourceExhausted at a limit."""
    namespace, now_ms, name = message.namespace, transaction.now_ms, _receipt_name(message)
    if name and (data := transaction.record(namespace, name)):
        earlier = records.decode(data, Receipt)
        if earlier.expires_ms > now_ms:
            return earlier, True
    if name:
        _require_room(catalog.buffer.receipts, namespace, 1, RECEIPTS_MAX, f"{RECEIPTS_MAX:,} ids of recent messages")
    envelope = _envelope(catalog, message, now_ms)
    correlation = delivery_of(transaction, catalog, (namespace, envelope.name, envelope.key))
    correlation.drain()  # this message must not overtake an older one
    envelope, receivers = correlation.offer(envelope, message.payload)
    if message.must_correlate and not receivers:
        if correlation.cut_short:
            raise ResourceExhausted("older messages are being delivered", reason="SlowDown", remedy="retry")
        raise correlation.refusal or _no_subscription(message, held=bool(envelope.starts))
    number = transaction.batch.rng.randrange(1, 2**53)  # exact in every JSON parser
    overflow_ms = signals.KEPT_MS if message.signal else OVERFLOW_KEPT_MS
    if ttl_ms := max(message.ttl_ms, overflow_ms if correlation.cut_short else 0):
        _require_room(catalog.buffer.messages, namespace, 1, MESSAGES_MAX, f"{MESSAGES_MAX:,} buffered messages")
        size = json_values.size(message.payload)
        _require_room(catalog.buffer.bytes, namespace, size, BYTES_MAX, "32 MiB of buffered messages")
        position = (len(transaction.batch.transactions), len(transaction.written))
        envelope = replace(envelope, expires_ms=now_ms + ttl_ms, position=position)
        transaction.put_record(namespace, f"{records.MESSAGE}{number}", records.encode(envelope))
        transaction.put_record(namespace, f"{records.PAYLOAD}{number}", message.payload)
    kept_ms = max(ttl_ms, ID_KEPT_MS) if message.id else REQUEST_KEPT_MS
    receipt = Receipt(number, now_ms + kept_ms, message.request, tuple(receivers), buffered=bool(ttl_ms))
    if name:
        transaction.put_record(namespace, name, records.encode(receipt))
    return receipt, False


def _envelope(catalog: Catalog, message: Message, now_ms: int) -> Envelope:
    """Builds the message's envelope, which lists the workflows that it starts and has no payload."""
    mark = SIGNAL if message.signal else ""
    return Envelope(
        message.name,
        mark or message.key,
        0,
        message.actor,
        message.traceparent,
        starts=tuple(sorted(catalog.started_by.get((message.namespace, mark + message.name), ()))),
        broadcast=records.Broadcast(now_ms, message.sender) if message.signal else None,
    )


def publish_effect(catalog: Catalog, transaction: Transaction, run: Run, effect: PublishMessage) -> None:
    """Publishes a run's message. It needs no id, because the same transaction removes it from the run's outbox."""
    origin, ttl_ms = run.header.origin, min(effect.ttl_ms, TTL_MAX_MS)
    message = Message(
        origin.namespace,
        effect.name,
        effect.key,
        effect.payload,
        ttl_ms,
        actor=origin.actor,
        traceparent=origin.traceparent,
        signal=effect.signal,
        sender=(run.id, next(iter(run.outbox))),
    )
    publish(transaction, catalog, message)


def _receipt_name(message: Message) -> str:
    """Returns the name of the record that deduplicates the message, or nothing if it has no id."""
    if not message.id and not message.request:
        return ""
    key = SIGNAL if message.signal else message.key
    identity = json_values.encode([message.name, key, message.id, "" if message.id else message.request])
    return records.RECEIPT + hashlib.blake2b(identity.encode(), digest_size=16).hexdigest()


def _require_room(used: Counter[str], namespace: str, more: int, limit: int, what: str) -> None:
    """Raises ResourceExhausted if `more` exceeds the namespace's limit or share, or the fabric's limit."""
    if used[namespace] + more > limit:
        cause = f"namespace {namespace} has reached its limit of {what}"
    elif used[FABRIC] + more > FABRIC_FACTOR * limit:
        cause = f"the fabric has reached its limit of {FABRIC_FACTOR} times {what}"
    elif not shares.room(FABRIC_FACTOR * limit, used=used[FABRIC], own=used[namespace]):
        cause = f"namespace {namespace} has reached its share of the fabric's {FABRIC_FACTOR} times {what}"
    else:
        return
    raise ResourceExhausted(cause, reason="TooManyMessages", remedy="retry later, and use a shorter time to live")


def _no_subscription(message: Message, *, held: bool) -> NotFound:
    started = "the run that this key started is unfinished" if held else "it starts no workflow"
    return NotFound(
        f"no run waits for message {message.name!r} with correlation key {message.key!r}, and {started}",
        reason="NoSubscription",
        remedy="check the name and the key, or publish it with a time to live",
    )


def expire(transaction: Transaction, subject: Subject) -> int | None:
    """Deletes a message or receipt that has expired, or returns its expiry time."""
    namespace, name = subject.namespace, subject.name
    if not (data := transaction.record(namespace, name)):
        return None
    is_message = name.startswith(records.MESSAGE)
    expires_ms = (records.decode(data, Envelope) if is_message else records.decode(data, Receipt)).expires_ms
    if expires_ms > transaction.now_ms:
        return expires_ms
    transaction.put_record(namespace, name, "")
    if is_message:
        transaction.put_record(namespace, records.PAYLOAD + name.removeprefix(records.MESSAGE), "")
    return None
