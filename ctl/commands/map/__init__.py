"""Implements `map`: `command` has the flags, `grammar` reads the other words, `reading` and `request` make the inputs,
`lacking` names what only GNU parallel has, and `display` shows the progress and the outcome."""
