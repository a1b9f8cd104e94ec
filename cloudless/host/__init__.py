"""The machine that a program runs on: Linux calls, disk space, file errors and installed packages."""
