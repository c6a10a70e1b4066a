"""A semantic cache with RedisVL: a question that resembles an earlier one gets the earlier answer."""

import os
import re
import urllib.request
import zlib

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.utils.vectorize import CustomVectorizer

QUESTIONS = [
    "What is the capital city of France?",
    "What is the capital of France?",
    "How do magnets work?",
    "how do magnets work",
    "So how do magnets work?",
    "What is the capital city of Peru?",
]


def embed(text: str) -> list[float]:
    """Counts words. A real application uses an embedding model, such as RedisVL's HFTextVectorizer."""
    vector = [0.0] * 256
    for word in re.findall(r"\w+", text.lower()):
        vector[zlib.crc32(word.encode()) % len(vector)] += 1.0
    return vector


def ask(cache: SemanticCache, question: str) -> str:
    if hits := cache.check(question):
        return f"hit at distance {hits[0]['vector_distance']:.2f}: {hits[0]['response']}"
    cache.store(question, f"the model's answer to '{question}'")
    return "miss"


def hit_ratios(index: str) -> dict[str, float]:
    """For each distance, the share of the searches whose nearest entry was within it."""
    with urllib.request.urlopen(os.environ.get("HTTP_URL", "http://127.0.0.1:9080") + "/metrics") as response:
        page = response.read().decode()
    bucket = rf'hypercache_search_nearest_distance_bucket\{{.*index="{index}".*le="(.+)"\}} (\d+)'
    counts = {bound: int(count) for bound, count in re.findall(bucket, page)}
    return {bound: count / counts["+Inf"] for bound, count in counts.items()}


if __name__ == "__main__":
    url = os.environ.get("REDIS_URL", "redis://127.0.0.1:8080")
    vectorizer = CustomVectorizer(embed)
    cache = SemanticCache("answers", distance_threshold=0.1, ttl=3600, vectorizer=vectorizer, redis_url=url)
    for question in QUESTIONS:
        print(question, "->", ask(cache, question))
    # A larger threshold gives more hits, but at 0.15 the question about Peru gets the answer about France.
    ratios = hit_ratios("answers")
    for threshold in ("0.05", "0.1", "0.125", "0.15"):
        print(f"threshold {threshold}: hit ratio {ratios[threshold]:.0%}")
    cache.delete()
