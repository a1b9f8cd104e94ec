"""Defines the terms by which agents, coordinators and clients report a node or volume that returned with older data."""

from typing import Final

NODE_OLDER: Final = "NodeOlder"  # the reason for which a coordinator refuses a session
UNKNOWN: Final = -1  # the generation of an agent that cannot read its own
# An agent reports this as the volume's error, so that a coordinator of any release keeps the volume out of service.
VOLUME_OLDER: Final = "its files are older than this node last saw them, as after the restore of a disk image"
