"""Finds out whether the backends of this node's routes answer. Start at `monitor`.

`targets` lists what to probe, `ledger` decides when and keeps the verdicts, and `probe` sends the request. Each
endpoint is probed until it has answered once, and again only when the proxy's counters show failing requests. So a
route that works costs nothing, and no client can cause a verdict: it can only cause a probe.
"""
