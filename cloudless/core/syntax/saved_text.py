"""Decodes text files as users save them: PowerShell writes UTF-16, and Notepad a byte order mark."""

import json


def decode(data: bytes, errors: str = "strict") -> str:
    """Returns the text without its byte order mark. One without a mark is UTF-8. Raises UnicodeDecodeError."""
    mark = data[:3]  # with more, the library would take NUL separators for UTF-16
    return data.decode(json.detect_encoding(mark), errors)
