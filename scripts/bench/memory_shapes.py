"""The synthetic data of the memory benchmark. Each function returns the commands that write one key."""

import base64
import dataclasses
import functools
import itertools
from array import array
from collections.abc import Callable, Iterable, Iterator
from random import Random

Commands = Iterable[list[bytes]]
Writer = Callable[[int, Random], Commands]
Words = Callable[[int, Random], list[bytes]]

EPOCH_MS = 1_790_000_000_000
DAY_MS = 86_400_000
ELEMENTS_PER_COMMAND = 100
ATTRIBUTES = (
    b"title brand color size price stock weight width height depth material rating reviews category vendor "
    b"country warranty discount barcode model season style tax shipping"
).split()
LETTERS = bytes(ord("a") + byte % 26 for byte in range(256))


@dataclasses.dataclass(frozen=True)
class Shape:
    name: str
    description: str
    # The number of calls of `write` that fills 20 to 45 MB in Valkey.
    count: int
    write: Writer


def ids(count: int, random: Random) -> list[bytes]:
    """Distinct integers, in random order."""
    drawn: dict[bytes, None] = {}
    while missing := count - len(drawn):
        drawn |= {b"%d" % (number % 10_000_000): None for number in array("I", random.randbytes(4 * missing))}
    return list(drawn)


def prefixed_ids(count: int, random: Random) -> list[bytes]:
    return [b"user:" + number for number in ids(count, random)]


def amounts(count: int, random: Random) -> list[bytes]:
    return [b"%d" % random.getrandbits(17) for _ in range(count)]


def fractions(count: int, random: Random) -> list[bytes]:
    return [b"%r" % random.random() for _ in range(count)]


def times(count: int, random: Random) -> list[bytes]:
    """Milliseconds within 30 days, in ascending order."""
    return sorted(b"%d" % (EPOCH_MS + random.random() * 30 * DAY_MS) for _ in range(count))


def words(count: int, random: Random) -> list[bytes]:
    """Each has 5 to 12 random letters."""
    return [random.randbytes(5 + random.getrandbits(3)).translate(LETTERS) for _ in range(count)]


def uuid(random: Random) -> bytes:
    digits = b"%030x" % random.getrandbits(120)
    variant = 8 + random.getrandbits(2)
    return b"%b-%b-4%b-%x%b-%b" % (digits[:8], digits[8:12], digits[12:15], variant, digits[15:18], digits[18:])


def uuids(count: int, random: Random) -> list[bytes]:
    return [uuid(random) for _ in range(count)]


def text(length: int, random: Random) -> bytes:
    return base64.urlsafe_b64encode(random.randbytes(length * 3 // 4 + 1))[:length]


def messages(count: int, random: Random) -> list[bytes]:
    return [text(random.randint(50, 150), random) for _ in range(count)]


def degrees(low: int) -> Words:
    return lambda count, random: [b"%.6f" % (low + random.random()) for _ in range(count)]


def interleaved(*columns: Iterable[bytes]) -> list[bytes]:
    return list(itertools.chain.from_iterable(zip(*columns, strict=True)))


def collection(command: bytes, prefix: bytes, size: int, *columns: Words) -> Writer:
    """`size` elements, each with one argument from every column."""

    def write(number: int, random: Random) -> Iterator[list[bytes]]:
        arguments = interleaved(*(column(size, random) for column in columns))
        step = ELEMENTS_PER_COMMAND * len(columns)
        for first in range(0, len(arguments), step):
            yield [command, b"%b:%d" % (prefix, number), *arguments[first : first + step]]

    return write


hash_of = functools.partial(collection, b"HSET")
list_of = functools.partial(collection, b"RPUSH")
set_of = functools.partial(collection, b"SADD")
zset_of = functools.partial(collection, b"ZADD")
geo_of = functools.partial(collection, b"GEOADD")


def counter(number: int, random: Random) -> Commands:
    key = b"rate:user:%d" % number
    return [[b"INCRBY", key, b"%d" % (1 + random.getrandbits(10))], [b"EXPIRE", key, b"3600"]]


def token(_: int, random: Random) -> Commands:
    return [[b"SET", b"token:" + uuid(random), b"%032x" % random.getrandbits(128), b"EX", b"86400"]]


def string(shortest: int, longest: int) -> Writer:
    """Lengths vary, so that no single allocator size class decides the result."""
    return lambda number, random: [[b"SET", b"cache:%d" % number, text(random.randint(shortest, longest), random)]]


def user(number: int, random: Random) -> Commands:
    [name], [created] = words(1, random), times(1, random)
    plan, visits = random.choice((b"free", b"pro", b"team")), b"%d" % random.getrandbits(10)
    fields = (b"name", b"email", b"plan", b"visits", b"created_at")
    values = (name, name + b"@example.com", plan, visits, created[:-3])
    return [[b"HSET", b"user:%d" % number, *interleaved(fields, values)]]


def product(number: int, random: Random) -> Commands:
    fields = sorted(random.sample(ATTRIBUTES, random.randint(3, 12)))
    values = [(words if len(field) % 2 else amounts)(1, random)[0] for field in fields]
    return [[b"HSET", b"product:%d" % number, *interleaved(fields, values)]]


def post(number: int, random: Random) -> Commands:
    fields = (b"author", b"likes", b"created_at", b"title", b"body")
    texts = text(random.randint(20, 50), random), text(random.randint(100, 500), random)
    values = (*ids(1, random), *amounts(1, random), *times(1, random), *texts)
    return [[b"HSET", b"post:%d" % number, *interleaved(fields, values)]]


def sliding_window(number: int, random: Random) -> Commands:
    key = b"window:%d" % number
    seconds = sorted(b"%.6f" % (EPOCH_MS / 1000 + random.random() * 3600) for _ in range(40))
    return [
        [b"ZADD", key, *interleaved(seconds, seconds)],
        [b"ZREMRANGEBYSCORE", key, b"0", seconds[9]],
        [b"EXPIRE", key, b"3600"],
    ]


def stream(size: int) -> Writer:
    def write(number: int, random: Random) -> Iterator[list[bytes]]:
        key, now = b"events:%d" % number, EPOCH_MS
        for user_id, amount in zip(ids(size, random), amounts(size, random), strict=True):
            now += 1 + random.getrandbits(10)
            fields = b"type", random.choice((b"created", b"paid", b"shipped")), b"user", user_id, b"amount", amount
            yield [b"XADD", key, b"%d-0" % now, *fields, b"order", uuid(random)]

    return write


def fixed(command: bytes, arguments: Callable[[int], list[bytes]]) -> Writer:
    """A 16-byte key, with a value that depends only on its number."""
    return lambda number, _: [[command, b"key:%012d" % number, *arguments(number)]]


def padded(number: int) -> list[bytes]:
    return [b"%064d" % number]


def padded_with_ttl(number: int) -> list[bytes]:
    return [*padded(number), b"EX", b"%d" % (100_000 + number * 7919 % 800_000)]


def ten_fields(number: int) -> list[bytes]:
    return [word for index in range(10) for word in (b"field%d" % index, b"v%09d" % (number + index))]


def ten_members(number: int) -> list[bytes]:
    return [b"m%09d" % (number + index) for index in range(10)]


def ten_scored(number: int) -> list[bytes]:
    return interleaved([b"%05d" % ((number + index * 7919) % 100_000) for index in range(10)], ten_members(number))


EVERYDAY = (
    Shape("counter", "Counter with a TTL", 350_000, counter),
    Shape("token", "Token of 32 hex digits with a TTL, named by a UUID", 200_000, token),
    Shape("string-20", "String of 10 to 30 bytes", 400_000, string(10, 30)),
    Shape("string-100", "String of 50 to 150 bytes", 200_000, string(50, 150)),
    Shape("string-400", "String of 200 to 600 bytes", 65_000, string(200, 600)),
    Shape("string-2k", "String of 1 to 3 KB", 14_000, string(1024, 3072)),
    Shape("string-20k", "String of 10 to 30 KB", 1_400, string(10_240, 30_720)),
    Shape("hash-same", "Hash of the same 5 fields", 200_000, user),
    Shape("hash-varying", "Hash of 3 to 12 fields out of 24", 160_000, product),
    Shape("hash-long-value", "Hash of 5 fields, one of 100 to 500 bytes", 45_000, post),
    Shape("hash-ids", "Hash of 20 IDs with counts", 110_000, hash_of(b"cart", 20, ids, amounts)),
    Shape("hash-ids-large", "Hash of 10,000 IDs with counts", 80, hash_of(b"views", 10_000, ids, amounts)),
    Shape("hash-text-large", "Hash of 10,000 pairs of words", 70, hash_of(b"aliases", 10_000, words, words)),
    Shape("set-ids", "Set of 50 IDs", 110_000, set_of(b"friends", 50, ids)),
    Shape("set-ids-large", "Set of 10,000 IDs", 110, set_of(b"followers", 10_000, ids)),
    Shape("set-uuids", "Set of 500 UUIDs", 1_100, set_of(b"devices", 500, uuids)),
    Shape("set-text", "Set of 10 words", 170_000, set_of(b"tags", 10, words)),
    Shape("set-text-large", "Set of 10,000 words", 100, set_of(b"names", 10_000, words)),
    Shape("zset-times", "Sorted set of 20 IDs, scored by time", 80_000, zset_of(b"feed", 20, times, ids)),
    Shape("zset-fractions", "Sorted set of 50 IDs, scored 0 to 1", 20_000, zset_of(b"similar", 50, fractions, ids)),
    Shape("leaderboard", "Leaderboard of 10,000 `user:ID`", 40, zset_of(b"board", 10_000, amounts, prefixed_ids)),
    Shape("rate-limiter", "Sliding window of 30 timestamps with a TTL", 23_000, sliding_window),
    Shape("geo", "Geo index of 10,000 IDs", 45, geo_of(b"drivers", 10_000, degrees(13), degrees(52), ids)),
    Shape("list-ids", "List of 20 IDs", 170_000, list_of(b"recent", 20, ids)),
    Shape("list-ids-long", "List of 10,000 IDs", 500, list_of(b"pending", 10_000, ids)),
    Shape("list-text-long", "List of 10,000 strings of 50 to 150 bytes", 30, list_of(b"log", 10_000, messages)),
    Shape("stream", "Stream of 20 entries with 4 fields", 6_500, stream(20)),
    Shape("stream-long", "Stream of 10,000 entries with 4 fields", 40, stream(10_000)),
)

# Earlier releases measured these, so their names and data do not change.
FIXED_SIZE = (
    Shape("plain", "String of 64 digits", 270_000, fixed(b"SET", padded)),
    Shape("expiring", "String of 64 digits with a TTL", 200_000, fixed(b"SET", padded_with_ttl)),
    Shape("hash", "Hash of ten 6-byte fields with 10-byte values", 110_000, fixed(b"HSET", ten_fields)),
    Shape("list", "List of ten 10-byte elements", 160_000, fixed(b"RPUSH", ten_members)),
    Shape("set", "Set of ten 10-byte members", 160_000, fixed(b"SADD", ten_members)),
    Shape("zset", "Sorted set of ten 10-byte members", 120_000, fixed(b"ZADD", ten_scored)),
)
