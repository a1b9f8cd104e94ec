"""`start` and `stop`: a fabric on the computer that runs cloudlessctl.

They use the survey, the checks and the installer of `machine init`, with `computer` in place of an SSH connection.
`reach` names the ports that the fabric opens, and the firewall that blocks them.
"""
