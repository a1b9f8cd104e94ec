"""Loads the files of a Compose project into one tree: variables, overrides and includes. `loading` is the entry
point."""
