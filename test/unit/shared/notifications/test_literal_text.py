"""Arbitrary text stays text, judged by a CommonMark parser and an XML parser."""

from __future__ import annotations

import re
from xml.etree import ElementTree

from hypothesis import given
from hypothesis import strategies as st
from markdown_it import MarkdownIt

from cloudless.notifications.text import literal

PIECES = (
    *"\\`*_~|[]()<>#-+=&;!@{}: \t\n\r\x00\u2028é😀a1.",
    *("https://a.example/x", "https://", "everyone", "amp", "at", "```", "**", "a_b", "    "),
)
texts = st.lists(st.sampled_from(PIECES), max_size=30).map("".join)
MARKDOWN = MarkdownIt("commonmark").enable("strikethrough")


@given(title=texts, text=texts, service=st.sampled_from(["discord", "teams"]))
def test_markdown_has_no_markup_but_the_title(title: str, text: str, service: str) -> None:
    _, body = literal(service, title=f"a{title}a", text=text)
    blocks = MARKDOWN.parse(body)
    kinds = {each.type for block in blocks for each in (block, *(block.children or ()))}
    assert kinds <= {"paragraph_open", "paragraph_close", "inline", "text", "softbreak", "strong_open", "strong_close"}
    assert sum(each.type == "strong_open" for block in blocks for each in block.children or ()) == 1
    assert not re.search("@everyone|<@[&!]?[0-9]", body)


@given(title=texts, text=texts)
def test_telegram_has_no_tag_but_the_title(title: str, text: str) -> None:
    _, body = literal("telegram", title=f"a{title}", text=text)
    assert [each.tag for each in ElementTree.fromstring(f"<p>{body}</p>").iter()] == ["p", "b"]


@given(title=texts, text=texts, repeats=st.integers(1, 3000))
def test_discords_limit_holds(title: str, text: str, repeats: int) -> None:
    _, body = literal("discord", title=title * repeats, text=text * repeats, link="https://fabric.example/apps")
    assert len(body.encode("utf-16-le")) // 2 <= 2000
