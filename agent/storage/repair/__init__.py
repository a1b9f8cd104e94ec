"""A holder's part in repair (ADR 0047). It changes only its own disk, and reports only about that."""
