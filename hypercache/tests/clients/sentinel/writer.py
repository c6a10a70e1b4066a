"""The redis-py writer for run.py."""

import itertools
import sys
import time

import redis

key, *addresses = sys.argv[1:]
sentinels = [(host, int(port)) for host, port in (address.split(":") for address in addresses)]
client = redis.Sentinel(sentinels).master_for("mymaster")

for number in itertools.count():
    try:
        client.sadd(key, number)
    except redis.RedisError as error:
        print(f"{key}: {error}", file=sys.stderr)
    else:
        try:
            node = client.info("server")["node_id"]
        except redis.RedisError:
            node = "unknown"
        print(number, node, flush=True)
    time.sleep(0.01)
