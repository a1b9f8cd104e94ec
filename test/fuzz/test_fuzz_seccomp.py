"""Fuzzes seccomp profiles: any text gives a profile that compiles, or InvalidArgument."""

import json
from importlib.resources import files

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.runtime.containerd.oci import seccomp
from cloudless.errors import InvalidArgument

FUZZ = settings(max_examples=150, deadline=None)
ARCHITECTURES = ("amd64", "arm64", "arm", "386", "riscv64", "mips")

words = st.sampled_from(
    ("SCMP_ACT_ALLOW", "SCMP_ACT_ERRNO", "SCMP_ACT_NOTIFY", "SCMP_CMP_EQ", "SCMP_ARCH_X86_64", "amd64", "read", "4.8")
)
scalars = st.none() | st.booleans() | st.integers(-(2**70), 2**70) | st.floats() | st.text(max_size=20) | words
keys = st.sampled_from(
    [
        "defaultAction",
        "defaultErrnoRet",
        "archMap",
        "architectures",
        "architecture",
        "subArchitectures",
        "syscalls",
        "names",
        "name",
        "action",
        "errnoRet",
        "args",
        "index",
        "value",
        "op",
        "includes",
        "caps",
        "arches",
        "minKernel",
    ]
)
documents = st.recursive(
    scalars, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(keys, inner, max_size=6), max_leaves=30
)


def outcome(text):
    refusal = profile = None
    try:
        profile = seccomp.parse(text, name="mine.json")
    except InvalidArgument as error:
        refusal = error
    if profile is None:
        assert refusal.reason == "BadProfile"
        assert len(refusal.message) < 1000
        refusal.message.encode()  # it can be encoded for the response
        return
    for architecture in ARCHITECTURES:
        found = seccomp.compiled(profile, architecture=architecture, capabilities=("CAP_SYS_ADMIN",), kernel=(6, 1))
        assert found["defaultAction"].startswith("SCMP_ACT_")
        json.dumps(found)


@FUZZ
@given(st.binary(max_size=2000) | st.text(max_size=2000))
def test_any_text(text):
    outcome(text)


@FUZZ
@given(documents)
def test_any_document(document):
    outcome(json.dumps(document))


@FUZZ
@given(
    st.fixed_dictionaries(
        {
            "defaultAction": words,
            "syscalls": st.lists(st.dictionaries(keys, scalars | st.lists(words, max_size=3), max_size=5), max_size=4),
        },
        optional={"archMap": documents, "architectures": documents},
    )
)
def test_any_document_shaped_like_a_profile(document):
    outcome(json.dumps(document))


SHIPPED = files("cloudless").joinpath("profiles/seccomp/strict.json").read_text()


@FUZZ
@given(at=st.integers(0, len(SHIPPED)), removed=st.integers(0, 5), added=st.text(max_size=10))
def test_a_shipped_profile_with_a_piece_changed(at, removed, added):
    outcome(SHIPPED[:at] + added + SHIPPED[at + removed :])
