"""Generates the command reference as Markdown: `python -m cloudless.ctl.reference`."""

import html
import inspect
from collections.abc import Iterator

from cloudless.ctl.aliases import ALIASES
from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import COMMON, Group, option_rows, root
from cloudless.ctl.cli.typer_internals import Context, Parameter

_INTRO = """\
# cloudlessctl

Generated from the commands by `make docs`; do not edit.

Name a resource as `TYPE NAME` or `TYPE/NAME`. Types have plurals and short names: workload (`wl`), node (`no`), replica
(`rep`), event (`ev`), token (`tok`), user. Commands that read nodes, replicas or tokens accept a unique prefix of the
name; commands that change them require the full name.

| Exit code | Meaning |
|---|---|
| 0 | success |
| 1 | failure |
| 2 | usage error or invalid manifest |
| 3 | not found |
| 4 | rejected by policy or placement |
| 5 | unreachable |
| 6 | timeout |
| 130 | interrupted (SIGINT) |
| 129, 143 | terminated by SIGHUP, SIGTERM |

`exec` exits with the remote program's status: 127 if the program is not found, 126 if it is not executable. It forwards
the first SIGINT or SIGTERM to that program. After a first SIGINT, `map` sends its remaining inputs. Otherwise commands
shut down gracefully within two seconds of a signal, and exit immediately on a second signal.

Errors go to stderr as `error: cause` and `hint: next step`. An empty name or value, such as an unset variable in a
script, is an error. Output to files and pipes is UTF-8 in every locale.
"""


def lines() -> Iterator[str]:
    """Yields the Markdown of the whole reference: global flags, commands and aliases."""
    yield _INTRO
    yield "\n## Global flags\n"
    with Context(root, info_name="cloudlessctl", obj=App(environment={})) as context:
        yield from _options([param for param in root.params if param.name in COMMON], context)
        yield from _commands(root, context)
    yield "\n## Aliases\n"
    yield "These spellings keep their flags, output and exit codes. Help and completion show only the current names.\n"
    yield "| Alias | Current name |\n|---|---|"
    yield from (f"| `{words}` | `{alias.current}` |" for words, alias in ALIASES.items())


def _commands(group: Group, context: Context) -> Iterator[str]:
    """Yields the Markdown of each command in the group, recursively: heading, usage, help and flags."""
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if command is None:
            continue
        with Context(command, info_name=name, parent=context) as inner:
            if isinstance(command, Group):
                yield f"\n## {inner.command_path}\n"
                yield f"{command.help or ''}"
                yield from _commands(command, inner)
                continue
            own_level = "##" if context.parent is None else "###"
            usage = " ".join([inner.command_path, *command.collect_usage_pieces(inner)])
            yield f"\n{own_level} {inner.command_path}\n"
            yield f"```\n{usage}\n```\n"
            yield _text(command.help or "")
            yield from _options([param for param in command.params if param.name not in COMMON], inner)


def _text(help: str) -> str:
    """Converts a command's help to Markdown, with its verbatim paragraphs as code blocks."""
    paragraphs = inspect.cleandoc(help).split("\n\n")
    made = [
        "```\n" + paragraph.removeprefix("\b\n") + "\n```" if paragraph.startswith("\b") else paragraph
        for paragraph in paragraphs
    ]
    return "\n\n".join(made) + "\n"


def _code_cell(text: str) -> str:
    """Formats code for a table cell. Within backticks, GitHub needs a backslash before a pipe, which the site would
    show."""
    if "|" not in text:
        return f"`{text}`"
    return f"<code>{html.escape(text).replace('|', '&#124;')}</code>"


def _options(params: list[Parameter], context: Context) -> Iterator[str]:
    """Yields the Markdown table of the parameters' flags, or nothing if there are none."""
    rows = []
    for flags, help in option_rows(params, context):
        cells = (_code_cell(flags), " ".join(help.split()))
        rows.append("| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |")
    if rows:
        yield "| Flag | Description |\n|---|---|"
        yield "\n".join(rows)


def main() -> None:
    print("\n".join(line.rstrip("\n") if line == _INTRO else line for line in lines()))


if __name__ == "__main__":
    main()
