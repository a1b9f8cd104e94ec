"""Resolves a user's name, builds the command that removes the user, and says what that ends and leaves. Pure."""

import difflib
from collections.abc import Iterator

from cloudless.coordinator.access.api_tokens.state import INVITATION, is_usable
from cloudless.coordinator.access.core import rbac
from cloudless.coordinator.access.core.accounts import OWN, PROVIDED, folded
from cloudless.coordinator.access.login.identity import NAME_LENGTH_MAX
from cloudless.coordinator.core.commands import Command, RevokeUser
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.people.accounts.directory import Directory
from cloudless.coordinator.people.accounts.state import CloseAccount, devices_of, join_tokens_of, tokens_of
from cloudless.coordinator.storage.buckets import keys
from cloudless.core.model import Role
from cloudless.core.secret import SecretTokens
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.app.model import App
from cloudless.resources.bucket.model import BucketKey


def actor_named(directory: Directory, name: str) -> str:
    """Resolves a name to an actor. A bare name is one of the fabric's own users, or else a known one of the provider.
    With `oidc/` it need not be known, because the fabric forgets such a user between logins. Raises InvalidArgument,
    NotFound."""
    if not 0 < len(name.removeprefix(PROVIDED)) <= NAME_LENGTH_MAX or not name.isprintable() or "*" in name:
        raise InvalidArgument("this is not a person's name", reason="InvalidSpec", remedy="write NAME or oidc/NAME")
    if name.startswith(PROVIDED):
        return name
    known = directory.actors()
    for actor in (OWN + name.removeprefix(OWN), folded(PROVIDED + name)):
        if actor in known:
            return actor
    similar = difflib.get_close_matches(name, [actor.removeprefix(OWN) for actor in known], n=1)
    hint = f"did you mean {similar[0]}?" if similar else "see `cloudlessctl user list`"
    remedy = f"for a person of the identity provider, write {PROVIDED}{name}" if "@" in name and not similar else hint
    raise NotFound(f"user {name.removeprefix(OWN)} does not exist", reason="UserUnknown", remedy=remedy)


def command(actor: str) -> Command:
    """Returns the command that closes the account, and revokes it if it is the fabric's own user."""
    if not actor.startswith(OWN):
        return CloseAccount(actor)
    return Batch.of([RevokeUser(actor.removeprefix(OWN)), CloseAccount(actor)])


def ended(state: State, directory: Directory, actor: str, *, now_ms: int) -> Iterator[str]:
    """Yields a phrase for each kind of access that removing the user ends, such as "2 sessions"."""
    person, own = directory.person(actor), folded(actor)
    s3_keys = (key for key in state.table(BucketKey).values() if folded(key.owner) == own)
    counts = {
        "session": len(person.sessions),
        "API token": len(person.tokens),
        "certificate": len(person.certificates),
        "device": len(person.devices),
        "invitation": sum(
            token.purpose == INVITATION and is_usable(state, token, now_ms) for token in tokens_of(state, actor)
        ),
        "S3 key": sum(keys.works(state, key, now_ms) for key in s3_keys),
        "join token": len(join_tokens_of(state, actor, now_ms)),
    }
    yield from ["the password"] if person.has_password else ()
    yield from ["the second factor"] if person.has_second_factor else ()
    yield from (f"{count} {noun}{'s' if count > 1 else ''}" for noun, count in counts.items() if count)
    for device in devices_of(state, actor):
        if folded(device.owner) != own:
            yield f"device {device.name}, which they added for {device.owner}"
    for (namespace, name), app in sorted(state.table(App).items()):
        if app.git is not None and app.spec.git is not None and folded(app.git.owner) == own and not person.revoked:
            yield f"the updates of app {namespace}/{name} from git (`cloudlessctl app follow` resumes them)"


def remaining(state: State, directory: Directory, actor: str, *, now_ms: int) -> Iterator[str]:
    """Yields a sentence for each kind of access or resource that stays after the user is removed."""
    known = directory.actors()
    if folded(actor) not in known:
        yield f"{actor} had no session, device or site here. Check the spelling: only this name is shut out."
    if actor.startswith(OWN) and (namesake := PROVIDED + actor.removeprefix(OWN)) in known:
        yield f"{namesake} is another person, and stays."
    if invited := sorted(name for name, user in state.users.items() if user.invited_by == actor and not user.revoked):
        yield f"The people whom they invited stay: {', '.join(invited)}."
    for (namespace, name), record in sorted(state.table(SecretTokens).items()):
        own = (token for token in record.tokens if folded(token.created_by) == folded(actor))
        for token in (candidate for candidate in own if not candidate.revoked and now_ms < candidate.expires_at_ms):
            revoke = f"cloudlessctl secret revoke {name} {token.id} -n {namespace}"
            yield f"A token that they made for a secret stays, until you run `{revoke}`."
    person = directory.person(actor)
    if person.sites and person.sessions:
        yield (
            "At sites, a download that has begun continues, and so does a WebSocket that is older than the last start "
            "of its node's agent. Accounts that an application keeps itself stay."
        )
    bindings = person.bindings
    user = state.users.get(actor.removeprefix(OWN))
    if rbac.grants_somewhere(user.bindings, Role.OPERATOR) if user else bindings:
        yield (
            "What they deployed keeps running, with its service accounts, and so do nodes that they added. "
            "Change the secrets that they could read."
        )
