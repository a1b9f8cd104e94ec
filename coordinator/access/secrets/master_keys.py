"""Defines the commands that rotate the master key in steps and change its root key. It is pure.

    OfferExternalKey, ReportMasterKey    a migration only: every coordinator confirms that it has the new root key
    BeginRotation                        new versions use the next master key
    ResealSecrets ...                    the stored versions and sealed keys follow, in entries of bounded size
    FinishRotation                       none is left; former root keys are forgotten
    ReportMasterKey                      a migration only: every coordinator has purged its storage

Each version names its master key, so all of them are readable after any entry.
"""

from collections.abc import Iterator
from typing import Annotated, Final

from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.access.secrets import table as secrets
from cloudless.coordinator.access.secrets.table import master_key_of, sealed_before
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.access.master_key import CoordinatorReport, ExternalKey, MasterKeys, SealedKey
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.secret import SealedData, SecretRecord, SecretVersion, kept_versions
from cloudless.core.since import Since
from cloudless.errors import Conflict, FailedPrecondition

NONCE_BYTES: Final = 12
TABLE: Final[Table[MasterKeys]] = Table(kind="masterkey", record=MasterKeys, field="master_keys", since=9)
_NONE: Final = MasterKeys()


@quick_frozen
class OfferExternalKey(Command):
    key: ExternalKey | None = None  # None: withdraws the offer


@quick_frozen
class ReportMasterKey(Command):
    """Records a coordinator's answer to the offer of the key with this `check`, or its purge to `purge_index`."""

    report: CoordinatorReport = CoordinatorReport()
    check: bytes = b""
    purge_index: int = 0


@quick_frozen
class BeginRotation(Command):
    check: bytes = b""  # of the offered key, which becomes the root key; empty: the root key stays
    delete_backups: Annotated[bool, Since(17)] = False


@quick_frozen
class ResealedVersion:
    """Holds a version's new wrapped key. The nonce identifies the version, as its whole former wrapped key would carry
    old key material into a new entry."""

    namespace: str = ""
    name: str = ""
    nonce: bytes = b""
    data_key: bytes = b""
    data: bytes = b""  # empty: the values keep their data key and ciphertext


@quick_frozen
class ResealedKey:
    name: str = ""
    nonce: bytes = b""  # of the ciphertext that this replaces
    ciphertext: bytes = b""


@quick_frozen
class ResealSecrets(Command):
    master_key: int = 0
    versions: tuple[ResealedVersion, ...] = ()
    keys: tuple[ResealedKey, ...] = ()


@quick_frozen
class FinishRotation(Command):
    master_key: int = 0


def keys_of(state: State) -> MasterKeys:
    """Returns the record of the master keys' state, or an empty default."""
    return state.table(MasterKeys).get(TABLE.key(_NONE), _NONE)


def stale_versions(state: State) -> Iterator[SecretRecord]:
    """Yields the kept versions that are under an earlier master key."""
    current = master_key_of(state)
    for record in state.table(SecretRecord).values():
        yield from (version for version in kept_versions(record) if version.sealed.master_key != current)


def needs_new_data_key(keys: MasterKeys, sealed: SealedData) -> bool:
    """Returns whether a copy of this data key, as in an old backup, can be unwrapped with a former root key."""
    return bool(keys.external) and sealed.master_key < keys.external[-1].first_master_key


def silent_coordinators(state: State, reports: tuple[CoordinatorReport, ...]) -> list[str]:
    """Returns the sorted ids of the coordinators that have no report among `reports`."""
    reported = {report.coordinator_id for report in reports}
    return sorted(
        member.id for member in state.coordinators.values() if not member.removed and member.id not in reported
    )


def offer_external_key(t: Transition, command: OfferExternalKey) -> ApplyResult:
    """Stores or clears the candidate external key, and discards the coordinators' answers."""
    keys = keys_of(t.state)
    if keys.migrating and command.key is not None:
        raise FailedPrecondition(
            "a migration to another key has not finished",
            reason="MigrationUnderWay",
            remedy="`cloudlessctl secret master-key` shows its progress",
        )
    t.put(TABLE, replace(keys, candidate=command.key, answers=()))
    return t.accepted("updated")


def report_master_key(t: Transition, command: ReportMasterKey) -> ApplyResult:
    """Records a coordinator's report on the candidate key, or on the current purge."""
    keys = keys_of(t.state)
    if keys.candidate is not None and command.check == keys.candidate.check:
        t.put(TABLE, replace(keys, answers=_with(keys.answers, command.report)))
    elif keys.purge_index and command.purge_index == keys.purge_index:
        t.put(TABLE, replace(keys, purged=_with(keys.purged, command.report)))
    else:
        return t.accepted("unchanged")
    return t.accepted("updated")


def _with(reports: tuple[CoordinatorReport, ...], report: CoordinatorReport) -> tuple[CoordinatorReport, ...]:
    """Returns `reports` with `report` in place of any earlier one of its coordinator."""
    return (*(other for other in reports if other.coordinator_id != report.coordinator_id), report)


def begin_rotation(t: Transition, command: BeginRotation) -> ApplyResult:
    """Advances the master key's number and marks a rotation, adopting the candidate key if checked."""
    keys, number = keys_of(t.state), master_key_of(t.state) + 1
    if command.check:
        candidate = keys.candidate
        if candidate is None or candidate.check != command.check:
            raise Conflict("another migration was started meanwhile", reason="MigrationUnderWay", remedy="try again")
        _check_confirmed(t.state, keys)
        external = (*keys.external, replace(candidate, first_master_key=number))
        keys = replace(keys, external=external, migrating=True, candidate=None, answers=())
        keys = replace(keys, delete_backups=command.delete_backups)
    t.put(TABLE, replace(keys, rotating=True))
    t.set_epoch(secrets.TABLE, number)
    return t.accepted("updated")


def _check_confirmed(state: State, keys: MasterKeys) -> None:
    """Raises FailedPrecondition unless every coordinator has confirmed that it has the offered key."""
    problems = [f"{answer.coordinator_id}: {answer.text}" for answer in keys.answers if answer.text]
    problems += [f"{name}: no answer" for name in silent_coordinators(state, keys.answers)]
    if problems:
        raise FailedPrecondition(
            f"not every coordinator has this key, so nothing was changed ({'; '.join(sorted(problems))})",
            reason="MasterKeyNotShared",
            remedy="give all of them the same key in master_key.source; start or remove those that do not answer",
        )


def reseal_secrets(t: Transition, command: ResealSecrets) -> ApplyResult:
    """Stores resealed versions and keys, skipping those that were deleted or resealed meanwhile. A secret keeps its
    revision: the API shows no change."""
    keys, number = keys_of(t.state), command.master_key
    if not keys.rotating or number != master_key_of(t.state):
        raise sealed_before("the master key")

    def resealed[V: (SecretRecord, SecretVersion)](version: V, new: ResealedVersion) -> V:
        """Returns the version with the ciphertexts of `new`, or unchanged if `new` does not apply to it."""
        old = version.sealed
        if old.master_key == number or old.data_key[:NONCE_BYTES] != new.nonce or not new.data_key:
            return version
        if needs_new_data_key(keys, old) and not new.data:
            return version
        return replace(version, sealed=SealedData(new.data or old.data, new.data_key, number))

    records = t.state.table(SecretRecord)
    for new in command.versions:
        if (record := records.get((new.namespace, new.name))) is not None:
            history = tuple(resealed(version, new) for version in record.history)
            records = records.set((new.namespace, new.name), replace(resealed(record, new), history=history))
    t.rewrite(secrets.TABLE, records)
    for new_key in command.keys:
        key = sealed_keys.find(t.state, new_key.name)
        if key is not None and key.master_key != number and key.ciphertext[:NONCE_BYTES] == new_key.nonce:
            sealed_keys.store(t, SealedKey(key.name, key.namespace, new_key.ciphertext, number))
    t.put(TABLE, keys)  # its revision shows the other coordinators that the rotation advances
    return t.accepted("updated")


def finish_rotation(t: Transition, command: FinishRotation) -> ApplyResult:
    """Ends the rotation or migration and drops older external keys; refuses while anything is stale."""
    keys, number = keys_of(t.state), master_key_of(t.state)
    stale = next(stale_versions(t.state), None) or next(sealed_keys.stale_keys(t.state), None)
    if not keys.rotating or command.master_key != number or stale is not None:
        raise sealed_before("a secret or the master key")
    done = replace(keys, external=keys.external[-1:], rotating=False, migrating=False, rotated_at_ms=t.now_ms)
    t.put(TABLE, replace(done, purge_index=t.index, purged=()) if keys.migrating else done)
    t.emit(
        "security.master_key_migrated" if keys.migrating else "security.master_key_rotated",
        "cluster",
        f"master key {number} wraps the data keys of {len(t.state.table(SecretRecord))} secrets",
        severity=Severity.WARNING,
    )
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(OfferExternalKey, offer_external_key, since=15),
    CommandType(ReportMasterKey, report_master_key, since=15),
    CommandType(BeginRotation, begin_rotation, since=15),
    CommandType(ResealSecrets, reseal_secrets, since=15),
    CommandType(FinishRotation, finish_rotation, since=15),
)
