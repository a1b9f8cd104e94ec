"""Provides the library for workers of workflow steps."""
