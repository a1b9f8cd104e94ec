"""Lists the AppArmor profiles loaded on this node, and loads the container profiles."""

import contextlib
import importlib.resources
import os
import re
import shutil
import subprocess
import threading
from collections.abc import Callable, Collection
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.rootless import host as host_network
from cloudless.agent.runtime.containerd.oci.spec import APP_ARMOR_PROFILE, DEVICE_PROFILES
from cloudless.errors import FailedPrecondition

log = structlog.get_logger(__name__)

ENABLED = Path("/sys/module/apparmor/parameters/enabled")
PROFILES = Path("/sys/kernel/security/apparmor/profiles")
OVERRIDE = Path("/etc/apparmor.d") / APP_ARMOR_PROFILE  # an operator's version, which replaces the shipped one

_PARSER: Final = "apparmor_parser"
_NO_PARSER: Final = f"{_PARSER} is not installed"
_PARSER_TIMEOUT_S: Final = 60.0
_ERROR_CHARS_MAX: Final = 300
# The shipped profile denies these. What an operator's version denies besides stays denied.
_DENIED_DEVICES: Final = ("mem", "kmem", "port", "kmsg", "sd*", "nvme*", "vd*", "mmcblk*", "loop*", "dm-*")


def why_unavailable() -> str:
    """Returns why containers cannot be confined by AppArmor on this kernel; empty if they can."""
    if host_network.is_rootless():
        return "a rootless node cannot load or apply AppArmor profiles"
    try:
        if ENABLED.read_text().strip() != "Y":
            return "AppArmor is not enabled at boot"
    except OSError:
        return "the kernel has no AppArmor"
    return "" if os.path.exists(PROFILES) else "securityfs is not mounted at /sys/kernel/security"


def loaded_profiles() -> frozenset[str]:
    """Returns the names of the profiles that the kernel has loaded."""
    with contextlib.suppress(OSError):
        lines = PROFILES.read_text(errors="replace").splitlines()
        return frozenset(line.rpartition(" (")[0] for line in lines)
    return frozenset()


def why_not_loaded() -> str:
    """Returns why the default profile is missing, as far as can be determined without trying to load it."""
    return why_unavailable() or (f"the profile {APP_ARMOR_PROFILE} is not loaded" if _find_parser() else _NO_PARSER)


class DefaultProfile:
    """Keeps the default profile loaded. Thread-safe."""

    def __init__(self) -> None:
        self.failure = ""  # why the last attempt to load the profile failed; empty if none failed
        self._replaced = False
        self._copies: set[str] = set()  # those that this process has loaded
        self._lock = threading.Lock()

    def ensure_loaded(self) -> None:
        """Loads the profile where the kernel has AppArmor. Blocks while the parser runs, and never raises.

        The first call replaces a loaded profile, which may come from an older agent. Later calls load it only if it is
        missing: `aa-remove-unknown` and `aa-teardown` unload it.
        """
        if why_unavailable():
            return
        with self._lock:
            if self._replaced and APP_ARMOR_PROFILE in loaded_profiles():
                return
            failure = _load()
            if not failure:
                self._replaced = True
                log.info("apparmor.loaded", profile=APP_ARMOR_PROFILE)
            elif failure != self.failure:
                log.warning("apparmor.not_loaded", profile=APP_ARMOR_PROFILE, cause=failure)
            self.failure = failure

    def for_devices(self, paths: Collection[str]) -> str:
        """Returns the name of a profile that lets a container open these device files, loading it if needed. An allow
        rule cannot override a deny rule, so that may be a copy of the default profile. Blocks. Raises
        FailedPrecondition."""
        lifted = [glob for glob in _DENIED_DEVICES if any(fnmatchcase(path, f"/dev/{glob}") for path in paths)]
        if not lifted:
            return APP_ARMOR_PROFILE
        name = DEVICE_PROFILES + "-".join(glob.rstrip("-*") for glob in lifted)
        with self._lock:
            if name not in self._copies or name not in loaded_profiles():
                failure = _load(lambda text: _copy(text, name, lifted))
                if failure or name not in loaded_profiles():
                    what = f"the AppArmor profile for the container's devices is missing: {failure or name}"
                    raise FailedPrecondition(what, reason="FeatureMissing")
                self._copies.add(name)
        return name


def _copy(profile: bytes, name: str, lifted: Collection[str]) -> bytes:
    """Returns the profile under a new name, without the deny rules for the `lifted` device patterns."""
    text = profile.decode(errors="surrogateescape")
    for glob in lifted:
        text = re.sub(rf"(?m)^\s*deny /dev/{re.escape(glob)} rwklx,$", "", text)
    # Its own processes may debug each other, as under the default profile.
    own = f"\n  signal peer={name}{{,//&*}},\n  ptrace peer={name}{{,//&*}},"
    text = re.sub(rf"(?m)^profile {APP_ARMOR_PROFILE}\b(.*{{)", rf"profile {name}\1{own}", text, count=1)
    return text.encode(errors="surrogateescape")


def _find_parser() -> str | None:
    return shutil.which(_PARSER) or shutil.which(_PARSER, path="/usr/sbin:/sbin")


def _load(edit: Callable[[bytes], bytes] = lambda text: text) -> str:
    """Loads or replaces the profile, or an edited copy. Returns the cause of a failure, or an empty string."""
    if (parser := _find_parser()) is None:
        return _NO_PARSER
    shipped = importlib.resources.files("cloudless").joinpath(f"profiles/apparmor/{APP_ARMOR_PROFILE}")
    source = OVERRIDE if os.path.exists(OVERRIDE) else shipped
    try:
        done = subprocess.run(
            [parser, "--replace", "--skip-cache"],
            input=edit(source.read_bytes()),
            capture_output=True,
            timeout=_PARSER_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"cannot load {source}: {error}"
    if done.returncode != 0:
        output = " ".join(done.stderr.decode(errors="replace").split())[:_ERROR_CHARS_MAX]
        return f"cannot load {source}: {output or f'{_PARSER} exited with status {done.returncode}'}"
    return ""
