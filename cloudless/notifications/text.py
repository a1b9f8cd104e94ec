"""Turns plain text into what a service shows literally: no markup, no mention, no header, and within its size limit.

Messages quote names, errors and workflow inputs, which users other than the channel's owner choose.
"""

import html
import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

TITLE_CHARS_MAX: Final = 150
_BREAK: Final = "\u200b"  # a zero-width space, for syntax that has no escape
_CUT: Final = " […]"
# Control characters, lone surrogates, and the characters that reverse the direction of text.
_UNPRINTABLE: Final = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
# Not within a word, so that `image@sha256:...` in a command can still be copied.
_MENTION: Final = re.compile(r"(?<![A-Za-z0-9])@(?=[\w&!])|@(?=everyone|here)")
# A plain URL is kept, because a backslash would become part of the link. It shows where it leads.
_URL: Final = r"https?://(?:[A-Za-z0-9./?=&%#:+-]|(?<=[A-Za-z0-9])_(?=[A-Za-z0-9]))+"
_MARKDOWN: Final = re.compile(
    rf"(?P<url>(?<!\S){_URL}(?!\S))|[\\`*_~|\[\]<>]|&(?=#?\w+;)|(?m:^)(?:[#+=-]|\d+[.)](?!\S))"
)


def _escape_markdown(text: str) -> str:
    """Strips each line, disarms mentions, and escapes Markdown characters outside URLs."""
    text = re.sub(r"(?m)^[ \t]+|[ \t]+$", "", text)  # an indented line would be code
    return _MARKDOWN.sub(lambda found: found["url"] or f"{found[0][:-1]}\\{found[0][-1]}", _unmentioned(text))


def _unmentioned(text: str) -> str:
    """Breaks each @mention with a zero-width space."""
    return _MENTION.sub(f"@{_BREAK}", text)


def _entities(text: str) -> str:
    """Escapes the text as HTML, and breaks its mentions."""
    return html.escape(_unmentioned(text), quote=False)


def _adaptive_card(text: str) -> str:
    """Escapes text for an Adaptive Card, where `{{` starts a date function and a single line break is dropped."""
    return _escape_markdown(re.sub("[<{]", rf"\g<0>{_BREAK}", text)).replace("\n", "\n\n")


def _google_chat(text: str) -> str:
    """Wraps the text in a code block that it cannot close, because Google Chat has no escapes."""
    return "```\n" + re.sub("[`<]", rf"\g<0>{_BREAK}", text) + "\n```"


@dataclass(frozen=True, slots=True)
class _Form:
    escape: Callable[[str], str]
    size_max: int  # of the escaped text as ASCII JSON, which is at least its size in any unit that a service counts
    heading: str = ""  # for a service without a literal title field: how the title starts the text


_FORMS: Final = {
    "ntfy": _Form(str, 4000),  # a longer message becomes an attachment
    "mail": _Form(str, 100_000),
    "gotify": _Form(str, 20_000),
    "slack": _Form(_entities, 7000, "{}"),
    "discord": _Form(_escape_markdown, 2000, "**{}**"),
    "telegram": _Form(_entities, 4000, "<b>{}</b>"),
    "teams": _Form(_adaptive_card, 20_000, "**{}**\n"),
    "googlechat": _Form(_google_chat, 4000, "{}"),
}


def literal(service: str, *, title: str, text: str, link: str = "") -> tuple[str, str]:
    """Returns the escaped title and body to send. The title is empty if the body has it. Only `text` is cut to fit."""
    form = _FORMS[service]
    title = " ".join(_printable(title).split())
    title = title if len(title) <= TITLE_CHARS_MAX else title[: TITLE_CHARS_MAX - 1] + "…"
    head = form.heading.format(form.escape(title)) + "\n" if form.heading and title else ""
    tail = "\n" + (link if re.fullmatch(_URL, link) and "&" not in link else form.escape(_printable(link)))
    tail = tail if link else ""
    text = _printable(text).strip()[: form.size_max] or title
    body = head + form.escape(text) + tail
    while text and (size := len(json.dumps(body))) > form.size_max:
        text = text[: len(text) * form.size_max // size - 1] if len(text) > 20 else ""
        body = head + form.escape(text + _CUT) + tail
    # Mail programs and ntfy would decode `=?utf-8?...?=` in a title (RFC 2047).
    return "" if form.heading else title.replace("=?", f"={_BREAK}?"), body


def _printable(text: str) -> str:
    return _UNPRINTABLE.sub("\ufffd", text.replace("\r\n", "\n"))
