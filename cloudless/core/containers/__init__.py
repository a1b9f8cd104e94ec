"""Derives facts about containers from a workload spec: their sources, files, ports and runtimes."""
