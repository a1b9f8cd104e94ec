"""The second factor, on each path from a password or a link to a session, against real coordinators."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.backups.control_plane import file_format as backup
from cloudless.coordinator.access.secrets.sealed_keys import stale_keys
from cloudless.coordinator.people.second_factors.state import (
    WRONG_CODE_INTERVAL_MS,
    WRONG_CODES_BURST,
    check_limit,
    find,
)
from cloudless.identity import totp
from cloudless.testing.coordinator import failure_of, running_coordinator, running_coordinators
from cloudless.testing.people import ADMIN, OPERATOR, OTHER, PASSWORD, WIKI, Ahead, World, authenticator_code
from cloudless.testing.waiting import eventually

RFC_KEY = base64.b32encode(b"12345678901234567890").decode()
KEY = "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXQ"
ANN = {"name": "ann", "password": PASSWORD}


@pytest.fixture
async def w(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    monkeypatch.setattr(totp, "new_key", lambda: KEY)
    async with running_coordinator(tmp_path, clock=(clock := Ahead()), listen__http="127.0.0.1:0") as running:
        yield World(running, clock)


async def enrol(w: World, session: str) -> list[str]:
    answer = await w.call("EnableSecondFactor", session, password=PASSWORD, new_key=KEY, new_key_code=w.code(KEY))
    return list(answer.recovery_codes)


@pytest.mark.parametrize(
    ("time_s", "code"),
    [(59, "287082"), (1111111109, "081804"), (1111111111, "050471"), (1234567890, "005924"), (20000000000, "353130")],
)
def test_the_vectors_of_rfc_6238_are_accepted_for_one_step_either_way(time_s: int, code: str) -> None:
    assert authenticator_code(RFC_KEY, time_s * 1000) == code
    steps = [totp.step_of(totp.decoded(RFC_KEY), code, now_ms=(time_s + skew_s) * 1000) for skew_s in (0, 30, 60)]
    assert steps == [time_s // 30, time_s // 30, 0]


async def test_the_cli_enrols_logs_in_and_disables(w: World, tmp_path: Path) -> None:
    link, anns = (await w.ctl("user invite ann --role operator@shop")).out.strip(), tmp_path / "ann.yaml"
    await w.ctl(f"login {link}", stdin=PASSWORD, file=anns)
    earlier = (await w.call("LogInWithPassword", "", **ANN)).result.bearer_token
    assert "a password alone logs in as ann" in (await w.ctl("doctor")).out
    assert "does not match" in (await w.ctl("user 2fa enable", stdin=f"{PASSWORD}\n12345\n", file=anns)).err
    assert "password is wrong" in (await w.ctl("user 2fa enable", stdin=f"{OTHER}\n{w.code(KEY)}\n", file=anns)).err
    key_line, *codes = (
        await w.ctl("user 2fa enable", stdin=f"{PASSWORD}\n{w.code(KEY)}\n", file=anns)
    ).out.splitlines()
    assert (key_line, len(codes)) == (f"Key: {KEY}", 10)
    assert await w.refusal("WhoAmI", earlier) == "TokenUnknown"
    assert "a password alone" not in (await w.ctl("doctor")).out

    assert "no code from your authenticator app was given" in (await w.ctl("login", stdin=PASSWORD, file=anns)).err
    assert (await w.ctl("login", stdin=f"{PASSWORD}\n{w.code(KEY)}\n", file=anns)).code == 0
    new_codes = (await w.ctl("user 2fa recovery-codes", stdin=f"{PASSWORD}\n{codes[0]}\n", file=anns)).out.split()
    assert await w.refusal("LogInWithPassword", "", **ANN, code=codes[1]) == totp.CODE_REFUSED
    assert "no code" in (await w.ctl("user password", stdin=f"{PASSWORD}\n{OTHER}\n", file=anns)).err
    assert (await w.ctl("user password", stdin=f"{PASSWORD}\n{OTHER}\n{new_codes[0].upper()}\n", file=anns)).code == 0

    shown = [(await w.ctl(line)).out for line in ("user list -o json", "audit list -o json", "events -A -o json")]
    assert all("user/ann" in text for text in shown)
    stored = b"".join(file.read_bytes() for file in tmp_path.rglob("*") if file.is_file()) + "".join(shown).encode()
    for secret in (KEY.encode(), totp.decoded(KEY), *map(str.encode, codes + new_codes)):
        assert secret not in stored

    assert (await w.ctl("user 2fa disable", stdin=f"{OTHER}\n{w.code(KEY)}\n", file=anns)).code == 0
    assert (await w.ctl("login", stdin=OTHER, file=anns)).code == 0


async def test_no_password_link_or_session_gets_around_it(w: World) -> None:
    session = await w.member("ann", ADMIN)
    token = (await w.call("CreateApiToken", session, bindings=[ADMIN])).bearer_token
    await enrol(w, session)
    older_client = await failure_of(w.call("LogInWithPassword", "", **ANN))
    assert "if your client does not ask for it, upgrade it" in older_client.remedy
    other_key = {"new_key": RFC_KEY, "new_key_code": w.code(RFC_KEY)}
    link = {"invitation": (await w.call("InvitePerson", session, name="ann", reset=True)).invitation}
    refusals = [
        await w.refusal("LogInWithPassword", "", **ANN, **other_key),
        await w.refusal("AcceptInvitation", "", **link, password=OTHER, **other_key),
        await w.refusal("SetPassword", session, current_password=PASSWORD, password=OTHER),
        await w.refusal("EnableSecondFactor", session, password=PASSWORD, **other_key),
        await w.refusal("ReplaceRecoveryCodes", session, password=PASSWORD),
        await w.refusal("DisableSecondFactor", session, password=PASSWORD),
    ]
    assert set(refusals) == {totp.CODE_NEEDED}
    assert await w.refusal("LogInWithPassword", "", name="ann", password=OTHER, code=w.code(KEY)) == "PasswordRefused"
    assert await w.refusal("ResetSecondFactor", session, name="ann") == "OwnFactor"
    assert await w.refusal("ResetSecondFactor", token, name="ann") == "CertificateRequired"

    session = (await w.call("AcceptInvitation", "", **link, password=OTHER, code=w.code(KEY))).result.bearer_token
    assert await w.refusal("LogInWithPassword", "", name="ann", password=OTHER) == totp.CODE_NEEDED
    assert (await w.ctl("user 2fa reset ann")).code == 0
    assert await w.refusal("WhoAmI", session) == "TokenUnknown"
    await w.call("LogInWithPassword", "", name="ann", password=OTHER)


async def test_requiring_it_ends_only_sessions_without_one_and_locks_nobody_out(w: World, tmp_path: Path) -> None:
    node, ann, bob = await w.ingress_node(), await w.member("ann", ADMIN), await w.member("bob")
    await enrol(w, bob)
    await w.site("wiki", "ann")
    site = (await w.call("FinishSiteLogin", node, **await w.site_redirect(node, ann))).session
    token = (await w.call("CreateApiToken", ann, bindings=[OPERATOR])).bearer_token
    assert await w.refusal("RequireSecondFactor", ann, required=True) == "NoSecondFactor"
    assert "would end 2 sessions" in (await w.ctl("user 2fa require --dry-run")).err
    await w.call("WhoAmI", ann)

    assert "set it up at their next login: ann\n" in (await w.ctl("user 2fa require")).err
    assert await w.refusal("WhoAmI", ann) == "TokenUnknown"
    assert not (await w.call("CheckSiteSession", node, origin=WIKI, ingress="default/wiki", session=site)).user
    assert [(await w.call("WhoAmI", stays)).actor for stays in (token, bob)] == ["user/ann", "user/bob"]
    assert await w.refusal("DisableSecondFactor", bob, password=PASSWORD, code=w.code(KEY)) == "SecondFactorRequired"
    assert await w.refusal("LogInWithPassword", "", **ANN) == totp.SETUP_NEEDED
    assert await w.refusal("LogInWithPassword", "", **ANN, new_key=KEY) == totp.NEW_KEY_REFUSED
    result = (await w.call("LogInWithPassword", "", **ANN, new_key=KEY, new_key_code=w.code(KEY))).result
    await w.call("LogInWithPassword", "", **ANN, code=result.recovery_codes[0])

    link, eves = (await w.ctl("user invite eve")).out.strip(), tmp_path / "eve.yaml"
    assert (await w.ctl(f"login {link}", stdin=PASSWORD, file=eves)).code != 0  # and the link is not used up
    assert "Logged in" in (await w.ctl(f"login {link}", stdin=f"{PASSWORD}\n{w.code(KEY)}\n", file=eves)).out
    assert await w.refusal("LogInWithPassword", "", name="eve", password=PASSWORD) == totp.CODE_NEEDED


async def test_a_code_works_once_and_guesses_are_limited_across_coordinators(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, clock=(clock := Ahead())) as cluster:
        worlds = [World(member, clock) for member in cluster.members.values()]
        first = worlds[0]
        codes = await enrol(first, await first.member("ann"))
        for code in (first.code(KEY), codes[0]):
            calls = [world.call("LogInWithPassword", "", **ANN, code=code) for world in worlds]
            outcomes = await asyncio.gather(*calls, return_exceptions=True)
            assert sum(not isinstance(outcome, Exception) for outcome in outcomes) == 1
        for attempt in range(WRONG_CODES_BURST - 4):  # the four repetitions above were wrong codes too
            assert await worlds[attempt % 3].refusal("LogInWithPassword", "", **ANN, code="x") == totp.CODE_REFUSED
        for world in worlds:
            assert await world.refusal("LogInWithPassword", "", **ANN, code=world.code(KEY)) == "TooManyLogins"
        await first.call("LogInWithPassword", "", **ANN, code=codes[1])
        check_limit(find(first.c.state, "user/ann"), now_ms=SystemClock().now_ms() + WRONG_CODE_INTERVAL_MS)


async def test_it_survives_a_rotation_of_the_master_key_and_a_restore(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path / "lost", clock=(clock := Ahead())) as lost:
        w = World(lost, clock)
        codes = await enrol(w, await w.member("ann"))
        await w.call("RequireSecondFactor", required=True)
        assert (await w.call("RotateMasterKey")).master_key == 1
        await eventually(lambda: not list(stale_keys(w.c.state)), what="the key to be sealed again")
        await w.call("LogInWithPassword", "", **ANN, code=codes[0])
        assert (await w.ctl(f"cluster backup {tmp_path / 'f.backup'}")).code == 0
    backup.place(tmp_path / "f.backup", tmp_path / "new")
    async with running_coordinator(tmp_path / "r", clock=w.clock, data_dir=tmp_path / "new", id="c9") as restored:
        w = World(restored, w.clock)
        assert (await w.call("ListPeople")).second_factor_required
        assert await w.refusal("LogInWithPassword", "", **ANN, code=codes[0]) == totp.CODE_REFUSED
        await w.call("LogInWithPassword", "", **ANN, code=w.code(KEY))
