"""Implements `dashboard`, a live terminal UI for the fabric.

The threads in `feeds` follow the coordinators' watches and write to the `cache`, which holds the latest state under one
lock. The screens read the cache four times a second and repaint what changed, so a burst of changes costs one repaint.
`views` defines the columns of each kind and `columns` selects those that fit. Textual is imported only when the
dashboard starts.
"""
