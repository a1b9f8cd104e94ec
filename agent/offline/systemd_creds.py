"""Seals a key to this machine with systemd-creds(1)."""

import errno
import os
import subprocess
from typing import Final

from cloudless.agent.rootless import host

TPM, HOST = "host+tpm2", "host"

_NAME: Final = "--name=cloudless-agent"
# The default, PCR 7, changes with firmware updates, and the next boot may be the one without a coordinator. systemd 252
# cannot decrypt what it has bound to no PCR at all. Neither firmware nor systemd measures into this one.
_PCR: Final = 23
_TIMEOUT_S: Final = 60.0  # some TPMs take many seconds to derive their primary key


def is_expected() -> bool:
    """Returns whether this is root on a machine that systemd has booted, as sd_booted(3) defines it."""
    return os.geteuid() == 0 and not host.is_rootless() and os.path.isdir("/run/systemd/system")


def has_tpm() -> bool:
    return os.path.exists("/dev/tpmrm0")


def seal(key: bytes, kind: str) -> bytes:
    """Encrypts the key, and checks that it can be decrypted again. Blocks. Raises OSError."""
    sealed = _run_systemd_creds("encrypt", f"--with-key={kind}", f"--tpm2-pcrs={_PCR}", data=key)
    if unseal(sealed) != key:
        raise OSError(errno.EIO, "systemd-creds does not return what it has encrypted")
    return sealed


def unseal(sealed: bytes) -> bytes:
    """Decrypts a sealed key. Blocks. Raises OSError."""
    return _run_systemd_creds("decrypt", data=sealed)


def _run_systemd_creds(*arguments: str, data: bytes) -> bytes:
    """Pipes the data through `systemd-creds` and returns its output; any failure raises OSError."""
    # Without this, a service's child logs to the journal, and the cause of a failure is lost here.
    environment = {**os.environ, "SYSTEMD_LOG_TARGET": "console"}
    command = ["systemd-creds", _NAME, *arguments, "-", "-"]
    try:
        done = subprocess.run(command, input=data, capture_output=True, env=environment, timeout=_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise OSError(errno.ETIMEDOUT, "systemd-creds timed out") from None
    except FileNotFoundError:
        raise OSError(errno.ENOENT, "systemd-creds is missing; it is part of systemd 250 and newer") from None
    if done.returncode:
        cause = done.stderr.decode(errors="replace").strip().rpartition("\n")[2][:200]
        raise OSError(errno.EIO, f"systemd-creds {arguments[0]}: {cause or f'exit status {done.returncode}'}")
    return done.stdout
