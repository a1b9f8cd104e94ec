"""Converts the volumes, bind mounts, configs and secrets of a Compose project. Start at `volumes`."""
