"""Implements S3's lifecycle configuration, as far as it maps to a bucket's expiry rules."""

from typing import Final
from urllib.parse import quote

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.exchange import http_date
from cloudless.agent.storage.s3.operations import attributes, buckets
from cloudless.api.v1.bucket_pb2 import Bucket, ExpiryRule
from cloudless.api.v1.object_pb2 import ObjectRecord

_DAY_MS: Final = 86_400_000
_DAYS_MAX: Final = 36_500
_RULES_MAX: Final = 1000
# Each row has an ExpiryRule field, its XML element, and the element that holds its days.
_ACTIONS: Final = (
    ("after_ms", "Expiration", "Days"),
    ("noncurrent_after_ms", "NoncurrentVersionExpiration", "NoncurrentDays"),
    ("uploads_after_ms", "AbortIncompleteMultipartUpload", "DaysAfterInitiation"),
)


async def get(call: Call) -> None:
    if not (rules := (await buckets.spec_of(call)).expiry):
        raise S3Error("NoSuchLifecycleConfiguration", "the bucket has no expiry rules")
    await call.reply("LifecycleConfiguration", {"Rule": [_fields(rule) for rule in rules]})


async def put(call: Call) -> None:
    await buckets.configure(call, "expiry", await call.parse_body(parse_rules))
    await call.exchange.send()


async def delete(call: Call) -> None:
    await buckets.configure(call, "expiry", [])
    await call.exchange.send(204)


def parse_rules(data: bytes) -> list[ExpiryRule]:
    """Parses a LifecycleConfiguration document, and names the rules that have no ID. Raises S3Error."""
    document = documents.parse(data, "LifecycleConfiguration", "Rule")
    nodes = document.nodes("Rule", "ID", "Status", "Prefix", "Filter", *(element for _, element, _ in _ACTIONS))
    if not 1 <= len(nodes) <= _RULES_MAX:
        raise documents.malformed(f"it must have 1 to {_RULES_MAX} rules")
    rules = [_parse_rule(node) for node in nodes]
    ids = [rule.id for rule in rules if rule.id]
    if len(set(ids)) < len(ids) or any(len(rule_id) > 255 for rule_id in ids):
        raise S3Error("InvalidArgument", "the IDs of rules must be distinct, with at most 255 characters")
    unused = (name for name in (f"rule-{n}" for n in range(1, 2 * _RULES_MAX + 1)) if name not in ids)
    for rule in rules:
        rule.id = rule.id or next(unused)
    return rules


def _parse_rule(node: documents.Node) -> ExpiryRule:
    if node.text("Status") not in ("Enabled", "Disabled"):
        raise documents.malformed("Status must be Enabled or Disabled")
    outer = node.node("Filter", "Prefix", "Tag", "And")
    inner = outer.node("And", "Prefix", "Tag")
    prefixes = [prefix for parent in (node, outer, inner) for prefix in parent.texts("Prefix") if prefix]
    if len(prefixes) > 1:
        raise documents.malformed("a rule may have only one prefix")
    tags = [tag for parent in (outer, inner) for tag in attributes.tags_of_node(parent, attributes.OBJECT_TAGS_MAX)]
    disabled = node.text("Status") == "Disabled"
    rule = ExpiryRule(id=node.text("ID", ""), disabled=disabled, prefix="".join(prefixes), tags=tags)
    for field, element, days_element in _ACTIONS:
        if element in node:
            if not 1 <= (days := node.node(element, days_element).integer(days_element)) <= _DAYS_MAX:
                raise S3Error("InvalidArgument", f"{days_element} must be between 1 and {_DAYS_MAX}")
            setattr(rule, field, days * _DAY_MS)
    if not any(element in node for _, element, _ in _ACTIONS):
        raise S3Error("InvalidRequest", "a rule needs at least one action")
    return rule


def _fields(rule: ExpiryRule) -> dict[str, object]:
    """Returns a rule's XML fields. Fractions of days are rounded up, so a rule written back never deletes earlier."""
    matching = {
        "Prefix": rule.prefix if rule.prefix or not rule.tags else None,
        "Tag": attributes.tag_fields(rule.tags),
    }
    return {
        "ID": rule.id or None,
        "Filter": {"And": matching} if bool(rule.prefix) + len(rule.tags) > 1 else matching,
        "Status": "Disabled" if rule.disabled else "Enabled",
        **{element: {days: -(-ms // _DAY_MS)} for field, element, days in _ACTIONS if (ms := getattr(rule, field))},
    }


def expiration_header(bucket: Bucket, record: ObjectRecord) -> dict[str, str]:
    """Returns the header that reports when an object's current version expires, if a rule matches it."""
    matching = [
        (rule.after_ms, rule.id)
        for rule in bucket.spec.expiry
        if rule.after_ms and not rule.disabled and record.key.startswith(rule.prefix)
        if all(tag in record.attributes.tags for tag in rule.tags)
    ]
    if not matching or min(matching)[0] > _DAYS_MAX * _DAY_MS:
        return {}
    after_ms, rule_id = min(matching)
    date = http_date((record.modified_at_ms + after_ms + 999) // 1000)
    return {"x-amz-expiration": f'expiry-date="{date}", rule-id="{quote(rule_id)}"'}
