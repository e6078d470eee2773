"""A gRPC server that waits for its listener from xDS: `xds_server.py ADDRESS`."""

import sys
from concurrent.futures import ThreadPoolExecutor

import grpc

server = grpc.server(ThreadPoolExecutor(2), xds=True)
handlers = {"name": grpc.unary_unary_rpc_method_handler(lambda *_: b"served")}
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test", handlers)])
server.add_secure_port(sys.argv[1], grpc.xds_server_credentials(grpc.insecure_server_credentials()))
server.start()
server.wait_for_termination()
