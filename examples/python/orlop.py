"""A small client that sends each key to its node, written from docs/reference/wire.md.

It has one request in flight, and is for one thread. On Debian it needs:

    apt-get install python3-websocket python3-msgpack
"""
import binascii
import bisect
import gzip
import json
import random
import struct
import time

import msgpack
import websocket

HELLO, IDENTIFY, SLOT_TABLE, GET, SET, DELETE, INCR = 0x01, 0x03, 0x04, 0x10, 0x11, 0x12, 0x14
TTL, VERSION, DELTA = 0x01, 0x02, 0x04
RAW, TEXT, MSGPACK, JSON, GZIP = 0, 1, 2, 3, 8
OK, NOT_FOUND, RATE_LIMITED = 0, 1, 33
TRY_NEXT = {21, 24, 30, 41}
NETWORK_ERRORS = (OSError, websocket.WebSocketException)

REFRESH_SECONDS = 1
AVOID_SECONDS = 5
# The library responds to pings only while it reads, so the node closes an idle connection.
MAX_IDLE_SECONDS = 10


class StatusError(Exception):
    """Its argument is the status."""


class OutcomeUnknown(Exception):
    """A write got no response, and may have been executed."""


class NotExecuted(ConnectionError):
    pass


def slot_of(name):
    tag, closed, _ = name.partition(b"{")[2].partition(b"}")
    return binascii.crc_hqx(tag if tag and closed else name, 0) % 16384


def encode(value):
    if isinstance(value, bytes):
        return RAW, value
    return (TEXT, value.encode()) if isinstance(value, str) else (MSGPACK, msgpack.packb(value))


def decode(encoding, data):
    decoders = {RAW: bytes, TEXT: bytes.decode, JSON: json.loads}
    decoders[MSGPACK] = lambda packed: msgpack.unpackb(packed, strict_map_key=False)
    if encoding & ~GZIP not in decoders:
        raise ValueError(f"the value has the encoding {encoding}, which needs a serializer")
    return decoders[encoding & ~GZIP](gzip.decompress(data) if encoding & GZIP else data)


class Connection:
    def __init__(self, url, timeout):
        self.socket = websocket.create_connection(
            f"{url}/v1", timeout, subprotocols=["orlop.v1"], suppress_origin=True
        )

    def call(self, opcode, key=b"", value=b"", encoding=RAW, flags=0, fields=b"", level=0):
        """Returns the status, the encoding and the body of the response."""
        rest = fields + key + value
        header = (20 + len(rest), 1, opcode, level, 0, flags, len(key), 0, encoding, 0)
        self.socket.send_binary(struct.pack("<IIBBHHHHBB", *header) + rest)
        kind, message = self.socket.recv_data()
        if kind == websocket.ABNF.OPCODE_CLOSE:
            code = int.from_bytes(message[:2], "big")
            raise (NotExecuted if code == 4503 else ConnectionError)(f"closed with {code}")
        self.used_at = time.monotonic()
        size, _, status, flags, encoding, _ = struct.unpack_from("<IIBBBB", message)
        return status, encoding, message[12 + 8 * bin(flags & 15).count("1") : size]


class Client:
    """`urls` are some nodes, as in ws://127.0.0.1:7700. `timeout` is in seconds."""

    def __init__(self, urls, token="", database=0, level=0, timeout=5):
        self.urls, self.token, self.database = urls, token, database
        self.level, self.timeout = level, timeout
        self.table = self.cluster_name = None
        self.refresh_at = 0
        # The keys of both are pairs of a URL and a node's name, or None for a configured URL.
        self.connections, self.avoid_until = {}, {}

    def get(self, name):
        status, encoding, body = self._call(GET, name)
        return decode(encoding, body) if status == OK else None

    def set(self, name, value, ttl_ms=None):
        encoding, data = encode(value)
        ttl = {} if ttl_ms is None else {"flags": TTL, "fields": struct.pack("<Q", ttl_ms)}
        self._call(SET, name, value=data, encoding=encoding, **ttl)

    def delete(self, name):
        return self._call(DELETE, name)[0] == OK

    def incr(self, name, delta=1):
        return int(self._call(INCR, name, flags=DELTA, fields=struct.pack("<q", delta))[2])

    def close(self):
        for node in list(self.connections):
            self._drop(node)

    def _key(self, name):
        # UTF-8 has no byte FF, so a name in database 0 never needs a prefix.
        return (bytes([0xFF, self.database]) if self.database else b"") + name.encode()

    def owners(self, name, is_read=False):
        """The indexes of the key's nodes in the table, the best one first."""
        database = self.table["databases"][self.database]
        if "slots" in self.table:
            rows, position = self.table["slots"], database.get("slot", slot_of(name.encode()))
        else:
            rows, position = self.table["ranges"], self._key(name).hex()
        row = rows[bisect.bisect_right(rows, position, key=lambda row: row["from"]) - 1]
        return row["owners"][::-1] if is_read and database["read"] == "last" else row["owners"]

    def _route(self, name, is_read):
        nodes = []
        if self.table:
            scheme = self.urls[0].partition(":")[0]
            known = [(f"{scheme}://{it['address']}", it["name"]) for it in self.table["nodes"]]
            nodes = [known[index] for index in self.owners(name, is_read)] + known
        nodes = dict.fromkeys(nodes + [(url, None) for url in self.urls])
        return sorted(nodes, key=lambda node: self.avoid_until.get(node, 0) > time.monotonic())

    def _connect(self, node):
        if node in self.connections:
            if time.monotonic() - self.connections[node].used_at < MAX_IDLE_SECONDS:
                return self.connections[node]
            self._drop(node)
        connection = Connection(node[0], self.timeout / 2)
        try:
            self._check_identity(node[1], json.loads(connection.call(IDENTIFY)[2] or "{}"))
            status = connection.call(HELLO, b"python", b"\1\0\0\0" + self.token.encode())[0]
            if status in TRY_NEXT or status == RATE_LIMITED:
                raise ConnectionError(f"{node[0]} takes no login now")
            if status != OK:
                raise StatusError(status)
        except BaseException:
            connection.socket.shutdown()
            raise
        self.connections[node] = connection
        return connection

    def _check_identity(self, name, identity):
        cluster = identity.get("cluster", {})
        if self.table is None:
            self.cluster_name = cluster.get("name")
            return
        is_same_cluster = cluster.get("id") == self.table["cluster"]
        if is_same_cluster and name in (None, identity.get("node")):
            return
        # Configured URLs are tried last, so all known nodes have failed.
        if name is not None or cluster.get("name") != self.cluster_name:
            raise ConnectionError(f"the address belongs to another node: {identity}")
        self.close()
        self.table = None

    def _drop(self, node):
        if node in self.connections:
            self.connections.pop(node).socket.shutdown()

    def _refresh(self, connection):
        version = struct.pack("<Q", self.table["version"] if self.table else 0)
        status, _, body = connection.call(SLOT_TABLE, flags=VERSION, fields=version)
        self.refresh_at = time.monotonic() + REFRESH_SECONDS
        if status == OK:
            table = json.loads(body)
            if self.table or len(table["nodes"]) > 1:
                self.table = table

    def _try(self, node, opcode, name, request):
        """Returns the response, or None if another node may be tried."""
        is_sent = False
        try:
            connection = self._connect(node)
            if time.monotonic() >= self.refresh_at:
                self._refresh(connection)
            is_sent = True
            response = connection.call(opcode, self._key(name), level=self.level, **request)
            return None if response[0] in TRY_NEXT else response
        except BaseException as error:
            # Also after an interrupt, because the next call must not read this one's response.
            self._drop(node)
            if not isinstance(error, NETWORK_ERRORS):
                raise
            self.avoid_until[node] = time.monotonic() + AVOID_SECONDS
            if is_sent and opcode != GET and not isinstance(error, NotExecuted):
                raise OutcomeUnknown(name) from error
            return None

    def _call(self, opcode, name, **request):
        deadline, backoff = time.monotonic() + self.timeout, 0.05
        while True:
            for node in self._route(name, opcode == GET):
                if time.monotonic() > deadline:
                    raise TimeoutError(f"no node has served {name}")
                response = self._try(node, opcode, name, request)
                if response is None:
                    continue
                if response[0] not in (OK, NOT_FOUND):
                    raise StatusError(response[0])
                return response
            time.sleep(random.uniform(0, backoff))
            backoff = min(2 * backoff, 0.5)
