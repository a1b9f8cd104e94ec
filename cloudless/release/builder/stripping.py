"""Removes debug information from 64-bit little-endian ELF files, which is most of CPython's size.

No tool or library fits. A laptop has no `strip`, and a server has none for the other architecture. pyelftools cannot
write, and LIEF is a large compiled dependency that rebuilds the whole file.
"""

import struct
from typing import Final

_MAGIC: Final = b"\x7fELF\x02\x01"
_HEADER: Final = struct.Struct("<32xQQ8xH2xHH")  # e_phoff, e_shoff, e_phnum, e_shnum, e_shstrndx
_SEGMENT: Final = struct.Struct("<8xQ16xQ16x")  # p_offset, p_filesz
_SECTION: Final = struct.Struct("<I20xQQ24x")  # sh_name, sh_offset, sh_size
_SHOFF_AT: Final = 40
_SH_OFFSET_AT: Final = 24
_ALIGNMENT: Final = 8


def without_debug_information(data: bytes) -> bytes:
    """Empties the `.debug_*` sections. Everything that is loaded keeps its place, so their bytes are cut out only
    behind the last segment, and are zeros before it. Other files are returned unchanged."""
    if not data.startswith(_MAGIC) or b".debug_" not in data:
        return data
    segments_at, sections_at, segment_count, section_count, names_index = _HEADER.unpack_from(data)
    segments = [_SEGMENT.unpack_from(data, segments_at + n * _SEGMENT.size) for n in range(segment_count)]
    sections = [_SECTION.unpack_from(data, sections_at + n * _SECTION.size) for n in range(section_count)]
    if not segments or not sections:
        return data
    loaded_until = max(offset + size for offset, size in segments)
    names_at = sections[names_index][1]
    debug = {
        index: (offset, size)
        for index, (name, offset, size) in enumerate(sections)
        if data.startswith(b".debug_", names_at + name)
        and not any(start < offset + size and offset < start + length for start, length in segments)
    }
    cuts: list[tuple[int, int]]
    cuts = sorted((offset, size - size % _ALIGNMENT) for offset, size in debug.values() if offset >= loaded_until)

    def moved(offset: int) -> int:
        return offset - sum(size for start, size in cuts if start < offset)

    result = bytearray(data)
    for offset, size in debug.values():
        result[offset : offset + size] = bytes(size)
    for index, (_, offset, size) in enumerate(sections):
        at = sections_at + index * _SECTION.size + _SH_OFFSET_AT
        struct.pack_into("<QQ", result, at, moved(offset), 0 if index in debug else size)
    struct.pack_into("<Q", result, _SHOFF_AT, moved(sections_at))
    for offset, size in reversed(cuts):
        del result[offset : offset + size]
    return bytes(result)
