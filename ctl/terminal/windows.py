"""Sets the modes of a Windows console, so that it behaves like a terminal."""

import sys
from typing import Final

RAW_INPUT: Final = 0x200  # only ENABLE_VIRTUAL_TERMINAL_INPUT: no echo, no line editing, and Ctrl-C is a key
SEQUENCES: Final = 0x4  # ENABLE_VIRTUAL_TERMINAL_PROCESSING


def mode(descriptor: int, wanted: int | None = None) -> int | None:
    """Returns the console's mode, and then sets `wanted`. None if the descriptor is not a console."""
    if sys.platform != "win32":
        return None
    import ctypes
    import msvcrt

    handle, before = ctypes.c_void_p(msvcrt.get_osfhandle(descriptor)), ctypes.c_ulong()
    if not ctypes.windll.kernel32.GetConsoleMode(handle, ctypes.byref(before)):
        return None
    if wanted is not None:
        ctypes.windll.kernel32.SetConsoleMode(handle, wanted)
    return before.value
