"""Reads files that hold one YAML document: settings, the owner's terms, contexts."""

from __future__ import annotations

import re
from typing import Final

from cloudless.yamlfile.loader import Node, load
from cloudless.yamlfile.problem import FileProblem

_RADIX: Final = re.compile(r"[-+]?0(?:x[0-9a-fA-F][0-9a-fA-F_]*|b[01][01_]*)")
_DECIMAL: Final = re.compile(r"[-+]?[0-9][0-9_]*")
_FRACTION: Final = re.compile(r"[-+]?(?:[0-9][0-9_]*\.[0-9_]*|\.[0-9][0-9_]*)(?:[eE][-+][0-9]+)?")


def load_document(data: bytes, file: str) -> Node | None:
    """Returns the file's only document, or None. Raises ValueError that names the first problem and its line."""
    documents, problems = load(data, file, standard_tags=True)
    if len(documents) > 1:
        second = documents[1]
        remedy = "remove the --- before it"
        problems.append(FileProblem(file, second.line, second.column, "", "a second document begins here", remedy))
    if problems:
        raise ValueError(str(problems[0]))
    return documents[0] if documents else None


def decimal(text: str) -> str:
    """Rewrites a number in one of YAML 1.1's unambiguous spellings (0x10, 1_000, +.5) in plain decimal; other text
    stays. A leading zero does not mean octal. May raise ValueError for a number of thousands of digits."""
    digits = text.replace("_", "")
    if _RADIX.fullmatch(text):
        return str(int(digits, 0))
    if _DECIMAL.fullmatch(text):
        return str(int(digits))
    return str(float(digits)) if _FRACTION.fullmatch(text) else text
