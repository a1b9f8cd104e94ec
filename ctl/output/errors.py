"""Formats an error about one of several resources."""


def naming(kind: str, namespace: str, name: str, message: str) -> str:
    """Prefixes the message with `kind/name`, unless it already starts with that resource."""
    subject = f"{kind} {namespace}/{name}" if namespace else f"{kind} {name}"
    return message if message.startswith((f"{subject} ", f"{subject}:")) else f"{kind}/{name}: {message}"
