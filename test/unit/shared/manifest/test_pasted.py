import pytest

from cloudless.yamlfile.loader import load

CLEAN = "services:\n  web:\n    image: nginx\n    environment:\n      MODE: quiet\n    ports:\n      - 8080:80\n"
NBSP = "\u00a0"


def problem(text):
    (only,) = load(text, "f.yaml")[1]
    return only


@pytest.mark.parametrize(
    ("text", "line"),
    [(f"```yaml\n{CLEAN}```\n", 1), (f"{CLEAN}```\n", 8), (f"Here it is:\n\n```\n{CLEAN}```\nEnjoy!\n", 3)],
)
def test_a_markdown_fence_is_named(text, line):
    assert (problem(text).line, problem(text).message) == (line, "this line is a Markdown code fence")


@pytest.mark.parametrize("position", [at for at, character in enumerate(CLEAN) if character == " "])
def test_a_no_break_space_in_place_of_any_space_is_named_with_its_line(position):
    found = problem(CLEAN[:position] + NBSP + CLEAN[position + 1 :])
    assert "no-break space (U+00A0)" in found.message
    assert found.line == CLEAN.count("\n", 0, position) + 1


@pytest.mark.parametrize(
    ("text", "name"),
    [
        (CLEAN.replace(" ", NBSP), "no-break space"),
        (CLEAN.replace("nginx", f"nginx{NBSP}"), "no-break space"),
        (CLEAN.replace("image", "\u200bimage"), "zero width space (U+200B)"),
    ],
)
def test_other_pasted_spaces_are_named(text, name):
    assert name in problem(text).message


@pytest.mark.parametrize(
    "text",
    [
        f"price: 5{NBSP}EUR\n",
        f"note: Attention:{NBSP}hot\n",
        f"quoted: '{NBSP}a{NBSP}'\n",
        f"readme: |\n  ```sh\n  {NBSP}make\n  ```\n",
    ],
)
def test_spaces_and_fences_within_text_are_kept(text):
    (document,), problems = load(text, "f.yaml")
    assert problems == []
    assert NBSP in next(iter(document.items.values())).text
