"""Serves the inbound webhooks of BPMN processes.

`routes` turns an HTTP request into a call of `api`, which starts a run or publishes a message. `requests` has the pure
decisions: whether a request is authentic, and what it gives to the process.
"""
