"""Packs and unpacks tar streams for both ends of a file copy.

`tarstream` implements the format (pure, with bounded buffers), `packing` turns a directory tree into a stream, and
`unpacking` extracts one. Neither end trusts the other: a name cannot escape the target directory, and links inside it
are never followed. `sparse` and `metadata` add what the backup of a volume needs; `digests` names uploaded files;
`segments` cuts a stream for an import.

May import: the standard library only, because the agent's end runs in a separate, restricted process.
"""
