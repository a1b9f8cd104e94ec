"""The `ai` step against a real llama-server. Its model is tiny, so the tests rely on the grammar and not on its wit."""

import json
import re
import ssl

import pytest

from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.task import Failed, Task
from cloudless.builtin_worker.worker import outcome
from cloudless.testing.llama.server import running_llama
from cloudless.testing.soak import variations

pytestmark = pytest.mark.xdist_group("llama")


@pytest.fixture(scope="module")
def ask(tmp_path_factory):
    async def ask(code=None, **fields):
        """Returns the output or the failure, and what the history gets. `code` is the schema of the only field."""
        given = {"provider": {"name": "local", "url": url, "model": "small"}, "temperature": 0, "maxTokens": 60}
        given["prompt"] = 'Which postcode is in "1 Main Street, 10115 Town"?'
        if code is not None:
            only = {"required": ["code"], "properties": {"code": code}, "additionalProperties": False}
            given["schema"] = {"type": "object", **only}
        task = Task(given | fields, "key")
        async with OutboundClient(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)) as outside:
            result = await outcome("ai", task, outside)
        return result if isinstance(result, Failed) else json.loads(result), task.info

    with running_llama(tmp_path_factory.mktemp("llama") / "log") as url:
        yield ask


async def test_a_prompt_without_a_schema_gives_text_and_token_counts(ask):
    output, info = await ask(prompt="What is the capital of France? Answer in one sentence.")
    assert "Paris" in output["text"]
    assert min(info["promptTokens"], info["completionTokens"]) > 0


@pytest.mark.parametrize(
    "pattern", variations([r"^\d{5}$", r"^\w{2}\s\d\-[\d\-\.]{2}\/\d$", r"^[\w]{3}\@\w{3}\.de$"], gate=2)
)
async def test_the_grammar_follows_a_pattern_with_shorthands(ask, pattern):
    output, info = await ask({"type": "string", "pattern": pattern})
    assert (bool(re.search(pattern, output["code"])), info["tries"]) == (True, 1)


@pytest.mark.parametrize("pattern", [r"\w", r"^\b.+$"], ids=["status 400", "status 500"])
async def test_the_step_works_with_a_pattern_that_the_server_refuses(ask, pattern):
    output, _ = await ask({"type": "string", "minLength": 1, "maxLength": 5, "pattern": pattern})
    assert re.search(pattern, output["code"])


@pytest.mark.parametrize("code", [True, {"type": "string", "maxLength": 5000}], ids=["status 400", "status 500"])
async def test_a_refusal_of_the_schema_is_named_and_permanent(ask, code):
    failure, _ = await ask(code, maxTokens=12)
    assert (failure.code, failure.permanent) == ("ProviderRefused", True)
    assert failure.message.startswith("provider local refused the step's schema: ")


async def test_answers_that_the_grammar_allows_and_the_schema_rejects_are_kept(ask):
    failure, info = await ask({"type": "integer", "minimum": 1, "maximum": 9, "multipleOf": 10})
    assert failure.code == "AnswerOffSchema"
    assert [1 <= each["answer"]["code"] <= 9 for each in info["rejected"]] == [True] * 3


async def test_an_answer_that_is_cut_off_is_no_refusal_of_the_schema(ask):
    failure, _ = await ask({"type": "string", "pattern": r"^\d{5}$"}, maxTokens=4)
    assert failure.code == "AnswerTruncated"
