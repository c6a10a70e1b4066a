"""A Django site that counts each visitor's requests in a session in its Redis cache."""

import os
from wsgiref.simple_server import make_server

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path


def visit(request: HttpRequest) -> HttpResponse:
    request.session["visits"] = request.session.get("visits", 0) + 1
    return HttpResponse(str(request.session["visits"]))


cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://{os.environ['COMPAT_RESP']}"}
settings.configure(
    SECRET_KEY="visits",
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    CACHES={"default": cache},
)
urlpatterns = [path("", visit)]
make_server("127.0.0.1", int(os.environ["SITE_PORT"]), get_wsgi_application()).serve_forever()
