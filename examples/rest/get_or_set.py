"""Loads a missing key once among all callers, in any language. The argument is the node's URL."""

import os
import sys
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

URL = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:7700"
LOGIN = {"Authorization": f"Bearer {os.environ['ORLOP_TOKEN']}"} if "ORLOP_TOKEN" in os.environ else {}


def send(method, path, body=None, headers={}):
    """Returns the status, the ETag and the body. Raises on errors other than 404 and 412."""
    try:
        with urlopen(Request(f"{URL}/v1/{path}", body, LOGIN | headers, method=method), timeout=10) as reply:
            return reply.status, reply.headers["ETag"], reply.read()
    except HTTPError as error:
        if error.code not in (404, 412):
            raise
        return error.code, None, None


def get_or_set(key, load, ttl):
    key = quote(key, safe="")
    status, lease, value = send("GET", f"keys/{key}")
    while status in (404, 412):
        status, lease, value = send("POST", f"leases/{key}", b'{"wait": true}', {"Content-Type": "application/json"})
    if status == 200:
        return value.decode()
    try:
        text = load()
    except BaseException:
        send("DELETE", f"leases/{key}", None, {"If-Match": lease})
        raise
    send("PUT", f"leases/{key}?ttl={ttl}", text.encode(), {"If-Match": lease, "Content-Type": "text/plain"})
    return text


if __name__ == "__main__":
    print(get_or_set("greeting:7", lambda: "Hello, Ada", "5m"))
