"""Implements the conversation of an `ai` step, and its mock provider."""
