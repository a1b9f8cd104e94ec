"""Masks all text that comes from a replica: the output of its programs, and errors that may quote them.

An agent knows a replica's secrets and the passwords in its spec. A coordinator knows only the passwords, and masks
them again, because agents of earlier releases did not. `test_replica_text.py` lists the readers of such text.
"""

import re
from collections.abc import Iterable
from functools import cached_property, lru_cache
from typing import Final

from cloudless.core.containers.spec_passwords import passwords_among, passwords_in, passwords_within
from cloudless.core.model import Assignment, ReplicaStatus
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec
from cloudless.observe import redaction
from cloudless.observe.redaction import TEXT_LENGTH_MAX, SecretValues
from cloudless.workflow.engine.payloads.redaction import redact as without_patterns

# What precedes a program's own words in the message of a probe or a hook.
_QUOTATION: Final = re.compile(r"exit (?:code|status) -?\d+(?: in replica \S+)?: |gRPC [A-Z_]+: ")


@remembered
def _passwords_of(assignment: Assignment) -> frozenset[bytes]:
    """Returns the passwords that are found in the assignment's spec and config maps."""
    entries = (entry for config in assignment.config_maps for entry in config.data.items())
    return passwords_in(assignment.spec) | passwords_among(entries)


@lru_cache(maxsize=128)
def _indexed(values: frozenset[bytes], *, fragments: bool) -> list[SecretValues]:
    """Returns a list with one unlisted `SecretValues` for the values, or [] if there are none."""
    return [SecretValues.unlisted(values, fragments=fragments)] if values else []


class ReplicaMask:
    """Masks a replica's secrets in text, including those that it had when the mask was created: a result may come after
    they were removed."""

    def __init__(self, replica_id: str, assignment: Assignment | None) -> None:
        self._replica_id, self._assignment = replica_id, assignment
        self._earlier = [secret for secret in redaction.known(replica=replica_id) if secret.replica]

    @classmethod
    def of_spec(cls, replica_id: str, spec: WorkloadSpec) -> ReplicaMask:
        """Returns a mask for a coordinator, which knows only the spec."""
        return cls(replica_id, Assignment(replica_id, spec=spec))

    @classmethod
    def of_values(cls, values: Iterable[bytes]) -> ReplicaMask:
        """Returns a mask for these values, as for a build job, whose secrets are in no spec."""
        made = cls("", None)
        made._passwords = frozenset(values)
        return made

    def message(self, text: str) -> str:
        """Masks the message of a status, an event or an error. Fragments of a password count only in a program's own
        words: a password such as `photos-123` must not garble a runtime's error about the image `photos`."""
        whole = _indexed(self._passwords, fragments=False)
        start = quoted.end() if (quoted := _QUOTATION.search(text)) else len(text)
        return redaction.redact(text[:start], self._secrets() + whole) + self.words(text[start:])

    def words(self, text: str) -> str:
        """Masks a few lines that a program wrote, including fragments of secrets."""
        secrets = self._secrets() + _indexed(self._passwords, fragments=True)
        return self._without_patterns(redaction.redact(text, secrets))

    def output(self, text: str, *, keep_lines: bool = False) -> str:
        """Masks logs of any length. Only whole values count: fragments would also match ordinary output."""
        return self._without_patterns(redaction.replace_forms(text, self._forms, keep_lines=keep_lines))

    def ending(self, text: str) -> str:
        """Masks the end of a failed program's output. In its last lines, it also finds values that are split over lines
        or escaped in part."""
        text = self.output(text, keep_lines=True)
        whole = [SecretValues.unlisted(self._values, fragments=False)] if self._values else []
        return text[:-TEXT_LENGTH_MAX] + redaction.redact(text[-TEXT_LENGTH_MAX:], whole)

    def status(self, status: ReplicaStatus) -> ReplicaStatus:
        """Returns the status with its message, and those of its containers, masked."""
        containers = tuple(
            replace(container, message=self.message(container.message)) for container in status.containers
        )
        return replace(status, message=self.message(status.message), containers=containers)

    def _secrets(self) -> list[SecretValues]:
        """Returns the secret values that are known for the replica now, and those kept from earlier."""
        namespace = self._assignment.namespace if self._assignment else None
        now = redaction.known(replica=self._replica_id, namespace=namespace)
        return now + [secret for secret in self._earlier if secret not in now]

    @cached_property
    def _passwords(self) -> frozenset[bytes]:
        return _passwords_of(self._assignment) if self._assignment else frozenset()

    @cached_property
    def _values(self) -> frozenset[bytes]:
        """Returns the replica's own secret values and all passwords found for it."""
        own = [value for secret in self._secrets() if secret.replica for value in secret.values]
        return self._passwords.union(own, passwords_within(own))

    @cached_property
    def _forms(self) -> list[str]:
        return redaction.forms_of(self._values)

    def _without_patterns(self, text: str) -> str:
        """Redacts the patterns that the replica's workflow step lists, if it has a step."""
        step = self._assignment.spec.step if self._assignment else None
        return without_patterns(text, step.redact) if step else text


class OutputTail:
    """Collects a command's output, and gives out only its masked end. It masks before it cuts."""

    def __init__(self, mask: ReplicaMask) -> None:
        self._mask = mask
        self._data = b""

    def add(self, data: bytes) -> None:
        self._data = (self._data + data)[-TEXT_LENGTH_MAX // 4 :]

    def line(self, length_max: int) -> str:
        """Returns the masked end of the output as one printable line of at most `length_max` characters."""
        masked = self._mask.words(self._data.decode(errors="replace"))
        return "".join(filter(str.isprintable, " ".join(masked.split())))[-length_max:]


def masked_status(replica_id: str, spec: WorkloadSpec | None, status: ReplicaStatus) -> ReplicaStatus:
    """Masks the spec's passwords in a status. It is fast without a message, as a coordinator gets many such
    statuses."""
    has_text = status.message or any(container.message for container in status.containers)
    if spec is None or not has_text or not passwords_in(spec):
        return status
    return ReplicaMask.of_spec(replica_id, spec).status(status)
