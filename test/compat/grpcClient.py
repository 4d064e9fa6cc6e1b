"""Checks a node with Debian's python3-grpcio, over TLS. Arguments: address, CA file, token."""
import sys
from pathlib import Path

import grpc
from orlop.v1 import cache_pb2 as cache
from orlop.v1 import cluster_pb2 as cluster
from orlop.v1 import strong_pb2 as strong
from orlop.v1 import types_pb2 as types

address, ca_file, token = sys.argv[1:]
tls = grpc.ssl_channel_credentials(Path(ca_file).read_bytes())
login = grpc.access_token_call_credentials(token)
channel = grpc.secure_channel(address, grpc.composite_channel_credentials(tls, login))


def call(path, request, response, on=channel, **options):
    method = on.unary_unary(f"/orlop.v1.{path}", type(request).SerializeToString, response.FromString)
    return method(request, timeout=60, **options)


def failure(*args, **options):
    try:
        call(*args, **options)
    except grpc.RpcError as error:
        return error.code().name, dict(error.trailing_metadata()).get("orlop-status")


key = b"py:\xff"
value = types.Value(data=bytes(range(256)) * 4096, encoding="ENCODING_CUSTOM", type_name="pickle")
written = call("Cache/Set", cache.SetRequest(key=key, value=value), cache.SetResponse)
get = ("Cache/Get", cache.GetRequest(key=key), cache.GetResponse)
read = call(*get)
assert read.value == value and not read.HasField("ttl_ms")
assert read.version == written.version > 2**53
for version, applied in [(read.version + 1, False), (read.version, True)]:
    touch = cache.TouchRequest(key=key, ttl_ms=600_000, if_version=version)
    assert call("Cache/Touch", touch, cache.TouchResponse).applied == applied

pipeline = channel.stream_stream(
    "/orlop.v1.Cache/Pipeline",
    cache.PipelineRequest.SerializeToString,
    cache.PipelineResponse.FromString,
)
increment = cache.IncrementRequest(key=b"py:count", initial=2**62)
requests = (cache.PipelineRequest(id=n, increment=increment) for n in range(1, 301))
counters = {it.id: it.increment.counter for it in pipeline(requests, timeout=60)}
assert counters == {n: 2**62 + n for n in range(1, 301)}

transaction = strong.TransactRequest(
    compare=[{"key": b"py", "absent": True}],
    on_success=[{"increment": {"key": b"py", "delta": -3}}],
)
result = call("Strong/Transact", transaction, strong.TransactResponse)
assert result.succeeded and result.results[0].increment.counter == -3

lock = {"key": b"py:lock", "owner": "python/0123456789abcdef"}
lease = call("Strong/AcquireLock", strong.AcquireLockRequest(**lock), strong.AcquireLockResponse)
assert lease.applied and lease.token > 2**53 and lease.ttl_ms == 15_000
renewal = strong.RenewLockRequest(**lock, ttl_ms=60_000)
assert call("Strong/RenewLock", renewal, strong.RenewLockResponse).token == lease.token
release = strong.ReleaseLockRequest(**lock)
assert call("Strong/ReleaseLock", release, strong.ReleaseLockResponse).applied

status = call("Cluster/GetStatus", cluster.GetStatusRequest(), cluster.GetStatusResponse)
assert [node.status for node in status.nodes] == ["alive"]

assert failure(*get, on=grpc.secure_channel(address, tls)) == ("UNAUTHENTICATED",) * 2
large = cache.SetRequest(key=key, value={"data": bytes(20 * 2**20)})
assert failure("Cache/Set", large, cache.SetResponse) == ("RESOURCE_EXHAUSTED", "TOO_LARGE")
print("ok")
