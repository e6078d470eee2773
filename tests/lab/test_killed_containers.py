"""A killed program at another address than its peer's loses its calls long before its lease."""

import sys

import pytest
from real.namespaces import needs_namespaces
from real.processes import eventually, throughout

pytestmark = [*needs_namespaces(), pytest.mark.long]

# It breaks its stream at the first line of input, as a proxy between it and its peer would.
PROGRAM = """
import http.client, json, socket, sys
from gossamer.peers.inputs.routes import instance_topic
peer, address, name, port = *sys.argv[1:4], int(sys.argv[4])
server = socket.create_server((address, port))
stream = http.client.HTTPConnection(peer)
body = json.dumps({"add": [instance_topic("carts", name, address, port)]})
stream.request("POST", "/v1/follow", body, {"Content-Type": "application/json"})
response = stream.getresponse()
assert any(b'"synced"' in line for line in response)
print("ready", flush=True)
input()
response.close(), stream.close()
input()
"""


def test_a_closed_or_silent_port_marks_and_an_open_one_does_not(lab):
    node, pod = lab.hosts(2)
    api = f"{node.address}:8761"
    peer = node.peer("node", "--http", api)

    def failing():
        instances = peer.ask("GET", "/v1/services/carts")[1]["instances"]
        return {each["id"] for each in instances if each.get("failing_requests") == "refused"}

    programs = {}
    for port, name in enumerate(["killed", "removed"], 8080):
        peer.register("carts", name, address=pod.address, port=port, ttl=600)
        command = sys.executable, "-c", PROGRAM, api, pod.address, name, str(port)
        programs[name] = program = lab.stack.enter_context(pod.start(*command))
        assert program.stdout.readline() == "ready\n", program.stderr.read()

    programs["killed"].kill()
    eventually(lambda: failing() == {"killed"}, 10)
    print(file=programs["removed"].stdin, flush=True)
    throughout(lambda: failing() == {"killed"}, 1)
    lab.cut([node], [pod])
    eventually(lambda: failing() == {"killed", "removed"}, 30)
