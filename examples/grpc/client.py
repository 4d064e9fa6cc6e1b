"""Uses Orlop over gRPC. With `pip install grpcio protobuf` and protoc, or Debian's python3-grpcio,
python3-protobuf and protobuf-compiler:

    protoc -I ../../schemas/proto --python_out=. ../../schemas/proto/orlop/v1/*.proto
    orlop serve --grpc-port 7702
    python3 client.py 127.0.0.1:7702

Set ORLOP_TOKEN if the node requires a token. With grpcio-tools, `--grpc_python_out` also generates
a CacheStub, which takes the place of `method` below.
"""
import os
import sys

import grpc
from orlop.v1 import cache_pb2 as cache
from orlop.v1 import types_pb2 as types

channel = grpc.insecure_channel(sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:7702")
token = os.environ.get("ORLOP_TOKEN")
options = {"timeout": 30, "metadata": [("authorization", f"Bearer {token}")] if token else []}


def method(name, kind=channel.unary_unary):
    request, response = getattr(cache, f"{name}Request"), getattr(cache, f"{name}Response")
    return kind(f"/orlop.v1.Cache/{name}", request.SerializeToString, response.FromString)


value = types.Value(data=b"hello", encoding=types.ENCODING_TEXT)
method("Set")(cache.SetRequest(key=b"greeting", value=value, ttl_ms=60_000), **options)

request = cache.BatchGetRequest(keys=[b"greeting", b"missing"], consistency="CONSISTENCY_QUORUM")
for response in method("BatchGet")(request, **options).responses:
    if response.HasField("error"):
        print(response.error.message)
    else:
        print(response.value.data.decode() if response.found else "not found")

for page in method("Scan", channel.unary_stream)(cache.ScanRequest(prefix="greet"), **options):
    for key in page.keys:
        print("key:", key.decode())

try:
    method("Increment")(cache.IncrementRequest(key=b"greeting"), **options)
except grpc.RpcError as error:
    print(error.code().name, dict(error.trailing_metadata()).get("orlop-status"))
