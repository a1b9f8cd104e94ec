"""Stores policies and serves their API. `access.core.policy` evaluates them, for admission and for the scheduler."""
