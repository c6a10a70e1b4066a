"""LangGraph's checkpointers and store."""

import operator
from typing import Annotated, Any, TypedDict

import pytest
from langgraph.checkpoint.redis import RedisSaver, ShallowRedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore
from langgraph.types import Command, interrupt
from support import DIMENSION, Deployment, embed, expire_all

# Without a cluster client, the library sends transactions across hash slots, which a sharded store refuses.
pytestmark = pytest.mark.parametrize(
    "server", ["standalone", "non-leader", "failover", "cluster-client"], indirect=True
)


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def open_graph(server: Deployment, kind: type, **options: Any) -> Any:
    """A graph that drafts, waits for a review and then sends."""
    saver = kind(**server.arguments(), **options)
    saver.setup()
    graph = StateGraph(State).add_sequence(
        [
            ("draft", lambda _: {"steps": ["drafted"]}),
            ("review", lambda _: {"steps": [interrupt("approve?")]}),
            ("send", lambda _: {"steps": ["sent"]}),
        ]
    )
    return graph.add_edge(START, "draft").compile(checkpointer=saver)


def thread(name: str) -> dict[str, Any]:
    return {"configurable": {"thread_id": name}}


@pytest.mark.parametrize("kind", [RedisSaver, ShallowRedisSaver])
def test_another_process_resumes_an_interrupted_thread(server: Deployment, kind: type) -> None:
    graph = open_graph(server, kind)
    # By default, a checkpoint is written concurrently with its interrupt. If it arrives later, RedisSaver resets its
    # has_writes flag and does not report the interrupt.
    graph.invoke({"steps": ["t-1"]}, thread("t-1"), durability="sync")
    graph.invoke({"steps": ["t-2"]}, thread("t-2"))
    server.interrupt()

    state = graph.get_state(thread("t-1"))
    assert (state.values["steps"], state.next) == (["t-1", "drafted"], ("review",))
    assert [pending.value for pending in state.interrupts] == ["approve?"]
    graph = open_graph(server, kind)
    assert graph.invoke(Command(resume="approved"), thread("t-1")) == {"steps": ["t-1", "drafted", "approved", "sent"]}

    def steps(name: str, **options: Any) -> list[int]:
        return [state.metadata["step"] for state in graph.get_state_history(thread(name), **options)]

    if kind is RedisSaver:
        assert steps("t-1") == [3, 2, 1, 0, -1]
        assert steps("t-1", limit=2) == [3, 2]
        assert steps("t-1", filter={"source": "loop", "step": 1}) == [1]
        assert graph.get_state(state.config).values["steps"] == ["t-1", "drafted"]
    else:
        assert steps("t-1") == [3]
    graph.checkpointer.delete_thread("t-1")
    assert (steps("t-1"), graph.get_state(thread("t-1")).values) == ([], {})
    assert steps("t-2")[0] == 1


@pytest.mark.parametrize("kind", [RedisSaver, ShallowRedisSaver])
def test_checkpoints_expire(server: Deployment, kind: type) -> None:
    graph = open_graph(server, kind, ttl={"default_ttl": 10})
    graph.invoke({"steps": []}, thread("t"))
    server.interrupt()

    assert list(graph.get_state_history(thread("t")))
    expire_all(server, "*", 600)
    assert list(graph.get_state_history(thread("t"))) == []


def open_store(server: Deployment) -> RedisStore:
    index = {"dims": DIMENSION, "embed": lambda texts: [embed(text) for text in texts], "fields": ["text"]}
    store = RedisStore(server.client(), index=index)
    store.setup()
    return store


def test_the_store_finds_items_by_key_namespace_and_meaning(server: Deployment) -> None:
    store, ann, bob = open_store(server), ("memories", "ann"), ("memories", "bob")
    store.put(ann, "k-1", {"text": "likes green tea", "topic": "drink"})
    store.put(ann, "k-2", {"text": "plays chess on sundays", "topic": "game"})
    store.put(bob, "k-1", {"text": "likes green tea with milk", "topic": "drink"})
    store.put(("settings",), "brief", {"text": "dark theme"}, ttl=10)
    server.interrupt()

    def search(namespace: tuple[str, ...], **options: Any) -> list[tuple[str, str]]:
        return [(item.namespace[-1], item.key) for item in store.search(namespace, **options)]

    assert store.get(ann, "k-1").value == {"text": "likes green tea", "topic": "drink"}
    assert store.get(bob, "k-2") is None
    assert sorted(search(("memories",))) == [("ann", "k-1"), ("ann", "k-2"), ("bob", "k-1")]
    assert search(ann, filter={"topic": "game"}) == [("ann", "k-2")]
    assert search(("memories",), query="green tea", limit=2) == [("ann", "k-1"), ("bob", "k-1")]
    assert search(bob, query="green tea", limit=1) == [("bob", "k-1")]
    assert store.search(ann, query="likes green tea")[0].score == pytest.approx(1, abs=1e-5)
    assert store.list_namespaces() == [ann, bob, ("settings",)]
    assert store.list_namespaces(prefix=("memories",), max_depth=1) == [("memories",)]
    assert store.list_namespaces(suffix=("bob",)) == [bob]

    store = open_store(server)
    store.put(ann, "k-1", {"text": "prefers black coffee"})
    assert store.get(ann, "k-1").value == {"text": "prefers black coffee"}
    assert search(("memories",), query="green tea", limit=1) == [("bob", "k-1")]
    store.delete(ann, "k-2")
    assert search(ann) == [("ann", "k-1")]
    assert search(("settings",), query="theme") == [("settings", "brief")]
    expire_all(server, "store*", 600)
    assert store.get(("settings",), "brief") is None
    assert search(("settings",), query="theme") == []
