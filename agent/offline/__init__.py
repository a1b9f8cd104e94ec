"""Keeps what a dedicated node needs to start its replicas and its ingress after a reboot without a coordinator.

`systemd_creds` seals one key to the machine, `store` encrypts entries with it, and `keeper` decides which there are.
"""
