"""Records the keys that the application drill's libraries write, and repeats them with new IDs."""

import contextlib
import pathlib
import re
from collections.abc import Callable, Iterator
from random import Random

from ci.application_processes import Applications, Process
from harness.resp import Connection
from harness.server import Server
from harness.wait import wait_until
from memory_shapes import Commands, Shape, Writer, interleaved, uuid

SAMPLE_JOBS = 50
RECORD_SECONDS_MAX = 120
JOB_INTERVAL_MS = 100
BULL = b"bull:emails:"
BULL_TIMES = (b"timestamp", b"processedOn", b"finishedOn")
SESSION_ALPHABET = b"abcdefghijklmnopqrstuvwxyz0123456789"
# What differs between two jobs, sessions or pages. The URL's digest comes before any other in a page's key.
IDS: dict[bytes, Callable[[Random], bytes]] = {
    rb"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}": uuid,
    rb'(?<="jid":")[0-9a-f]{24}': lambda random: b"%024x" % random.getrandbits(96),
    rb"(?<=sessions\.cache)[0-9a-z]{32}": lambda random: bytes(random.choices(SESSION_ALPHABET, k=32)),
    rb"(?:(?<=\.\.GET\.)|(?<=header\.\.))[0-9a-f]{32}": lambda random: b"%032x" % random.getrandbits(128),
}


class Template:
    """A recorded command, and the IDs in it."""

    def __init__(self, *words: bytes) -> None:
        self.words = list(words)
        self.ids = {found: new for pattern, new in IDS.items() for found in re.findall(pattern, b" ".join(words))}
        if not self.ids:
            raise RuntimeError(f"found no ID in {words!r:.300}")

    def renewed(self, random: Random) -> list[bytes]:
        words = self.words
        for old, generate in self.ids.items():
            new = generate(random)
            words = [word.replace(old, new) for word in words]
        return words


def run(processes: list[Process], reports: int) -> None:
    for process in processes:
        process.start()

    def have_reported() -> bool:
        waiting = [process for process in processes if len(process.reported()) < reports]
        for process in waiting:
            if not process.is_running():
                raise RuntimeError(f"{process.name} did not finish:\n{process.output.read_text()[-2000:]}")
        return not waiting

    wait_until(have_reported, f"each application has reported {reports} jobs", RECORD_SECONDS_MAX, interval=0.1)
    for process in processes:
        process.kill()


def strings(client: Connection, pattern: str) -> list[Template]:
    keys = sorted(client.ask("KEYS", pattern))
    replies = (client.ask_all([[b"GET", key], [b"TTL", key]]) for key in keys)
    return [Template(b"SET", key, value, b"EX", b"%d" % ttl) for key, (value, ttl) in zip(keys, replies, strict=True)]


def queue(client: Connection, key: str) -> list[Template]:
    return [Template(b"LPUSH", key.encode(), job) for job in client.ask("LRANGE", key, "0", "-1")]


def bull_jobs(client: Connection) -> list[dict[bytes, bytes]]:
    replies = client.ask_all([[b"HGETALL", b"%b%d" % (BULL, number + 1)] for number in range(SAMPLE_JOBS)])
    return [dict(zip(reply[::2], reply[1::2], strict=True)) for reply in replies]


class Recording:
    """Its shapes can be written after `record`."""

    def __init__(self) -> None:
        self.templates: dict[str, list[Template]] = {}
        self.waiting: list[dict[bytes, bytes]] = []
        self.completed: list[dict[bytes, bytes]] = []

    def record(self, server: Server, libraries: pathlib.Path) -> None:
        with contextlib.ExitStack() as stack:
            applications = Applications(stack, libraries, server.address)
            client = stack.enter_context(server.connect())
            # A worker reports a job before it stores the result, so it must get past the sample.
            jobs = SAMPLE_JOBS + 10
            run([applications.django, *(system.producer for system in applications.job_systems)], jobs)
            self.templates["celery-queue"] = queue(client, "celery")
            self.templates["sidekiq-queue"] = queue(client, "queue:default")
            self.waiting = bull_jobs(client)
            client.ask("SELECT", "1")
            self.templates["django-sessions"] = strings(client, "*.sessions.*")
            self.templates["django-pages"] = strings(client, "*.decorators.cache.*")
            client.ask("SELECT", "0")
            run([system.worker for system in applications.job_systems], jobs)
            self.templates["celery-results"] = strings(client, "celery-task-meta-*")
            self.completed = bull_jobs(client)

    def repeated(self, name: str, description: str, count: int) -> Shape:
        def write(number: int, random: Random) -> Commands:
            templates = self.templates[name]
            return [templates[number % len(templates)].renewed(random)]

        return Shape(name, description, count, write)

    def bull_job(self, is_completed: bool) -> Writer:
        def write(number: int, _: Random) -> Iterator[list[bytes]]:
            job_id, index = b"%d" % (number + 1), number % SAMPLE_JOBS
            for sample in (self.waiting, self.completed) if is_completed else (self.waiting,):
                job = dict(sample[index])
                job[b"data"] = job[b"data"].replace(b"%d" % index, b"%d" % number)
                for field in job.keys() & BULL_TIMES:
                    job[field] = b"%d" % (int(job[field]) + (number - index) * JOB_INTERVAL_MS)
                yield [b"HSET", BULL + job_id, *interleaved(job, job.values())]
            if is_completed:
                yield [b"ZADD", BULL + b"completed", job[b"finishedOn"], job_id]
            else:
                yield [b"LPUSH", BULL + b"wait", job_id]

        return write

    def shapes(self) -> list[Shape]:
        return [
            self.repeated("celery-queue", "Celery, per queued task", 30_000),
            self.repeated("celery-results", "Celery result", 90_000),
            Shape("bullmq-waiting", "BullMQ, per waiting job", 140_000, self.bull_job(is_completed=False)),
            Shape("bullmq-completed", "BullMQ, per completed job", 90_000, self.bull_job(is_completed=True)),
            self.repeated("sidekiq-queue", "Sidekiq, per queued job", 180_000),
            self.repeated("django-sessions", "Django session", 170_000),
            self.repeated("django-pages", "Django page cache, per key (two per page)", 14_000),
        ]
