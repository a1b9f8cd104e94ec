"""Handles the local terminal: raw mode, standard streams and signals.

May import: no other package of `ctl`.
"""
