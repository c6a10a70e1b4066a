"""A Django site with a page cache, cached objects and sessions, and the visitors who use it."""

import os
import random
import secrets

import django
from django.conf import settings
from django.core.cache import cache
from django.http import HttpRequest, HttpResponse
from django.test import Client
from django.urls import path
from django.views.decorators.cache import cache_page
from progress import arrivals, report

ARTICLES, PRODUCTS, VISITORS = 100, 300, 40
NEW_VISITOR_SHARE = 0.05

settings.configure(
    SECRET_KEY=secrets.token_hex(),
    ALLOWED_HOSTS=["testserver"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    CACHES={
        "default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://{os.environ['COMPAT_RESP']}/1"}
    },
)
django.setup()
choices = random.Random(1)


def popular(count: int) -> int:
    """A number below `count`; low ones are much more frequent."""
    return int(count * choices.random() ** 3)


@cache_page(300)
def article(request: HttpRequest, number: int) -> HttpResponse:
    return HttpResponse(f"<p>Article {number}</p>" * 200)


def cart(request: HttpRequest) -> HttpResponse:
    if "cart" not in request.session or choices.random() < 0.2:
        request.session["cart"] = [popular(PRODUCTS) for _ in range(3)]
    else:
        report("session-hit")
    for number in request.session["cart"]:
        if cache.get(f"product:{number}") is None:
            cache.set(f"product:{number}", {"id": number, "description": "text " * 60})
        else:
            report("cache-hit")
    return HttpResponse("cart")


urlpatterns = [path("articles/<int:number>/", article), path("cart/", cart)]


def browse() -> None:
    visitors = [Client() for _ in range(VISITORS)]
    for _ in arrivals():
        seat = choices.randrange(VISITORS)
        if choices.random() < NEW_VISITOR_SHARE:
            visitors[seat] = Client()
        page = visitors[seat].get(f"/articles/{popular(ARTICLES)}/")
        statuses = [page.status_code, visitors[seat].get("/cart/").status_code]
        # Django replies 400 if the drill's flush deletes the session during a request. A new one must work.
        if statuses[1] == 400:
            statuses[1] = visitors[seat].get("/cart/").status_code
        assert statuses == [200, 200], statuses
        # Django adds this header to a page that comes from the cache.
        if page.has_header("Age"):
            report("page-hit")


if __name__ == "__main__":
    browse()
