"""Manages the files and directories on the node that back a container's mounts."""
