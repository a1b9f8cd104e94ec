"""The expression languages of workflows. Each evaluation is deterministic, and counts its work against a limit.

context   what an expression can read
meter     the limit, and the conversion of a result to JSON
regexes   regular expressions in linear time
cel       Common Expression Language
"""
