"""`machine`: installs Cloudless on other machines over SSH.

command        `init` and `add`
roles          makes a machine a coordinator or a node, and waits for the result
installation   chooses the release, copies it and runs its installer
survey         reads what a machine is, and which fabric it belongs to
ports          finds the closed port behind an unreachable coordinator
ssh            runs scripts through the user's `ssh`
"""
