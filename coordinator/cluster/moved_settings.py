"""Decides which of a coordinator's settings its successor needs. Pure."""

import json
from functools import reduce
from pathlib import Path
from typing import Final

from cloudless.config import CoordinatorConfig, kinds
from cloudless.config.fields import leaves
from cloudless.config.values import in_file

# These name the machine, its listeners or its own identity. The trust domain comes with the join token.
_OF_THE_MACHINE: Final = (
    *("id", "data_dir", "admin_context", "join_token_file", "joining", "listen", "identity.trust_domain"),
    *("metrics.listen", "metrics.listen_tls", "notifications.console_url"),
)


def of(config: CoordinatorConfig) -> tuple[dict[str, str], list[str]]:
    """Returns the settings that differ from their defaults, as JSON by dotted name. Of those that refer to the
    machine's files, programs or environment, it returns only the names, in the second result."""
    portable, local = {}, []
    for leaf in leaves(CoordinatorConfig):
        name, value = ".".join(leaf.path), reduce(getattr, leaf.attributes, config)
        if value == leaf.default or name in _OF_THE_MACHINE or leaf.path[0] in _OF_THE_MACHINE:
            continue
        if leaf.hint is Path or leaf.kind is kinds.KEY_SOURCE:
            local.append(name)
        else:
            portable[name] = json.dumps(in_file(leaf, value))
    return portable, local
