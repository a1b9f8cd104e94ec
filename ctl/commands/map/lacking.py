"""Names the options and placeholders of GNU parallel that `map` lacks, with the nearest way. Pure."""

import difflib
import itertools
import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.batch.core import placeholders, value_lists
from cloudless.ctl.arguments import usage
from cloudless.wording import listed

# Long names are without their dashes, which GNU parallel makes optional.
_OPTIONS: Final = {
    "map does that anyway, so leave it out": "bar eta progress group willcite nonotice nn gnu resume resumefailed "
    "retryfailed transfer cleanup norunifempty silent nokeeporder nok noswap filterhosts",
    "write the command after --, where its words stay as they are": "-q quote",
    "use --jobs": "-P maxprocs load usesocketsinsteadofthreads usecoresinsteadofthreads usecpusinsteadofcores",
    "use --memory": "memfree memsuspend",
    "use -N; with --pipe, a multiple of a record's lines keeps it whole": "-L maxlines",
    "use -X or -m": "xargs -s maxchars -x exit",
    "use --pipe, as in: map FILE --pipe -- COMMAND": "pipepart spreadstdin cat fifo roundrobin round tee shard bin "
    "groupby regexp regex removerecsep rrs blocktimeout bt",
    "use --colsep, which reads quotes as in CSV": "csv trim",
    "use --header :": "skipfirstline",
    "use --null, or put each input on a line": "delimiter -E eof argsep argfilesep",
    "use --tag": "tagstring ctag ctagstring",
    "use --dry-run": "-t -p interactive shellquote",
    "use -o json for a record of each item": "joblog jl sqlmaster sqlworker sqlandworker",
    "use --results": "result res outputasfiles compress",
    "an item's output is printed when it ends": "-u ungroup linebuffer linebuffered lb latestline ll tmux tmuxpane tty "
    "color colour colorfailed",
    "the fabric's nodes run the items; choose some with --selector": "-S -M sshlogin sshloginfile slf ssh sshdelay "
    "controlmaster onall nonall hostgroups hgrp",
    "items see your files, and --merge brings files back": "basefile bf "
    "transferfile tf return trc template tmpl rsyncopts",
    "use the placeholders that --help lists": "-I -i replace plus rpl parens er extensionreplace bnr basenamereplace "
    "dnr dirnamereplace bner basenameextensionreplace seqreplace slotreplace processslotvar",
    "do that in the command, or to the inputs": "workdir wd delay nice shuf filter limit tmpdir tempdir termseq",
    "use --detach": "bg fg semaphore semaphorename id wait",
}
_PLACEHOLDER: Final = re.compile(
    r"(?<!\$)\{(?:-?\d+ ?)?(?:=.*?=|\+/|\+\.{1,3}|/?\.{2,3}|##|0[#%]|choose_k|uniq|:-[^{}]+|:\d+(?::\d+)?"
    r"|[#%][^{}\s]+|/[^{}\s/]+/[^{}\s/]*|(?:\^\^?|,,?)\w)\}"
)
_POSITION: Final = re.compile(rf"(?<![$\w\])])\{{-?[12]{placeholders.PARTS}\}}")
_NAME: Final = re.compile(rf"(?<!\$)\{{([^\W\d][\w -]*){placeholders.PARTS}\}}")
_SEPARATOR_FLAGS: Final = ("-d", "-F", "-s", "-t")  # as of cut, awk and sort
_OPERATORS: Final = ("|", "||", "&&", ">", ">>", "2>", "<")


def refuse_option(flag: str) -> None:
    """Raises InvalidArgument if the flag is one of GNU parallel's."""
    name = flag.replace("-", "") if flag.startswith("--") else flag
    for remedy, names in _OPTIONS.items():
        if name in names.split():
            raise usage(f"map lacks the option {flag} of GNU parallel", remedy)


def check(command: Sequence[str], form: str, columns: Sequence[str], literal: Sequence[str]) -> None:
    """Raises InvalidArgument for a part of the command that would stay text although it looks like a placeholder or an
    operator, unless it is among `literal`."""
    for part, what, remedy in _staying_text(command, form, columns):
        if part not in literal:
            raise usage(what, f"{remedy}. If it is meant as text, add --literal {shlex.quote(part)}")


def _staying_text(command: Sequence[str], form: str, columns: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """Yields each such part, with the cause and a remedy."""
    text = " ".join(command)
    for unknown in _PLACEHOLDER.findall(text):
        yield unknown, f"map lacks the placeholder {unknown[:40]} of GNU parallel", "--help lists the others"
    for position in () if form else _POSITION.findall(text):
        yield position, f"{position} has no value", "a position needs :::, ::::, --colsep or -N"
    for named in _NAME.finditer(text) if columns else ():
        if (count := columns.count(name := named[1])) > 1:
            raise usage(f"{count} columns are named {name}", "rename one, or use its position, as in {2}")
        if not count:
            close = difflib.get_close_matches(name.lower(), by_lower := {each.lower(): each for each in columns}, 1)
            remedy = f"write {{{by_lower[close[0]]}}}" if close else "check --colsep and the first line"
            yield named[0], f"no column is named {name}; the header has {listed(list(map(repr, columns)))}", remedy
    for before, word in itertools.pairwise(command):
        if word in _OPERATORS and not (word == "|" and before in _SEPARATOR_FLAGS):
            yield word, f"{word} is an argument of {command[0]}", "for a pipe or a redirection, quote the whole command"


def warnings(command: Sequence[str], columns: Sequence[str], values_max: int) -> Iterator[str]:
    """Yields a warning for each position that no item has, which is left empty as in GNU parallel. Raises
    InvalidArgument where that would drop a count from a regular expression."""
    for beyond in sorted(n for n in value_lists.positions_in(command, columns) if abs(n) > values_max):
        if re.search(rf"([\])]|\\\w)\{{{beyond}\}}", " ".join(command)):
            what = f"{{{beyond}}} is a placeholder here, and no item has that many values"
            raise usage(what, f"in a regular expression, write {{{beyond},{beyond}}}")
        yield f"{{{beyond}}} is left empty, because no item has that many values"
