"""Names the options and placeholders of GNU parallel that `map` lacks, with the nearest way. Pure."""

import difflib
import re
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.batch.core import placeholders, value_lists
from cloudless.ctl.arguments import usage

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
    "use --colsep, which reads no quotes": "csv trim",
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
    "files that the command names go along, and so do those of --include; --merge brings files back": "basefile bf "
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
_OPERATORS: Final = ("|", "||", "&&", ">", ">>", "2>", "<")


def refuse_option(flag: str) -> None:
    """Raises InvalidArgument if the flag is one of GNU parallel's."""
    name = flag.replace("-", "") if flag.startswith("--") else flag
    for remedy, names in _OPTIONS.items():
        if name in names.split():
            raise usage(f"map lacks the option {flag} of GNU parallel", remedy)


def warnings(command: Sequence[str], form: str, columns: Sequence[str], values_max: int) -> Iterator[str]:
    """Yields a warning for each part of the command that a user may wrongly expect to be filled in or run by a
    shell."""
    text = " ".join(command)
    for unknown in dict.fromkeys(_PLACEHOLDER.findall(text)):
        yield f"map lacks the placeholder {unknown[:40]} of GNU parallel, so it stays text; --help lists the others"
    if not form:
        if position := re.search(rf"(?<![$\w\])])\{{-?[12]{placeholders.PARTS}\}}", text):
            yield f"{position[0]} stays text, because a position needs :::, ::::, --colsep or -N"
        return
    for name in dict.fromkeys(re.findall(rf"(?<!\$)\{{([A-Za-z_]\w*){placeholders.PARTS}\}}", text)):
        if name not in columns and (close := difflib.get_close_matches(name, columns, 1)):
            yield f"{{{name}}} stays text, because no column has that name; did you mean {{{close[0]}}}?"
    for beyond in sorted(n for n in value_lists.positions_in(command, columns) if abs(n) > values_max):
        yield f"{{{beyond}}} is left empty, because no item has that many values"
    if operator := next((word for word in command[1:] if word in _OPERATORS), ""):
        yield f"{operator} is an argument of {command[0]}; for a pipe or a redirection, quote the whole command"
