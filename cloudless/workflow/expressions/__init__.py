"""Implements the expression languages of workflows. Each evaluation is deterministic, and its work is limited.

context   what an expression can read
meter     the limit, and the conversion of a result to JSON
regexes   regular expressions in linear time
iso8601   durations and instants
cel       Common Expression Language, for YAML workflows
feel      FEEL, for BPMN
simple    the `${...}` of Camunda 7; `tokens` is what its parser shares with that of FEEL
"""
