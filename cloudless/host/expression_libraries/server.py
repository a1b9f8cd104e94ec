"""Serves the CEL library on standard input and output, until the input ends.

It runs in another Python, so it imports nothing of Cloudless. A frame is a length in four bytes, then MessagePack.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from datetime import timedelta
from functools import cache, lru_cache
from typing import IO, Any, Final

import msgspec

READY: Final = "ready"
# What the library raises for a faulty expression or value, by name.
ERRORS: Final = {each.__name__: each for each in (RuntimeError, ValueError, TypeError, OverflowError, SystemError)}


@cache
def environment(variables: tuple[str, ...], extended: bool) -> Any:
    """Returns an environment with these dynamic variables and, if `extended`, the string, math and optional
    extensions. Raises ImportError."""
    from cel_expr_python import cel

    extensions = []
    if extended:
        from cel_expr_python.ext import ext_math, ext_optional, ext_strings

        extensions = [ext_strings.ExtStrings(), ext_math.ExtMath(), ext_optional.ExtOptional()]
    return cel.NewEnv(variables=dict.fromkeys(variables, cel.Type.DYN), extensions=extensions)


def send(pipe: IO[bytes], message: object) -> None:
    body = msgspec.msgpack.encode(message)
    pipe.write(len(body).to_bytes(4) + body)
    pipe.flush()


def receive(pipe: IO[bytes]) -> Any:
    """Raises EOFError."""
    size = int.from_bytes(pipe.read(4))
    if not size or len(body := pipe.read(size)) < size:
        raise EOFError
    return msgspec.msgpack.decode(body)


@lru_cache(4096)
def _program(variables: tuple[str, ...], extended: bool, text: str, disable_check: bool) -> Any:
    return environment(variables, extended).compile(text, disable_check=disable_check)


def _answer(source: list[Any], data: Mapping[str, Any] | None) -> tuple[str, object]:
    """Returns a program's type and serialization or, given data, the type and value of its result."""
    variables, *rest = source
    program = _program(tuple(variables), *rest)
    if data is None:
        return program.return_type().name(), program.serialize()
    value = program.eval(data=data)
    plain = value.plain_value()
    if isinstance(plain, timedelta):  # MessagePack has no durations
        plain = (plain.days, plain.seconds, plain.microseconds)
    return value.type().name(), plain


def _serve(requests: IO[bytes], answers: IO[bytes]) -> None:
    environment((), False)  # without the library, the process ends before it is ready
    send(answers, READY)
    while requests.peek(1):  # type: ignore[attr-defined]
        try:
            send(answers, ("", _answer(*receive(requests))))
        except tuple(ERRORS.values()) as error:
            name = next(name for name, kind in ERRORS.items() if isinstance(error, kind))
            send(answers, (name, str(error)))


if __name__ == "__main__":
    _serve(sys.stdin.buffer, sys.stdout.buffer)
