"""The machine that a program runs on: Linux calls, system tools, files, disk space and installed packages."""
