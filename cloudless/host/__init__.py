"""Gives access to the local machine: Linux calls, system tools, files, disk space and installed packages."""
