"""Answers DNS-01 challenges (RFC 8555, section 8.4).

`records` is the pure lifecycle of a TXT record, and `solver` carries it out. `lookup` reads the DNS. `updater` changes
it in a child process, through `rfc2136` or `lexicon_providers`.
"""
