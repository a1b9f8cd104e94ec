"""The steps of the model test.

An operation is a function of the `Project`, decorated with `operation`. It runs commands as a user would, and notes in
`project.asked` what it asked for and what the commands claimed. `guarantees` does the checking.
"""

from cloudless.testing.changes.operations import background, data, edits, exposure, files, lifecycle
from cloudless.testing.changes.operations.registry import OPERATIONS, Operation

__all__ = ["OPERATIONS", "Operation", "background", "data", "edits", "exposure", "files", "lifecycle"]
