"""Describes the outcome of a log entry: the result for its proposer, and the objects that changed."""

from cloudless.core.quick import quick_frozen


@quick_frozen
class ApplyResult:
    """Holds the answer to the proposer, in the shape of `log.proto`'s ApplyResult.

    Accepted: `revision` is the revision of the object that the command is about and `changed` says created, updated,
    unchanged or deleted. Refused: `code` is the code of a class in `cloudless.errors`, `reason` the CamelCase case,
    `message` the cause and `remedy` the next step (or empty), both human-readable, and the state is unchanged.
    """

    accepted: bool = False
    code: str = ""
    message: str = ""
    revision: int = 0
    changed: str = ""
    reason: str = ""
    remedy: str = ""


@quick_frozen
class RememberedResult:
    """Holds the first result for a request id, which every retry gets too. `index` is the entry that produced it."""

    request_id: str = ""
    index: int = 0
    result: ApplyResult = ApplyResult()


@quick_frozen
class Change:
    """Names an object that an entry created, updated or deleted, but not the changed fields.

    `key` is the id or name, and `namespace` is empty for cluster-wide kinds. `workload` names a replica's owner, even
    after the replica is deleted. For workloads, `metadata_only` means that only labels and annotations changed, and
    `priority_fell` means that more workloads may now preempt it.
    """

    kind: str  # node, workload, replica, token, user, coordinator, or a `Table.kind`
    key: str
    namespace: str = ""
    deleted: bool = False
    workload: str = ""
    metadata_only: bool = False
    priority_fell: bool = False
