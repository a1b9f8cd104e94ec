"""Implements `start` and `stop`, which run a fabric on the same computer as cloudlessctl.

They use the survey, the checks and the installer of `machine init`, with `computer` in place of an SSH connection.
`reach` names the ports that the fabric opens, and the firewall that blocks them.
"""
