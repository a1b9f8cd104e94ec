"""Defines `notify`, which manages the channels that the fabric sends its problems to."""

from cloudless.ctl.cli.tree import group
from cloudless.ctl.commands.notify import alerts, channels

notify = group("notify", "Send problems to ntfy, mail, chat or a webhook.")
notify.add(channels.add, channels.send_test, channels.list_, channels.set_, channels.remove)
notify.add(alerts.status, alerts.silence, alerts.unsilence)
