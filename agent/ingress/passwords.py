"""Decides which entries of an htpasswd list the proxy checks, and how. Pure."""

import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

_NAME: Final = re.compile(r"[^\x00-\x1f\x7f:]{1,255}")
_BCRYPT: Final = re.compile(r"\$2[aby]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_SHA_CRYPT: Final = re.compile(r"\$[56]\$(?:rounds=([1-9][0-9]{3,8})\$)?[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{43,86}")
_MD5_CRYPT: Final = re.compile(r"\$1\$[./A-Za-z0-9]{1,8}\$[./A-Za-z0-9]{22}")
_APACHE: Final = re.compile(r"\$apr1\$[./A-Za-z0-9]{1,8}\$[./A-Za-z0-9]{22}|\{SHA\}[+/A-Za-z0-9]{27}=")
# Work is counted in iterations of bcrypt, about 60 microseconds each. A check blocks one of the proxy's threads, and
# HAProxy hashes once for each user whenever it loads a configuration.
_WORK_MAX: Final = 2**12
_LIST_WORK_MAX: Final = 2**15
_NAMESPACE_WORK_MAX: Final = 2**17  # a slow configuration load fails for all namespaces
_ROUNDS_PER_ITERATION: Final = 50
_ROUNDS_DEFAULT: Final = 5_000


@dataclass(frozen=True, slots=True)
class Users:
    """Holds the (name, hash) pairs that crypt(3) checks, and the pairs in Apache's own formats. `problem` is why some
    were omitted. Without any user, all requests are denied."""

    crypt: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    apache: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    problem: str = ""

    def digest(self) -> str:
        return hashlib.sha256(repr((self.crypt, self.apache)).encode()).hexdigest()[:32]


def users_of(entries: Iterable[tuple[str, str]]) -> Users:
    """Sorts htpasswd entries by format, and omits invalid or too costly ones. The first entry of a name counts, as in
    Apache."""
    crypt, apache, problems, seen, total = [], [], [], set(), 0
    for name, hashed in entries:
        if name in seen:
            continue
        seen.add(name)
        work = _work(hashed)
        if not _NAME.fullmatch(name):
            problems.append("a user's name is empty or too long, or has a colon or a control character")
        elif _APACHE.fullmatch(hashed):
            apache.append((name, hashed))
        elif work is None:
            problems.append(f"the password hash of user {name!r} has an unknown format: create it with htpasswd -B")
        elif work > _WORK_MAX or total + work > _LIST_WORK_MAX:
            problems.append(f"the password hash of user {name!r} costs too much CPU: create it with htpasswd -B -C 8")
        else:
            total += work
            crypt.append((name, hashed))
    problem = f"{len(problems)} user(s) cannot log in: {problems[0]}" if problems else ""
    return Users(tuple(crypt), tuple(apache), problem)


def within_budget(lists: Mapping[str, Users]) -> dict[str, Users]:
    """Returns the lists, keyed by NAMESPACE/SECRET, with no users in each that exceeds its namespace's budget. Equal
    lists count once."""
    found: dict[str, Users] = {}
    spent: Counter[str] = Counter()
    paid: set[tuple[str, Users]] = set()
    for name, users in sorted(lists.items()):
        namespace = name.partition("/")[0]
        work = 0 if (namespace, users) in paid else sum(_work(hashed) or 0 for _, hashed in users.crypt)
        if spent[namespace] + work > _NAMESPACE_WORK_MAX:
            found[name] = Users(problem="the namespace's password hashes cost too much CPU: use htpasswd -B -C 8")
        else:
            found[name] = users
            spent[namespace] += work
            paid.add((namespace, users))
    return found


def _work(hashed: str) -> int | None:
    """Returns the cost of checking a crypt(3) hash in bcrypt iterations, or None for another format."""
    if found := _BCRYPT.fullmatch(hashed):
        return 1 << int(found[1])
    if found := _SHA_CRYPT.fullmatch(hashed):
        return int(found[1] or _ROUNDS_DEFAULT) // _ROUNDS_PER_ITERATION
    return 4 if _MD5_CRYPT.fullmatch(hashed) else None
