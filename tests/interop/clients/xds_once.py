"""Calls each service once, with gRPC: `xds_once.py SERVICE...`.

It prints a line for each: the name of the instance that answered, or what failed.
"""

import sys
from urllib.parse import quote

import grpc

for service in sys.argv[1:]:
    with grpc.insecure_channel(f"xds:///{quote(service)}") as channel:
        try:
            found = channel.unary_unary("/test/name")(b"", timeout=20).decode()
        except grpc.RpcError as error:
            found = f"failed: {error.code().name}: {error.details()!r}"
    sys.stdout.write(f"{found}\n")
