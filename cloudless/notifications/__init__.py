"""Holds what the coordinators and the built-in worker share about notifications. Pure.

services   the supported services, and which of them a URL means
text       a message's text in the form that each service shows literally
tasks      the message about a workflow's task
"""
