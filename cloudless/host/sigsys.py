"""Makes a system call that an inherited seccomp filter traps fail with ENOSYS, as it does on an older kernel.

Android raises SIGSYS for every call outside its allow list, which ends the process before a library can fall back. A
filter of our own cannot help, because the kernel prefers a trap to an error. The WebAssembly engine's process loads
this file by its path, so it imports only the standard library.
"""

from __future__ import annotations

import ctypes
import errno
import functools
import os
import signal
import struct
from typing import Final

_PR_GET_SECCOMP: Final = 21
_SA_SIGINFO: Final = 4
_SYS_SECCOMP: Final = 1  # the `si_code` of a trap
_CODE_OFFSET: Final = 8  # of `si_code` in siginfo_t
# The offset in ucontext_t of the register that takes a call's result: gregs[REG_RAX], and regs[0].
_RESULT_OFFSETS: Final = {"x86_64": 144, "aarch64": 184}
_SIGACTION: Final = struct.Struct("@P128xiP")  # handler, mask, flags, restorer


@functools.cache  # also keeps the handler alive
def answer_with_enosys() -> object:
    """Installs the handler for all threads, if this process has a filter. A program that it executes starts without it.

    The signal arrives in the calling thread, right at the call, so its handler may run Python.
    """
    libc, offset = ctypes.CDLL(None), _RESULT_OFFSETS.get(os.uname().machine)
    if offset is None or struct.calcsize("P") != 8 or not hasattr(libc, "prctl") or libc.prctl(_PR_GET_SECCOMP) <= 0:
        return None

    @ctypes.CFUNCTYPE(None, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p)  # type: ignore[untyped-decorator]
    def handler(_number: int, information: int, context: int) -> None:
        """Sets the result of a system call that seccomp has trapped to -ENOSYS."""
        if ctypes.c_int.from_address(information + _CODE_OFFSET).value == _SYS_SECCOMP:
            ctypes.c_long.from_address(context + offset).value = -errno.ENOSYS

    libc.sigaction(signal.SIGSYS, _SIGACTION.pack(ctypes.cast(handler, ctypes.c_void_p).value, _SA_SIGINFO, 0), None)
    return handler
