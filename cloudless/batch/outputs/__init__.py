"""Turns the outcomes of items into results on the user's machine. Start at `collection`."""
