"""Uses the cache over REST. The argument is the node's URL; ORLOP_TOKEN is optional."""

import json
import os
import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

URL = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:7700"
TOKEN = os.environ.get("ORLOP_TOKEN")


def send(method, path, content_type=None, body=None):
    request = Request(URL + path, data=body and body.encode(), method=method)
    if content_type:
        request.add_header("Content-Type", content_type)
    if TOKEN:
        request.add_header("Authorization", f"Bearer {TOKEN}")
    try:
        with urlopen(request) as response:
            return response.read().decode()
    except HTTPError as error:
        problem = json.load(error)
        raise RuntimeError(f"{problem['code']}: {problem['detail']}") from error


def post(path, body):
    return json.loads(send("POST", path, "application/json", json.dumps(body)))


send("PUT", "/v1/keys/greeting?ttl=10m", "text/plain", "hello")
print(send("GET", "/v1/keys/greeting"))

# A counter has 64 bits, so it is a string in JSON.
print(post("/v1/counters/visits", {"delta": 2})["value"])

user = {"key": "user:1", "value": {"encoding": "json", "data": {"name": "Ada"}}}
post("/v1/batch/set", {"items": [user]})
results = post("/v1/batch/get", {"items": [{"key": "user:1"}, {"key": "user:2"}]})["results"]
print(results[0]["value"]["data"]["name"], results[1]["code"])
