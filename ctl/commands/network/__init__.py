"""Implements `network`: overlay status, ping and diagnostics."""
