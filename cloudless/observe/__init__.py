"""Sets up logging, metrics and tracing for every process.

Metrics are declared next to the code that updates them; this package only exposes them.

May import: `config`, `errors` and `build`.
"""
