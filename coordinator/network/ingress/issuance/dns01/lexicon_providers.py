"""Changes DNS records through the APIs of providers, with dns-lexicon."""

import argparse
import difflib
from typing import Any, Final

# Lexicon's public client finds the zone itself: it downloads the public suffix list, or asks the system's resolver.
from lexicon._private.discovery import find_missing_extras, find_providers, load_provider_module
from lexicon.config import ConfigResolver

from cloudless.coordinator.network.ingress.issuance.dns01.change import Change

_EXCLUDED: Final = ("auto", "ddns", "localzone")  # they run programs, ignore refusals, or write the coordinator's files
_DEFAULTS: Final = {"route53": {"private_zone": "false"}}  # a private zone may have the name of the public one


def apply(change: Change, zone: str) -> None:
    """Adds or removes the TXT value at the provider. Blocks. It may raise any exception, whose text may contain
    credentials."""
    name = change.options.get("provider", "")
    create = provider_class(name)
    defaults = options_of(create)
    change.check_options(defaults)
    # The default is the highest of the providers' minimums.
    common = {"provider_name": name, "domain": zone, "ttl": int(change.options.get("ttl", 3600))}
    config = ConfigResolver()  # type: ignore[no-untyped-call]
    provider = create(config.with_dict({**common, name: defaults | _DEFAULTS.get(name, {}) | change.options}))
    provider.authenticate()
    try:
        if not change.add:
            _remove(provider, change)
        elif not provider.create_record("TXT", change.name, change.value) and not _exists(provider, change):
            raise ValueError(f"the provider refused it in the zone {zone}")
    finally:
        provider.cleanup()


def provider_class(name: str) -> Any:
    """Returns Lexicon's class for a provider. Raises ValueError if it is not supported."""
    usable = [
        provider for provider in find_providers() if provider not in _EXCLUDED and not find_missing_extras(provider)
    ]
    if name not in usable:
        similar = difflib.get_close_matches(name, [*usable, "rfc2136"]) or ["cloudflare", "route53", "rfc2136"]
        raise ValueError(f"the secret's key provider must name a supported provider, such as {', '.join(similar)}")
    return load_provider_module(name).Provider


def options_of(provider: Any) -> dict[str, Any]:
    """Returns the provider's options, with their defaults."""
    parser = argparse.ArgumentParser(add_help=False)
    provider.configure_parser(parser)
    return {action.dest: action.default for action in parser._actions}


def _remove(provider: Any, change: Change) -> None:
    """Deletes the TXT record, and raises ValueError if the provider refuses and it still exists."""
    if not provider.delete_record(None, "TXT", change.name, change.value) and _exists(provider, change):
        raise ValueError("the provider refused it")


def _exists(provider: Any, change: Change) -> bool:
    """Returns whether the provider lists the TXT value. Providers differ in what they return for a change that has no
    effect."""
    return bool(provider.list_records("TXT", change.name, change.value))
