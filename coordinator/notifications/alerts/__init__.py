"""Sends the problems to the channels: the state and API of alerts and silences, and the leader's loop."""
