"""Apply functions, one module for each group of commands. Their results and event texts are replicated state:
changing one needs a new log schema.

May import: `core`.
"""
