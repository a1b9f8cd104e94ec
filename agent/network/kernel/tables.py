"""Models nftables tables as data, and generates the script that changes one into another in one transaction. Pure."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

type Sets = Mapping[str, tuple[str, frozenset[str]]]  # by name: the type, and the elements


@dataclass(frozen=True, slots=True)
class Table:
    """Describes an nftables table. `name` includes the family. `hook` specifies when the chain `entry` runs. A set with
    `:` in its type is a map."""

    name: str
    entry: str
    hook: str
    chains: Mapping[str, tuple[str, ...]]
    sets: Sets


def script(before: Table | None, after: Table) -> str:
    """Returns the `nft.run` script that turns `before` (None if unknown) into `after`; empty if nothing differs."""
    begin: list[str] = []
    if before is None:
        before = Table(after.name, after.entry, after.hook, {after.entry: ()}, {})
        begin = [f"add table {after.name}", f"delete table {after.name}", f"add table {after.name}"]
        begin.append(f"add chain {after.name} {after.entry} {{ {after.hook}; }}")
    return "".join(f"{line}\n" for line in (*begin, *_changes(before, after)))


def _changes(before: Table, after: Table) -> Iterator[str]:
    """Yields the nft commands, which create objects before the references to them, and delete them after those."""
    table = after.name
    for name in sorted(after.sets.keys() - before.sets.keys()):
        kind = after.sets[name][0]
        yield f"add {'map' if ':' in kind else 'set'} {table} {name} {{ type {kind}; }}"
    for name in sorted(after.chains.keys() - before.chains.keys()):
        yield f"add chain {table} {name}"
    for name, rules in sorted(after.chains.items()):
        known = before.chains.get(name, ())
        if known != rules:
            if known:
                yield f"flush chain {table} {name}"
            for rule in rules:
                yield f"add rule {table} {name} {rule}"
    for name, (_, elements) in sorted(after.sets.items()):
        known_elements = before.sets[name][1] if name in before.sets else frozenset()
        yield from _elements("delete", f"{table} {name}", known_elements - elements)
        yield from _elements("add", f"{table} {name}", elements - known_elements)
    chains, sets = sorted(before.chains.keys() - after.chains.keys()), sorted(before.sets.keys() - after.sets.keys())
    maps = [name for name in sets if ":" in before.sets[name][0]]
    # Deleted objects may refer to each other, so flush them first.
    if maps or any("jump " in rule for name in chains for rule in before.chains[name]):
        yield from (f"flush chain {table} {name}" for name in chains)
        yield from (f"flush map {table} {name}" for name in maps)
    yield from (f"delete chain {table} {name}" for name in chains)
    yield from (f"delete {'map' if name in maps else 'set'} {table} {name}" for name in sets)


def _elements(verb: str, where: str, elements: Iterable[str]) -> Iterator[str]:
    """Yields one nft command that applies the verb to all the elements, or nothing if there are none."""
    if listed := ", ".join(sorted(elements)):
        yield f"{verb} element {where} {{ {listed} }}"
