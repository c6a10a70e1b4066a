"""A semantic cache with RedisVL: a question that resembles an earlier one gets the earlier answer."""

import base64
import json
import os
import re
import urllib.parse
import urllib.request
import zlib
from collections import Counter

from redisvl.extensions.cache.llm import SemanticCache
from redisvl.utils.vectorize import CustomVectorizer

REDIS_URL = os.environ.get("REDIS_URL", "redis://127.0.0.1:8080")
HTTP_URL = os.environ.get("HTTP_URL", "http://127.0.0.1:9080")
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


def fetch(url: str) -> str:
    """Requests a page of a node, with the user and password of REDIS_URL."""
    login, request = urllib.parse.urlsplit(REDIS_URL), urllib.request.Request(url)
    if login.password:
        credentials = urllib.parse.unquote_to_bytes(f"{login.username}:{login.password}")
        request.add_header("Authorization", "Basic " + base64.b64encode(credentials).decode())
    with urllib.request.urlopen(request, timeout=10) as response:
        return response.read().decode()


def node_urls() -> list[str]:
    cluster = json.loads(fetch(HTTP_URL + "/api/cluster"))
    if not cluster["enabled"]:
        return [HTTP_URL]
    scheme = urllib.parse.urlsplit(HTTP_URL).scheme
    return [f"{scheme}://{node['addresses']['http']}" for node in cluster["nodes"] if node["alive"]]


def hit_ratios(index: str) -> dict[str, float]:
    """For each distance, the share of the searches whose nearest entry was within it."""
    bucket = rf'hypercache_search_nearest_distance_bucket\{{.*index="{index}".*le="(.+)"\}} (\d+)'
    counts: Counter[str] = Counter()
    # In a cluster, the node that runs a search counts it, which need not be the one that received it.
    for url in node_urls():
        for bound, count in re.findall(bucket, fetch(url + "/metrics")):
            counts[bound] += int(count)
    if not counts["+Inf"]:
        raise SystemExit(f"{HTTP_URL} reports no searches; set HTTP_URL to the HTTP address of the node in REDIS_URL")
    return {bound: count / counts["+Inf"] for bound, count in counts.items()}


if __name__ == "__main__":
    vectorizer = CustomVectorizer(embed)
    cache = SemanticCache("answers", distance_threshold=0.1, ttl=3600, vectorizer=vectorizer, redis_url=REDIS_URL)
    try:
        for question in QUESTIONS:
            print(question, "->", ask(cache, question))
        ratios = hit_ratios("answers")
    finally:
        cache.delete()
    # A larger threshold gives more hits, but at 0.15 the question about Peru gets the answer about France.
    for threshold in ("0.05", "0.1", "0.125", "0.15"):
        print(f"threshold {threshold}: hit ratio {ratios[threshold]:.0%}")
