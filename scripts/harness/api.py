"""HTTP requests to a node or another server."""

from __future__ import annotations

import base64
import json
import urllib.error
import urllib.request
from collections.abc import Mapping
from typing import Any


class Api:
    """A base URL. Each request opens its own connection, and an error status raises `urllib.error.HTTPError`."""

    def __init__(self, url: str, password: str | None = None, headers: Mapping[str, str] | None = None) -> None:
        self.url, self.headers = url.rstrip("/"), dict(headers or {})
        if password is not None:
            self.headers["Authorization"] = "Basic " + base64.b64encode(f"default:{password}".encode()).decode()

    def __str__(self) -> str:
        return self.url

    def request(self, method: str, path: str, body: bytes | None = None, timeout: float = 60) -> bytes:
        request = urllib.request.Request(self.url + path, body, self.headers, method=method)
        with urllib.request.urlopen(request, timeout=timeout) as response:
            return bytes(response.read())

    def text(self, path: str, timeout: float = 60) -> str:
        return self.request("GET", path, timeout=timeout).decode()

    def get(self, path: str, timeout: float = 60) -> Any:
        """The JSON response."""
        return json.loads(self.request("GET", path, timeout=timeout))

    def ask(self, path: str, timeout: float = 2) -> Any:
        """Like `get`, but for polling: returns `None` on any failure except a rejected password."""
        try:
            response = self.get(path, timeout)
            # Without the password, /health has only the status.
            if path != "/health" or "checks" in response:
                return response
        except urllib.error.HTTPError as error:
            error.close()
            if error.code not in (401, 403):
                return None
        except (OSError, ValueError):
            return None
        raise PermissionError(f"{self.url}{path} rejected the request: the password is missing or wrong")
