"""Implements a holder's part in repair (ADR 0047). A holder changes and reports on only its own disk."""
