"""The overlay map that nodes receive."""

from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.sessions import overlay_map
from cloudless.coordinator.sessions.overlay_map import NetworkMaps
from cloudless.core.model import Node, NodeNetwork

names = st.sampled_from("abcd")
placed = st.builds(
    lambda key, subnet: Node("", public_key_sha256=key, network=NodeNetwork((f"10.160.{subnet}.0/24",))),
    st.sampled_from(["k1", "k2"]),
    st.integers(0, 2),
)
changes = st.lists(st.tuples(names, st.one_of(st.none(), st.just(Node()), placed)), max_size=12)


def learnt(known, message):
    known = {} if message.full else dict(known)
    for peer in message.peers:
        known[peer.node_id] = peer
    for node_id in message.removed:
        known.pop(node_id, None)  # it may have joined and left since the last update
    return known


@given(changes, st.sets(st.integers(0, 12)))
def test_incremental_map_updates_match_a_full_map(steps, heard_at):
    maps, nodes, known, version = NetworkMaps("10.160.0.0/11"), {}, {}, None
    for number, (name, node) in enumerate(steps):
        nodes.pop(name, None)
        if node is not None:
            nodes[name] = Node(name, public_key_sha256=node.public_key_sha256, network=node.network)
        maps.follow(nodes, [name])
        if number in heard_at:
            known, version = learnt(known, maps.since(version)), maps.version
    known = learnt(known, maps.since(version))
    assert known == learnt({}, maps.since(None))
    assert set(known) == {name for name, node in nodes.items() if node.network}
    other = NetworkMaps("10.160.0.0/11")
    other.follow(nodes)
    assert other.digest == maps.digest, "the same map has the same version on every coordinator"


def test_node_too_far_behind_gets_the_full_map(monkeypatch):
    monkeypatch.setattr(overlay_map, "_CHANGES_KEPT", 2)
    maps = NetworkMaps("10.160.0.0/11")
    maps._changes = type(maps._changes)(maxlen=2)
    for name in "abcd":
        maps.follow({name: Node(name, network=NodeNetwork())}, [name])
    assert [peer.node_id for peer in maps.since(2).peers] == ["c", "d"]
    assert not maps.since(2).full
    assert maps.since(1).full
    assert len(maps.since(1).peers) == 4
