"""Writes the rules that limit the rate of requests, and the requests in progress. Pure."""

from collections.abc import Iterator
from typing import Final

from cloudless.agent.ingress.syntax import word
from cloudless.resources.ingress.options import IngressInFlightLimit, IngressRateLimit

IN_FLIGHT_TABLE: Final = "stick-table type binary len 20 size 100k expire 1s store conn_cur"
SCRIPT_FILE: Final = "rate_limit.lua"  # all threads share its state
# HAProxy's own rates are sliding windows without a burst, and a request can be counted in only three of them. A bucket
# here is the time at which it is full again (GCRA). A namespace keeps two generations of buckets, which bounds its
# memory, and cannot displace those of others.
SCRIPT: Final = """
local GENERATION_MAX = 10000
local namespaces = {}

core.register_fetches("take_token", function(txn, namespace, interval, burst)
  local own = namespaces[namespace]
  if not own or own.count >= GENERATION_MAX then
    own = {count = 0, recent = {}, earlier = own and own.recent or {}}
    namespaces[namespace] = own
  end
  local key, clock = txn:get_var("txn.counted"), core.now()
  local now, step = clock.sec * 1000000 + clock.usec, tonumber(interval)
  local depth = step * (tonumber(burst) + 0.0)
  local debt = math.min(math.max((own.recent[key] or own.earlier[key] or now) - now, 0), depth)
  local wait = debt + step - depth
  if not own.recent[key] then own.count = own.count + 1 end
  own.recent[key] = now + debt + (wait > 0 and 0 or step)
  return math.max(math.ceil(wait / 1000000), 0)
end)
"""


def rate(limit: IngressRateLimit, *, namespace: str, scope: str) -> Iterator[str]:
    """Yields the rules of a rate limit. Routes with one `scope` share their buckets."""
    interval_us = (limit.period_ms or 1000) * 1000 // limit.requests
    yield from _key(limit.by, scope)
    yield f"http-request set-var(txn.wait) lua.take_token({namespace},{interval_us},{limit.burst or limit.requests})"
    refusal = "status 429 content-type text/plain string 'Too Many Requests' hdr retry-after %[var(txn.wait)]"
    yield f"http-request return {refusal} unless {{ var(txn.wait) -m int 0 }}"


def in_flight(limit: IngressInFlightLimit, scope: str) -> Iterator[str]:
    """Yields the rules that count requests in progress by the limit's key, and answer 429 above it."""
    yield from _key(limit.by, scope)
    yield "http-request track-sc2 var(txn.counted) table in_flight"
    yield f"http-request deny deny_status 429 unless {{ sc2_conn_cur le {limit.requests} }}"


def _key(by: str, scope: str) -> Iterator[str]:
    """Yields the rules that set `txn.counted` to the key under which a request is counted."""
    kind, _, header = by.partition(":")
    sample = {"host": "var(txn.host),rtrim(.)", "header": f"req.fhdr({word(header)},1)"}.get(kind, "src,ipmask(32,64)")
    yield "http-request unset-var(txn.counted)"  # requests without the header share a key
    yield f"http-request set-var(txn.counted) {sample}"
    yield f"http-request set-var(txn.counted) str({scope}:),concat(,txn.counted),sha1"
