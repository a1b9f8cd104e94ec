"""A context for expressions, and seeded generators of CEL and FEEL."""

from __future__ import annotations

import random
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.workflow.engine.model.graph import Language, Value
from cloudless.workflow.engine.payloads import evaluation

DATA: Final[dict[str, Any]] = {
    "n": 7, "f": 2.5, "s": "Hello world", "t": True, "z": None, "nums": [3, 1, 2, 3], "words": ["b", "a"],
    "order": {"id": 4, "name": "tea"}, "items": [{"p": 1, "q": "x"}, {"p": 5, "q": "y"}],
}  # fmt: skip


@dataclass
class FixedContext:
    variables: Mapping[str, Any] = field(default_factory=lambda: DATA)
    steps: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    now_ms: int = 1_800_000_000_000
    cost: int = 0
    read: list[str] = field(default_factory=list)

    def variable(self, name: str) -> Any:
        self.read.append(name)
        return self.variables[name]

    def variable_names(self) -> list[str]:
        return sorted(self.variables)

    def step(self, name: str) -> dict[str, Any]:
        return self.steps[name]

    def step_names(self) -> list[str]:
        return sorted(self.steps)

    def fact(self, name: str) -> Any:
        raise KeyError(name)

    def charge(self, cost: int) -> None:
        self.cost += cost


def evaluated(language: Language, text: str, variables: Mapping[str, Any] = DATA) -> Any:
    evaluation.check(Value(language, text))
    return evaluation.evaluate(Value(language, text), FixedContext(variables))


def _grammar(**rules: str) -> dict[str, list[str]]:
    return {name: [each.strip() for each in text.split(";")] for name, text in rules.items()}


# By the type of the result. `#X` is an expression of type X. Some are null, or an error, on purpose. What feelin
# is known to get wrong is left out; test_feelin.py lists it.
FEEL: Final = _grammar(
    N="""0; 1; 2; 12; 0.5; n; f; order.id; -3; (#N + #N); (#N - #N); #N * #N; #N + #N * #N; (#N / 4); (#N) ** 2;
        abs(#N); floor(#N); ceiling(#N); modulo(#N, 5); count(#L); sum(append(#L, 1)); max(append(#L, 0));
        min(#N, #N); string length(#S); (if #B then #N else #N); {a: #N, b: a + 1}.b; #D.day; #D.weekday;
        day of year(#D); #P.hours; (function(x) x + #N)(2); nums[2]; nums[-1]; median(2, n, f); decimal(#N, 0)""",
    U="""z; absent; nums[9]; order.nothing; #N; (#U + #N); (#N / 0); (#U * #U); (if #V then #N else #U); (#N + #S)""",
    S=""""a"; "lo"; ""; s; order.name; (#S + #S); upper case(#S); lower case(#S); substring(#S, 2);
        substring(#S, 1, 3); substring before(#S, "o"); substring after(#S, "l"); string(floor(#N) + 1000); string(#D);
        string join(words, #S); replace(#S, "[lo]+", "-"); day of week(#D); split(#S, " ")[1]; items[2].q""",
    B="""true; false; t; (#N < #N); (#N >= #N); (#N = #N); (#S != #S); (#S < #S); (#B and #B); (#B or #B); not(#B);
        (#B or #B and #B); (#N between 1 and 9); (#N in [1..7)); (#N in (1, 2, > 6)); (#N in #L); ([#N] = [#N]);
        (some x in #L satisfies x > #N); (every x in #L satisfies x < #N); contains(#S, #S); starts with(#S, #S);
        ends with(#S, #S); list contains(#L, #N); (#D < #D); (#P > #P); (#U = null); matches(#S, "l+o")""",
    V="""#B; z; (#V and #V); (#V or #V); not(#V); (#U > #N); (#N = #S); all([#V, #V]); any([#V, #V])""",
    L="""nums; [1, 2]; [#N, #N]; items.p; (for x in #L return x * #N); (for i in 1..3 return i + #N); #L[item > 2];
        items[p > #N].p; append(#L, #N); concatenate(#L, #L); reverse(#L); distinct values(#L); flatten([#L, [#N]]);
        sort(#L, function(a, b) a < b); index of(#L, #N); union(#L, #L); (for x in [1, 2], y in #L return x + y)""",
    D="""date("2024-01-31"); date(2023, 12, 25); @"2024-02-29"; (#D + duration("P40D")); (#D - duration("P1M"));
        (#D + duration("P1Y1M"))""",
    P="""duration("PT90M"); duration("P1DT2H"); (#P + #P); (#D - #D)""",
)
CEL: Final = _grammar(
    N="""0; 1; 7; vars.n; vars.order.id; 9223372036854775807; vars.absent; (#N + #N); (#N - #N); #N * #N; (#N / #N);
        (#N % #N); -(#N); size(#L); #S.size(); #L[#N]; (#B ? #N : #N); int(#F); vars.order.?nothing.orValue(#N);
        {'a': #N, 'b': 2}.a; #S.indexOf('l'); math.greatest(#N, #N); int(uint(#N) + 1u)""",
    F="""0.5; vars.f; double(#N); (#F * #F); (#F - #F); (#F * #N)""",
    S="""'é'; ''; vars.s; vars.order['name']; (#S + #S); #S.upperAscii(); #S.substring(#N); string(#N); string(#F);
        #S.replace('l', #S); vars.words.join(#S); string(timestamp('2024-02-28T23:00:00Z') + duration('90m'))""",
    B="""true; false; vars.t; vars.z; (#B && #B); (#B || #B); !(#B); (#N < #N); (#N <= #F); (#N == #F); (#S > #S);
        (#L == #L); (#N != #S); (#N in #L); (#S in vars.order); has(vars.order.id); has(vars.order.no);
        #L.all(x, x > #N); #L.exists(x, 6 / x == #N); #L.exists_one(x, x == #N); #S.contains(#S); #S.startsWith(#S);
        #S.matches('l+o'); (type(#N) == int)""",
    L="""vars.nums; [0, 2]; [#N, #N]; (#L + #L); #L.map(x, x + #N); #L.filter(x, x > #N); #L.map(x, x > 1, #N / x);
        vars.items.map(x, x.p); #L.map(x, #L.filter(y, y < x).size())""",
)


def generate(grammar: Mapping[str, Sequence[str]], seed: int, depth: int = 4) -> str:
    rng = random.Random(seed)

    def expand(kind: str, left: int) -> str:
        rule = rng.choice([each for each in grammar[kind] if left or "#" not in each])
        return re.sub("#([A-Z])", lambda found: expand(found[1], rng.randrange(left)), rule)

    return expand(rng.choice(sorted(grammar)), depth)
