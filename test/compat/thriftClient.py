"""Calls every method with Apache's Python client: thriftClient.py PORT TOKEN PROTOCOL."""
import sys

from thrift.protocol import TBinaryProtocol, TCompactProtocol
from thrift.Thrift import TApplicationException, TMessageType
from thrift.transport import TSocket, TTransport

from orlop import Cache
from orlop.ttypes import *

port, token, name = sys.argv[1:]
Protocol = getattr(TBinaryProtocol if "Binary" in name else TCompactProtocol, name)
ONE, ALL = Consistency.ONE, Consistency.ALL


def connect(Transport):
    socket = TSocket.TSocket("127.0.0.1", int(port))
    socket.setTimeout(60_000)
    transport = Transport(socket)
    transport.open()
    protocol = Protocol(transport)
    return Cache.Client(protocol), protocol


def same(actual, expected):
    assert actual == expected, f"{actual!r} is not {expected!r}"


def raised(kind, call, *args):
    try:
        call(*args)
    except kind as error:
        return error
    raise AssertionError(f"{call.__name__} did not raise {kind.__name__}")


cache, protocol = connect(TTransport.TFramedTransport)
a, b, c = (f"{name}:{letter}".encode() for letter in "abc")
same(raised(CacheError, cache.get, a, ONE, 0).status, "UNAUTHENTICATED")
cache.login(Credentials(token=token))

value = Value(bytes(range(256)) * 1000, Encoding.PROTOBUF, "shop.Order")
version = cache.put(PutRequest(a, value, ttl_ms=3_600_000), ALL, 0).version
assert version > 2**53, version
item = cache.get(a, None, 0)
same((item.found, item.value, item.version), (True, value, version))
assert 0 < item.ttl_ms <= 3_600_000, item.ttl_ms
same(cache.touch(TouchRequest(a, if_version=version + 1), ONE, 0).reason, Reason.VERSION_MISMATCH)
same(cache.touch(TouchRequest(a, if_version=version), ONE, 0).applied, True)
same(cache.get(a, ONE, 0).ttl_ms, None)

same(cache.increment(IncrementRequest(b, initial=2**63 - 2), ONE, 0).counter, 2**63 - 1)
same(raised(CacheError, cache.increment, IncrementRequest(b), ONE, 0).status, "OVERFLOW")
results = cache.increment_batch([IncrementRequest(c, delta=-(2**63)), IncrementRequest(a)], ONE, 0)
same((results[0].counter, results[1].error.status), (-(2**63), "NOT_A_NUMBER"))

same(cache.remove(RemoveRequest(c), ONE, 0).applied, True)
same([one.found for one in cache.get_batch([a, c, b], ONE, 0)], [True, False, True])
results = cache.touch_batch([TouchRequest(c), TouchRequest(b)], ONE, 0)
same([one.applied for one in results], [0, 1])
results = cache.put_batch([PutRequest(key, Value(b""), if_absent=True) for key in (a, c)], ONE, 0)
same([(one.applied, one.reason) for one in results], [(False, Reason.EXISTS), (True, None)])

keys, cursor = [], None
while True:
    page = cache.scan(ScanRequest(f"{name}:", 2, cursor))
    keys, cursor = keys + page.keys, page.cursor
    if cursor is None:
        break
same(sorted(keys), [a, b, c])

protocol.writeMessageBegin("no_such_method", TMessageType.CALL, 0)
Cache.scan_args().write(protocol)
protocol.writeMessageEnd()
protocol.trans.flush()
same(raised(TApplicationException, cache.recv_scan).type, TApplicationException.UNKNOWN_METHOD)
results = cache.remove_batch([RemoveRequest(k) for k in keys], ONE, 0)
same([one.applied for one in results], [1] * 3)

unframed, _ = connect(TTransport.TBufferedTransport)
error = raised(TTransport.TTransportException, unframed.get, a, ONE, 0)
same(error.type, TTransport.TTransportException.END_OF_FILE)
print("passed")
