"""langchain-redis's RedisSemanticCache, in front of a model."""

from langchain_core.embeddings import Embeddings
from langchain_core.language_models import FakeListLLM
from langchain_redis import RedisSemanticCache
from support import Deployment, embed, expire_all


class Words(Embeddings):
    def embed_query(self, text: str) -> list[float]:
        return embed(text)

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [embed(text) for text in texts]


def test_the_model_is_called_only_on_a_miss(server: Deployment) -> None:
    cache = RedisSemanticCache(Words(), ttl=600, **server.arguments())
    model = FakeListLLM(responses=[f"call {number}" for number in range(1, 10)], cache=cache)
    assert model.invoke("what is the capital city of France") == "call 1"
    assert model.invoke("how do magnets work") == "call 2"
    server.interrupt()

    assert model.invoke("What is the capital of France?") == "call 1"
    assert model.invoke("why is the sky blue") == "call 3"
    model.cache = RedisSemanticCache(Words(), ttl=600, **server.arguments())
    assert model.invoke("so how do magnets work") == "call 2"
    expire_all(server, "llmcache:*", 600)
    assert model.invoke("how do magnets work") == "call 4"
    assert model.invoke("how do magnets work") == "call 4"
    cache.clear()
    assert model.invoke("how do magnets work") == "call 5"
