"""Manages the image files, loop devices and file systems that hold volumes. Its functions block."""
