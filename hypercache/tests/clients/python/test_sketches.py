"""Count-min, top-k and t-digest sketches through redis-py's RedisBloom API."""

import math
import random

import pytest
import redis
from redis.commands.bf.info import TDigestInfo

from conftest import settle


async def test_count_min_sketch(text):
    cms = text.cms()
    assert await settle(cms.initbyprob("today", 0.01, 0.05))
    assert await settle(cms.initbydim("week", 200, 5))
    assert await settle(cms.incrby("today", ["tea", "coffee"], [4, 7])) == [4, 7]
    assert await settle(cms.merge("week", 1, ["today"]))
    assert await settle(cms.merge("week", 2, ["week", "today"], [1, 2]))
    assert await settle(cms.query("week", "tea", "coffee", "milk")) == [12, 21, 0]
    info = await settle(cms.info("week"))
    assert (info["width"], info["depth"], info["count"]) == (200, 5, 33)
    with pytest.raises(redis.ResponseError, match="CMS: key does not exist"):
        await settle(cms.query("none", "tea"))


async def test_top_k(text):
    topk = text.topk()
    assert await settle(topk.reserve("drinks", 2, 40, 5, 0.9))
    assert await settle(topk.add("drinks", "tea", "milk", "tea")) == [None] * 3
    assert await settle(topk.incrby("drinks", ["coffee"], [9])) == ["milk"]
    assert await settle(topk.query("drinks", "tea", "milk")) == [1, 0]
    assert await settle(topk.list("drinks", withcount=True)) == ["coffee", 9, "tea", 2]
    info = await settle(topk.info("drinks"))
    assert (info["k"], info["width"], info["depth"], float(info["decay"])) == (2, 40, 5, 0.9)


async def test_t_digest(text):
    digest = text.tdigest()
    assert await settle(digest.create("part"))
    assert await settle(digest.add("part", [8, 2, 2, 4.5, 1]))
    assert await settle(digest.merge("all", 1, "part", compression=50, override=True))
    assert (await settle(digest.min("all")), await settle(digest.max("all"))) == (1, 8)
    assert await settle(digest.quantile("all", 0.5, 0.7)) == [2, 4.5]
    assert await settle(digest.cdf("all", 2, 9)) == [0.4, 1]
    assert await settle(digest.rank("all", 0, 8)) == [-1, 4]
    assert await settle(digest.revrank("all", 0, 8)) == [5, 0]
    assert await settle(digest.byrank("all", 0, 5)) == [1, math.inf]
    assert await settle(digest.byrevrank("all", 0, 5)) == [8, -math.inf]
    assert await settle(digest.trimmed_mean("all", 0, 1)) == 3.5
    info = await settle(digest.info("all"))
    info = TDigestInfo(info) if isinstance(info, dict) else info
    assert (info.compression, info.merged_weight) == (50, 5)
    assert await settle(digest.reset("all"))
    assert math.isnan(await settle(digest.min("all")))


@pytest.mark.parametrize(
    ("create", "add"),
    [("CMS.INITBYDIM a 50 3", "CMS.INCRBY"), ("TOPK.RESERVE a 5", "TOPK.ADD"), ("TDIGEST.CREATE a", "TDIGEST.ADD")],
)
async def test_a_restored_sketch_continues_identically(client, create, add):
    numbers = random.Random(1).choices(range(100), k=700)
    await settle(client.execute_command(*create.split()))
    await settle(client.execute_command(add, "a", *numbers))
    assert await settle(client.restore("b", 0, await settle(client.dump("a"))))
    original, restored = [await settle(client.execute_command(add, key, *numbers)) for key in "ab"]
    assert original == restored
    assert await settle(client.dump("a")) == await settle(client.dump("b"))


@pytest.mark.parametrize("merge", ["CMS.MERGE", "TDIGEST.MERGE"])
async def test_a_merge_needs_only_read_permission_for_its_sources(text, merge):
    async def is_allowed(*arguments):
        return await settle(text.execute_command("ACL", "DRYRUN", "merger", merge, *arguments)) == "OK"

    await settle(text.execute_command("ACL", "SETUSER", "merger", "+@cms", "+@tdigest", "~sum", "%R~part"))
    try:
        assert await is_allowed("sum", 1, "part")
        assert not await is_allowed("sum", 2, "part", "other")
        assert not await is_allowed("part", 1, "sum")
    finally:
        await settle(text.acl_deluser("merger"))
