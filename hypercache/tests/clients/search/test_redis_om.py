"""redis-om's hash and JSON models."""

from collections.abc import Iterator
from typing import Any

import pytest
from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator, NotFoundError
from redis_om.model.model import model_registry
from support import Deployment, expire_all

# The Migrator needs a connection pool, which a cluster client lacks.
pytestmark = pytest.mark.parametrize("server", ["standalone", "non-leader", "failover", "sharded"], indirect=True)


@pytest.fixture
def client(server: Deployment) -> Iterator[Any]:
    model_registry.clear()
    with server.client(decode_responses=True) as client:
        yield client


def names(query: Any) -> list[str]:
    return sorted(found.name for found in query.all())


def test_hash_models_that_precede_the_migration(server: Deployment, client: Any) -> None:
    class Customer(HashModel, index=True):
        name: str = Field(index=True)
        age: int = Field(index=True, sortable=True)
        bio: str = Field(index=True, full_text_search=True)

        class Meta:
            database = client

    ann = Customer(name="Ann Lee", age=31, bio="Plays chess and paints").save()
    bob = Customer(name="Bob", age=45, bio="Painting boats").save()
    Migrator().run()
    cy = Customer(name="Cy", age=9, bio="Reads comics").save()
    server.interrupt()

    find = Customer.find
    assert find(Customer.name == "Ann Lee").first() == ann
    assert names(find(Customer.name != "Bob")) == ["Ann Lee", "Cy"]
    assert names(find(Customer.name << ["Bob", "Cy"])) == ["Bob", "Cy"]
    assert names(find(Customer.name.startswith("An"))) == ["Ann Lee"]
    assert names(find((Customer.age > 30) & (Customer.age <= 40))) == ["Ann Lee"]
    assert names(find((Customer.name == "Bob") | (Customer.age < 30))) == ["Bob", "Cy"]
    assert names(find(Customer.bio % "paint")) == ["Ann Lee", "Bob"]
    assert [found.age for found in find().sort_by("-age").all()] == [45, 31, 9]
    assert [found.age for found in find().sort_by("age").page(offset=1, limit=1)] == [31]
    assert find().count() == 3

    migrator = Migrator()
    migrator.detect_migrations()
    assert migrator.migrations == []
    bob.update(age=20)
    assert names(find(Customer.age < 30)) == ["Bob", "Cy"]
    cy.expire(600)
    expire_all(server, cy.key(), 600)
    assert names(find()) == ["Ann Lee", "Bob"]
    Customer.delete(ann.pk)
    with pytest.raises(NotFoundError):
        find(Customer.name == "Ann Lee").first()


def test_json_models_and_a_changed_schema(server: Deployment, client: Any) -> None:
    class Address(EmbeddedJsonModel, index=True):
        city: str = Field(index=True)

        class Meta:
            database = client
            embedded = True

    def define(is_rating_indexed: bool) -> Any:
        class Shop(JsonModel, index=True):
            name: str = Field(index=True)
            tags: list[str] = Field(index=True)
            open: bool = Field(index=True)
            rating: float = Field(index=is_rating_indexed)
            address: Address

            class Meta:
                database = client

        return Shop

    Shop = define(is_rating_indexed=False)
    Shop(name="Leaf", tags=["tea", "cake"], open=True, rating=4.5, address=Address(city="Oslo")).save()
    Migrator().run()
    Shop(name="Bean", tags=["coffee", "cake"], open=True, rating=3.5, address=Address(city="Oslo")).save()
    Shop(name="Pot", tags=["tea"], open=False, rating=4.8, address=Address(city="Bergen")).save()
    server.interrupt()

    is_open = Shop.open == True  # noqa: E712
    assert names(Shop.find(Shop.tags << ["tea"])) == ["Leaf", "Pot"]
    assert names(Shop.find(is_open)) == ["Bean", "Leaf"]
    (found,) = Shop.find((Shop.address.city == "Oslo") & (Shop.tags << ["tea"]) & is_open).all()
    assert (found.name, found.tags, found.address.city) == ("Leaf", ["tea", "cake"], "Oslo")

    Shop = define(is_rating_indexed=True)
    Migrator().run()
    assert names(Shop.find(Shop.rating >= 4.5)) == ["Leaf", "Pot"]
    assert Shop.find(Shop.address.city == "Bergen").delete() == 1
    assert names(Shop.find()) == ["Bean", "Leaf"]
