"""Implements `cloudless-host`, the program that lends a Mac or a Windows PC through a Linux guest.

The agent needs Linux, so this program creates a guest (`guest`) with Lima (`lima`) or WSL (`wsl`), checks that the
guest cannot reach into the host, and runs the join command in it (`commands`). From each login on, its service
(`service`) keeps the guest running and sends it a report (`report`) every second. Without reports, the agent takes no
work. `macos` and `windows` have what differs between the two systems (`system`).

A coordinator serves the program as one archive, with a script for each system that fetches a Python for it
(`bootstrap`). The archive has no gRPC and no other part of Cloudless than those that `bootstrap` lists.
"""
