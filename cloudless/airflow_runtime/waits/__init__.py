"""Lets sensors, deferred tasks and questions to users wait without a container."""
