"""JSON documents through redis-py's `json()` API."""

import pytest
import redis

from conftest import settle

ORDER = {"id": 7, "customer": "Zoë", "paid": False, "items": [{"sku": "a", "count": 1}, {"sku": "b", "count": 4}]}


@pytest.fixture
async def documents(text):
    documents = text.json()
    assert await settle(documents.set("order", "$", ORDER))
    return documents


async def test_reads(documents):
    assert list((await settle(documents.get("order"))).items()) == list(ORDER.items())
    assert await settle(documents.get("order", "$.items[?(@.count > 2)].sku")) == ["b"]
    assert await settle(documents.get("order", ".id", ".paid")) == {".id": 7, ".paid": False}
    assert await settle(documents.mget(["order", "missing"], "$.id")) == [[7], None]
    assert await settle(documents.objkeys("order")) == list(ORDER)
    assert await settle(documents.objlen("order", "$.items[*]")) == [2, 2]
    assert await settle(documents.strlen("order", "$.*")) == [None, 4, None, None]


async def test_updates(documents):
    assert not await settle(documents.set("order", "$.id", 8, nx=True))
    assert await settle(documents.numincrby("order", "$..count", 2)) == [3, 6]
    assert await settle(documents.toggle("order", "$.paid")) == [1]
    assert await settle(documents.strappend("order", "!", "$.customer")) == [5]
    assert await settle(documents.delete("order", "$..sku")) == 2
    assert await settle(documents.clear("order", "$.items")) == 1
    assert await settle(documents.merge("order", "$", {"id": None, "note": "gift"}))
    assert await settle(documents.get("order")) == {"customer": "Zoë!", "paid": True, "items": [], "note": "gift"}


async def test_arrays(documents):
    assert await settle(documents.mset([("order", "$.tags", ["b"]), ("other", "$", 1)]))
    assert await settle(documents.arrappend("order", "$.tags", "c", "d")) == [3]
    assert await settle(documents.arrinsert("order", "$.tags", 0, "a")) == [4]
    assert await settle(documents.arrindex("order", "$.tags", "c")) == [2]
    assert await settle(documents.arrpop("order", ".tags")) == "d"
    assert await settle(documents.arrtrim("order", "$.tags", 1, 1)) == [1]
    assert await settle(documents.get("order", ".tags")) == ["b"]


async def test_a_failed_write_changes_nothing(documents):
    with pytest.raises(redis.ResponseError, match="numeric overflow"):
        await settle(documents.numincrby("order", "$..count", 2**63 - 2))
    assert await settle(documents.get("order")) == ORDER


async def test_dump_and_restore(documents, client):
    await settle(client.restore("copy", 0, await settle(client.dump("order"))))
    assert await settle(documents.get("copy")) == ORDER
