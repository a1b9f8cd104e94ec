"""Manages notification channels. Only admins write them, so the coordinators may call their addresses.

state, api        the records; each URL is encrypted under the master key
target            a channel's URL and signing secret: validation, sealing and opening
sender            one attempt to deliver a message
http              signed webhooks and the heartbeat's request
apprise_process   the program that sends through Apprise
heartbeat         the leader's loop that tells an outside monitor that the fabric is alive
workflows         the leader's loop that sends the notifications of workflows
"""
