"""The single entry with which the first release rotated the master key. Stored logs still have it."""

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.rotation import RewrappedKey, RotateMasterKey
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.core.state import State
from cloudless.core.secret import SecretRecord


def rotate_master_key(state: State, envelope: Envelope) -> RotateMasterKey:
    number, keys = master_key_of(state) + 1, []
    for (namespace, name), record in sorted(state.table(SecretRecord).items()):
        data_key = envelope.rewrapped(record, master_key=number)
        keys.append(RewrappedKey(namespace, name, record.secret.revision, data_key))
    return RotateMasterKey(number, tuple(keys))
