"""Talks to the kernel's network stack: rtnetlink, connection tracking and nftables."""
