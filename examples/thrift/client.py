"""Uses Orlop over Thrift. With `pip install thrift` or Debian's python3-thrift:

    thrift --gen py ../../schemas/thrift/orlop.thrift    # or: npm run generate -- thrift
    orlop serve --thrift-port 7703
    python3 client.py 127.0.0.1 7703

Set ORLOP_TOKEN if the node requires a token.
"""
import os
import sys
from pathlib import Path

from thrift.protocol.TCompactProtocol import TCompactProtocol
from thrift.transport.TSocket import TSocket
from thrift.transport.TTransport import TFramedTransport

sys.path.insert(0, str(Path(__file__).parent / "gen-py"))
from orlop import Cache
from orlop.ttypes import (
    CacheError,
    Consistency,
    Credentials,
    Encoding,
    IncrementRequest,
    PutRequest,
    Reason,
    RemoveRequest,
    Value,
)

host, port = sys.argv[1:] or ("127.0.0.1", "7703")
transport = TFramedTransport(TSocket(host, int(port)))
cache = Cache.Client(TCompactProtocol(transport))
transport.open()
if token := os.environ.get("ORLOP_TOKEN"):
    cache.login(Credentials(token=token))

ONE = Consistency.ONE
value = Value(data=b"hello", encoding=Encoding.TEXT)
# The last argument is the database. Python's generated client has no default arguments.
cache.put(PutRequest(key=b"greeting", value=value, ttl_ms=60_000), Consistency.QUORUM, 0)
print("greeting:", cache.get(b"greeting", ONE, 0).value.data.decode())

second = cache.put(PutRequest(key=b"greeting", value=value, if_absent=True), ONE, 0)
print("written again:", str(second.applied).lower(), Reason._VALUES_TO_NAMES[second.reason])

print("visits:", cache.increment(IncrementRequest(key=b"visits", delta=5), ONE, 0).counter)

results = cache.get_batch([b"greeting", b"missing"], ONE, 0)
print("found:", *(str(result.found).lower() for result in results))

try:
    cache.increment(IncrementRequest(key=b"greeting"), ONE, 0)
except CacheError as error:
    print("error:", error.status)

cache.remove_batch([RemoveRequest(key=b"greeting"), RemoveRequest(key=b"visits")], ONE, 0)
transport.close()
