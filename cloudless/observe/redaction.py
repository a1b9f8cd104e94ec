"""Removes known secret values from text that a runtime, registry, probe, hook or exception produced.

Code that holds a secret creates a `SecretValues` and keeps it for as long as it holds the secret. `redact` applies the
instances that are alive; the log and the agent's status reports pass all free text through it.

Text rarely quotes a value as it is, so both are compared as bytes without white space, control characters and
backslashes. The text is checked as written and with its escapes decoded. Any run of `FRAGMENT_BYTES` bytes of a value
counts, which also finds values that were truncated, split or escaped in an unknown way.
"""

import base64
import json
import re
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Final
from urllib.parse import quote, quote_plus
from weakref import WeakSet

REDACTED: Final = "[redacted]"
FRAGMENT_BYTES: Final = 6
# Shorter values occur in any text by chance, and the gaps in a known message would reveal them.
VALUE_BYTES_MIN: Final = 4
TEXT_LENGTH_MAX: Final = 8192  # longer text loses its middle: redaction runs on the event loop
BASE64_BYTES_MAX: Final = 4096  # largest value whose encoded forms are also redacted

_LINE_BYTES_MIN: Final = 16  # shortest line of a value that `forms_of` has on its own
_SEARCHES_MAX: Final = 64  # beyond this, one pass over all fragments is faster than a search for each
_FRAGMENT: Final = re.compile(b"." * FRAGMENT_BYTES, re.DOTALL)
_IGNORED: Final = bytes(range(0x21)) + b"\\\x7f"
_REPLACEMENT: Final = "\ufffd"  # a decoder's substitute for invalid UTF-8
_SEPARATORS: Final = re.compile(rb"[\0\r\n]+")
_LATIN_1: Final = re.compile(rb"[\xc2\xc3][\x80-\xbf]")  # Python escapes these characters as if they were bytes
_URL_SAFE: Final = bytes.maketrans(b"+/", b"-_")
_CHARACTER: Final = re.compile(r".", re.DOTALL)
# The escapes of Python, Go, JSON, protobuf's text format and URLs. Quoting twice doubles the backslash.
_ESCAPE_OR_CHARACTER: Final = re.compile(
    r"(?:\\{1,8}x|%)(?P<byte>[0-9a-fA-F]{2})"
    r"|\\{1,8}u(?P<high>[dD][89abAB][0-9a-fA-F]{2})\\{1,8}u(?P<low>[dD][c-fC-F][0-9a-fA-F]{2})"
    r"|\\{1,8}(?P<point>u[0-9a-fA-F]{4}|U000[0-9a-fA-F]{5})"
    r"|\\{1,8}(?P<octal>[0-3][0-7]{2})"
    r"|\\{1,8}(?P<control>[0abfnrtv])"
    r"|.",
    re.DOTALL,
)

_alive: WeakSet[SecretValues] = WeakSet()
_lock = threading.RLock()  # secrets are stored in worker threads


class SecretValues:
    """Holds values that `redact` removes for as long as this object is referenced. It is immutable.

    With `replica`, they are that replica's secrets, and fragments of them are removed too. Otherwise they are
    credentials that the node uses for `namespace` (empty: for all), and only whole values are removed. With fragments,
    a workload could guess such a value piece by piece, by watching which of its own output is redacted.
    """

    def __init__(self, values: Iterable[bytes], *, replica: str = "", namespace: str = "") -> None:
        """Indexes the values, and registers them globally for redaction."""
        self.replica = replica
        self.namespace = namespace
        self._index(values, fragments=bool(replica))
        with _lock:
            _alive.add(self)

    @classmethod
    def unlisted(cls, values: Iterable[bytes], *, fragments: bool) -> SecretValues:
        """Creates an instance that `known` does not return."""
        made = cls.__new__(cls)
        made.replica = made.namespace = ""
        made._index(values, fragments=fragments)
        return made

    def _index(self, values: Iterable[bytes], *, fragments: bool) -> None:
        """Builds the lookup sets of the values' plain, base64 and hex forms, and optionally fragments."""
        forms: set[bytes] = set()
        lines: set[bytes] = set()
        digits: set[bytes] = set()  # only whole: their fragments occur among any numbers
        self.values = frozenset(values)
        for value in self.values:
            if len(value) >= VALUE_BYTES_MIN:
                readable = value.decode(errors="ignore").replace(_REPLACEMENT, "").encode()
                latin_1 = _LATIN_1.sub(lambda found: found[0].decode().encode("latin-1"), readable)
                forms |= set(map(_compact, (value, readable, latin_1, value.replace(b" ", b"+"))))
                if len(value) <= BASE64_BYTES_MAX:
                    forms |= _in_base64(value)
                    digits |= _in_hex(value)
                lines |= set(map(_compact, _SEPARATORS.split(value)))
        if fragments:
            self._fragments = b"\0".join(forms)
            self._whole = frozenset(form for form in forms | lines if VALUE_BYTES_MIN <= len(form) < FRAGMENT_BYTES)
        else:
            self._fragments = b""
            self._whole = frozenset(form for form in forms if len(form) >= VALUE_BYTES_MIN)
        self._whole |= digits
        self._lengths = frozenset(map(len, self._whole))

    def found_in(self, data: bytes) -> Iterator[range]:
        """Yields the ranges of the compacted `data` that hold one of the values or a fragment."""
        for length in self._lengths:
            for start in range(len(data) - length + 1):
                if data[start : start + length] in self._whole:
                    yield range(start, start + length)
        if self._fragments:
            windows = [data[start : start + FRAGMENT_BYTES] for start in range(len(data) - FRAGMENT_BYTES + 1)]
            found = self._fragments_among(set(windows))
            yield from (range(start, start + FRAGMENT_BYTES) for start, window in enumerate(windows) if window in found)

    def _fragments_among(self, windows: set[bytes]) -> set[bytes]:
        """Returns those windows that occur within any form of a secret value."""
        if len(windows) <= _SEARCHES_MAX:
            return {window for window in windows if window in self._fragments}
        found: set[bytes] = set()
        for offset in range(FRAGMENT_BYTES):
            found |= windows.intersection(_FRAGMENT.findall(self._fragments, offset))
        return found


def known(*, replica: str | None = None, namespace: str | None = None) -> list[SecretValues]:
    """Returns the secrets that text about this replica and namespace may contain. None matches any."""
    with _lock:
        alive = list(_alive)
    return [
        secret
        for secret in alive
        if (replica is None or secret.replica in ("", replica))
        and (namespace is None or secret.namespace in ("", namespace))
    ]


def redact(text: str, secrets: list[SecretValues]) -> str:
    """Returns `text` with `REDACTED` in place of each stretch that holds one of `secrets` (see `known`)."""
    if not secrets or len(text) < VALUE_BYTES_MIN:
        return text
    if len(text) > TEXT_LENGTH_MAX:
        text = f"{text[: TEXT_LENGTH_MAX // 2]} ... {text[-TEXT_LENGTH_MAX // 2 :]}"
    hidden = bytearray(len(text))
    for tokens in (_CHARACTER, _ESCAPE_OR_CHARACTER) if "\\" in text or "%" in text else (_CHARACTER,):
        data, spans = _decoded(text, tokens)
        for secret in secrets:
            for found in secret.found_in(data):
                start, end = spans[found[0]][0], spans[found[-1]][1]
                hidden[start:end] = b"\1" * (end - start)
    parts, shown_from = [], 0
    for stretch in re.finditer(b"\1+", hidden):
        parts += [text[shown_from : stretch.start()], REDACTED]
        shown_from = stretch.end()
    return "".join(parts) + text[shown_from:]


def masker(replica: str) -> Callable[[str], str]:
    """Returns a function that replaces the replica's own secrets in data of any length, such as a step's result."""
    forms = forms_of(value for secret in known(replica=replica) if secret.replica == replica for value in secret.values)
    return lambda text: replace_forms(text, forms)


def forms_of(secrets: Iterable[bytes]) -> list[str]:
    """Returns the whole values, their long lines and their usual encodings, longest first. Unlike `redact`, this has no
    fragments: one would also match, and destroy, ordinary data."""
    values = {form for value in secrets for form in (value, value.strip()) if len(form) >= VALUE_BYTES_MIN}
    short = [value for value in values if len(value) <= BASE64_BYTES_MAX]
    forms = values.union(*map(_in_base64, short), *map(_in_hex, short))
    forms |= {line for value in values for line in _SEPARATORS.split(value) if len(line.strip()) >= _LINE_BYTES_MIN}
    texts = {form.decode(errors="surrogateescape") for form in forms}.union(*map(_escaped, short))
    return sorted(texts, key=lambda text: (-len(text), text))


def replace_forms(text: str, forms: Iterable[str], *, keep_lines: bool = False) -> str:
    """Replaces each of the forms in the text with `REDACTED`. With `keep_lines`, the newlines of a value remain."""
    for form in forms:
        text = text.replace(form, REDACTED + "\n" * (form.count("\n") if keep_lines else 0))
    return text


def _in_base64(value: bytes) -> set[bytes]:
    """Returns a value's base64 forms: on its own, and at each offset in a longer text such as an Authorization
    header."""
    forms = {base64.b64encode(value).rstrip(b"=")}
    for offset, start in enumerate((0, 2, 3)):  # without the characters that also depend on the text around it
        inner = base64.b64encode(bytes(offset) + value)[start : (offset + len(value)) * 4 // 3]
        forms |= {inner} if len(inner) >= FRAGMENT_BYTES else set()
    return forms | {form.translate(_URL_SAFE) for form in forms}


def _in_hex(value: bytes) -> set[bytes]:
    return {value.hex().encode(), value.hex().upper().encode()}


def _escaped(value: bytes) -> set[str]:
    """Returns a value as it is escaped in a URL, and in the JSON of Python, JavaScript, PHP and Go."""
    text = value.decode(errors="surrogateescape")
    in_url = {quote(value), quote(value, safe=""), quote(value, safe="!*'()"), quote_plus(value)}
    in_ascii, in_utf_8 = (json.dumps(text, ensure_ascii=ascii_only)[1:-1] for ascii_only in (True, False))
    by_go = re.sub("[<>&]", lambda found: f"\\u{ord(found[0]):04x}", in_utf_8)
    return in_url | {in_ascii, in_utf_8, in_ascii.replace("/", "\\/"), by_go}


def _compact(data: bytes) -> bytes:
    """Returns the data without the bytes that matching ignores."""
    return data.translate(None, _IGNORED)


def _decoded(text: str, tokens: re.Pattern[str]) -> tuple[bytes, list[tuple[int, int]]]:
    """Returns the compacted bytes that `text` stands for, and each byte's source span in `text`."""
    data = bytearray()
    spans: list[tuple[int, int]] = []
    for token in tokens.finditer(text):
        meant = _compact(_bytes_of(token))
        data += meant
        spans += [token.span()] * len(meant)
    return bytes(data), spans


def _bytes_of(token: re.Match[str]) -> bytes:
    """Returns the bytes that a matched escape or character stands for, or b"" if it is ignored."""
    match token.lastgroup:
        case "byte":
            return bytes([int(token["byte"], 16)])
        case "octal":
            return bytes([int(token["octal"], 8)])
        case "control":
            return b""
        case "low":
            character = bytes.fromhex(token["high"] + token["low"]).decode("utf-16-be")
        case "point":
            character = chr(int(token["point"][1:], 16))
        case _:
            character = token[0]
    try:
        return b"" if character == _REPLACEMENT else character.encode(errors="surrogateescape")
    except UnicodeEncodeError:  # half of a surrogate pair
        return b""
