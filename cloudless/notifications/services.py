"""Lists the services that a channel can use. Apprise knows many more; `text` has a form only for these."""

import re
from dataclasses import dataclass
from typing import Final

WEBHOOK: Final = "webhook"
HEARTBEAT: Final = "heartbeat"


@dataclass(frozen=True, slots=True)
class Service:
    name: str
    plugin: str  # MODULE:CLASS below `apprise.plugins`
    pattern: str  # matches the start of its URLs: Apprise's, and those that the service itself hands out
    example: str
    # The permitted query parameters. Others read files of the coordinator, or make text into markup.
    options: str


SERVICES: Final = (
    Service(
        "ntfy",
        "ntfy:NotifyNtfy",
        r"ntfys?://|https?://ntfy\.sh/",
        "ntfys://HOST/TOPIC",
        "auth click email mode priority tags to token xtags",
    ),
    Service(
        "mail",
        "email:NotifyEmail",
        r"mailtos?://",
        "mailtos://USER:PASSWORD@DOMAIN?smtp=HOST&to=ADDRESS",
        "bcc cc from mode name pass password port reply smtp to user",
    ),
    Service(
        "slack",
        "slack:NotifySlack",
        r"slack://|https?://hooks\.slack(-gov)?\.com/",
        "https://hooks.slack.com/services/A/B/C",
        "mode to token",
    ),
    Service(
        "discord",
        "discord:NotifyDiscord",
        r"discord://|https?://((canary|ptb)\.)?discord(app)?\.com/",
        "https://discord.com/api/webhooks/ID/TOKEN",
        "avatar_url botname ping thread",
    ),
    Service(
        "telegram",
        "telegram:NotifyTelegram",
        r"(tgram|telegram)://|https?://api\.telegram\.org/",
        "tgram://BOT_TOKEN/CHAT_ID",
        "silent thread to topic",
    ),
    Service("gotify", "gotify:NotifyGotify", r"gotifys?://", "gotifys://HOST/TOKEN", "priority"),
    Service(
        "teams",
        "workflows:NotifyWorkflows",
        r"workflows?://|https?://[^/?#]+\.(logic\.azure|api\.(power|apps)platform)\.[^/?#]+/",
        "the URL of the Teams workflow",
        "api-version pa powerautomate route routeid sig sp sv ver",
    ),
    Service(
        "googlechat",
        "google_chat:NotifyGoogleChat",
        r"gchat://|https?://chat\.googleapis\.com/",
        "https://chat.googleapis.com/v1/spaces/SPACE/messages?key=KEY&token=TOKEN",
        "key thread threadkey token",
    ),
)


def service_of(url: str) -> Service | None:
    """Returns the first known service whose pattern matches the URL, or None."""
    return next((service for service in SERVICES if re.match(service.pattern, url, re.IGNORECASE)), None)
