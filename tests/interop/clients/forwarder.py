"""Forwards each request to an instance of `orders` that a client of Eureka or Nacos finds.

forwarder.py eureka|nacos SERVER PORT
"""

import asyncio
import random
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import urlopen

registry, server, port = sys.argv[1:]

if registry == "eureka":
    from py_eureka_client.eureka_client import EurekaClient

    eureka = EurekaClient(
        eureka_server=f"http://{server}/eureka/",
        should_register=False,
        instance_host="127.0.0.1",
        instance_ip="127.0.0.1",
        renewal_interval_in_secs=1,
    )
    asyncio.run(eureka.start())

    def call():
        return asyncio.run(eureka.do_service("orders", "/")).encode()

else:
    from nacos import NacosClient

    nacos = NacosClient(server, logDir=".")

    def call():
        hosts = nacos.list_naming_instance("orders", healthy_only=True)["hosts"]
        return urlopen("http://{ip}:{port}/".format_map(random.choice(hosts))).read()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + call())


HTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()
