"""Decides from the owner's terms whether this node keeps secrets for an offline boot."""

from cloudless.agent.core.owner import Terms
from cloudless.agent.offline import systemd_creds
from cloudless.agent.paths import JOINED_FILE
from cloudless.config import AgentConfig
from cloudless.core.nodes import offline_boot


def offline_refusal(config: AgentConfig, terms: Terms) -> str:
    """Returns the reason why this node keeps no secrets, or an empty string if it keeps them."""
    return offline_boot.refusal(
        dedicated=terms.dedicated,
        keep_secrets=terms.keep_secrets,
        is_new=(config.data_dir / JOINED_FILE).exists(),
        has_systemd=systemd_creds.is_expected(),
    )
