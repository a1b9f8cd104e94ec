"""Defines the App kind: its storage, and the RPCs that change an app as a whole."""
