"""Implements the coordinator's side of apps that follow a repository; `cloudless.git_follower` is the nodes' side.

state         pure: the commands, and the events of each change
rights        pure: whose rights a commit is applied with
workloads     pure: the follower and the build jobs, and which replicas are believed to be those
plan          pure: what `controller` writes to keep those workloads and report why they cannot run
api           the RPCs of users and of the webhook, which `routes` serves over HTTP
follower_api  the RPCs of the follower and the build jobs; `applying` is the one that applies a commit
unrelated     which commits leave the app as it is
returning     the rollback of a commit that has failed
"""
