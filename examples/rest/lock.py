"""Holds a fenced lock over REST. The argument is the node's URL; ORLOP_TOKEN is optional."""

import json
import os
import sys
import threading
import time
import uuid
from contextlib import suppress
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

URL = sys.argv[1] if len(sys.argv) > 1 else "http://127.0.0.1:7700"
HEADERS = {"Content-Type": "application/json"}
if "ORLOP_TOKEN" in os.environ:
    HEADERS["Authorization"] = f"Bearer {os.environ['ORLOP_TOKEN']}"
# Every call is safe to repeat after one of these, whether or not it has taken effect.
TRANSIENT = (OSError, HTTPException)
RETRY_SECONDS = 0.1


class Lock:
    """Waits for the lock, and renews it until its `with` block ends. Make one for each use."""

    def __init__(self, name, ttl=15, wait=60):
        self.name, self.ttl, self.wait = name, ttl, wait
        self.token = None
        self._owner = f"python/{uuid.uuid4()}"
        self._held_until = 0
        self._released = threading.Event()

    @property
    def held(self):
        return not self._released.is_set() and time.monotonic() < self._held_until

    def __enter__(self):
        deadline, cause = time.monotonic() + self.wait, None
        while True:
            try:
                self._lease("acquire", wait=self.wait > 0)
            except TRANSIENT as error:
                cause = error
                time.sleep(RETRY_SECONDS)
            if self.held:
                threading.Thread(target=self._renew, daemon=True).start()
                return self
            if time.monotonic() >= deadline:
                self.__exit__()
                raise TimeoutError(f"the lock {self.name} was not acquired") from cause

    def __exit__(self, *_):
        self._released.set()
        # If this fails, the lease runs out.
        with suppress(*TRANSIENT):
            self._post("release")

    def _renew(self):
        # A node that has lost its locks gives their holders 15 s to find out.
        pause = interval = min(self.ttl, 15) / 3
        while not self._released.wait(pause) and self.held:
            try:
                self._lease("renew")
                pause = interval
            except TRANSIENT:
                pause = RETRY_SECONDS

    def _lease(self, action, **fields):
        sent = time.monotonic()
        lease = self._post(action, ttl_ms=int(1000 * self.ttl), **fields)
        # The rest of the lease allows for clock drift.
        self._held_until = sent + 0.9 * self.ttl if lease else 0
        if lease:
            self.token = int(lease["token"])

    def _post(self, action, **fields):
        """Returns the lease, or None if this owner does not hold the lock."""
        url = f"{URL}/v1/strong/locks/{action}/{quote(self.name, safe='')}"
        body = json.dumps({"owner": self._owner, **fields}).encode()
        try:
            with urlopen(Request(url, body, HEADERS), timeout=self.ttl / 3) as response:
                return json.load(response) if response.status == 200 else None
        except HTTPError as error:
            if error.code == 412:
                return None
            if error.code == 429 or error.code >= 500:
                raise
            raise RuntimeError(error.read().decode()) from error


if __name__ == "__main__":
    with Lock("nightly-report", ttl=6) as lock:
        # Send the token with each write to the resource, which must refuse lower ones.
        print("token", lock.token, flush=True)
        input("Press Enter to release the lock.\n")
        print("still held" if lock.held else "lost")
