"""Stores releases: their list in the log, their RPCs, and their copies on every coordinator."""
