"""A translated regular expression finds what the original does, and any other text is refused with a reason."""

from __future__ import annotations

import contextlib
import re

from hypothesis import example, given
from hypothesis import strategies as st

from cloudless.resources.ingress import patterns

ATOMS = st.sampled_from(["a", "/", ".", r"\.", r"\d", "[^/]", "[a-c1]", "[]a-]", "'", " "])
REPEATS = st.sampled_from(["", "", "*", "+", "?", "*?", "+?", "{2}", "{2,}", "{1,3}"])
PIECES = st.builds(str.__add__, ATOMS, REPEATS)
TERMS = PIECES | st.builds("({}|{})?".format, PIECES, PIECES) | PIECES.map("({})".format) | st.sampled_from("^$|")
SUBJECTS = st.lists(st.sampled_from([*"ab/.1' ]-", "a" * 33]), max_size=4).map("".join)


@given(st.lists(TERMS, max_size=3).map("".join), SUBJECTS)
@example("(a+)(a{2,})/", "/" + "a" * 70 + "/")
@example("^a|b", "/b")
@example("(.*)/a", "b/a/a")
def test_the_translation_finds_the_same_match(regex: str, subject: str) -> None:
    body = patterns.parse(regex).body.replace(r"\z", r"\Z")
    # Python has no \K, which starts the match; an empty first group marks that place.
    found = re.match(body.replace(r"\K", "()") if r"\K" in body else f"(){body}", subject)
    expected = re.search(regex, subject)
    assert (found and (found.start(1), found.end(), *found.groups()[1:])) == (
        expected and (*expected.span(), *expected.groups())
    )


@given(st.text(alphabet="()[]{}?*+|^$\\.,:<>=!-'\" #\nPQEKix019é", max_size=12), st.text(max_size=6))
def test_no_text_leaves_its_quotes_or_its_group(regex: str, to: str) -> None:
    with contextlib.suppress(ValueError):
        pattern = patterns.parse(regex)
        assert not re.search(r"""['"\s#]|\(\*|\\Q""", pattern.body + pattern.replacement(to))
        assert pattern.body.count("(") == pattern.body.count(")")
