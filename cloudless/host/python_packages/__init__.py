"""Installs Python packages with uv, for another machine.

interpreter   the Python that will import them
installation  runs uv
locks         selects the files of a lock for an interpreter
pip_settings  gives uv the user's settings of pip
"""
