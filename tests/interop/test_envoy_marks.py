"""With the real Envoy: a sidecar marks its broken program, and Node and Java call by name."""

import http.client
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

import pytest
from real.needed import needs, only_all
from real.ports import free_port
from real.processes import GOSSAMER, eventually, throughout
from samples.certificates import identity
from samples.service_certificates import issue
from vendors.eureka_programs import CLIENTS
from vendors.xds_programs import ENVOY

LIMIT = 60.0
GUIDE = Path(__file__).parents[2] / "docs/guides/integrate/sidecar.md"


def sidecar_command(hub, service, port, outbound, *flags):
    command = [*GOSSAMER, "sidecar", service, "--port", str(port), "--join", hub.gossip]
    command += ["--bind", "127.0.0.1:0", "--outbound", f"127.0.0.1:{outbound}"]
    return [*command, "--envoy", str(ENVOY), *flags, "--"]


class Orders:
    """One instance under a sidecar."""

    def __init__(self, hub, stack, *flags, tls=None):
        self.hub, self._tls, port = hub, tls, free_port()
        command = sidecar_command(hub, "orders", port, free_port(), "--every", "0.2", *flags)
        server = sys.executable, str(CLIENTS / "breakable_server.py"), str(port)
        process = stack.enter_context(subprocess.Popen([*command, *server]))
        stack.callback(process.terminate)
        eventually(lambda: hub.lookup("orders"), LIMIT)
        self._port = self.instance()["port"]

    def instance(self):
        return self.hub.ask("GET", "/v1/services/orders")[1]["instances"][0]

    def call(self, status, source="127.0.0.1", times=5, **headers):
        """Return the instance after some calls."""
        for _ in range(times):
            plain = http.client.HTTPConnection("127.0.0.1", self._port, LIMIT, (source, 0))
            with closing(plain) as connection:
                if self._tls is not None:
                    connection.connect()
                    name = "orders.service.gossamer"
                    connection.sock = self._tls.wrap_socket(connection.sock, server_hostname=name)
                connection.request("GET", f"/{status}", headers=headers)
                assert connection.getresponse().status == status
        return self.instance()


@pytest.fixture
def stack(peers):
    with ExitStack() as stack:
        yield stack


def mutual_tls(folder):
    """Return the sidecar's flags, and a caller's context."""
    authority = identity("authority")
    flags = issue(folder / "orders", "orders.service.gossamer", authority)
    issue(folder / "web", "web.service.gossamer", authority)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(folder / "web/ca")
    context.load_cert_chain(folder / "web/cert", folder / "web/key")
    return flags, context


@pytest.mark.parametrize("has_tls", [False, pytest.param(True, marks=only_all)])
def test_a_sidecar_marks_a_program_that_fails(peers, stack, tmp_path, has_tls):
    flags, context = mutual_tls(tmp_path) if has_tls else ((), None)
    orders = Orders(peers.start("hub"), stack, *flags, tls=context)
    probe = {"User-Agent": "kube-probe/1.35"}
    throughout(lambda: not (orders.call(500, **probe) | orders.call(404)).get("failing"), 1)

    eventually(lambda: orders.call(500).get("failing_tentative"), LIMIT)
    assert orders.instance()["failing_reason"].endswith("by its sidecar")
    sources = (f"127.0.0.{2 + number % 3}" for number in count())
    eventually(lambda: orders.call(502, next(sources)).get("failing_tentative") is False, LIMIT)
    eventually(lambda: not orders.call(200).get("failing_reason"), LIMIT)


@only_all
def test_the_switch_turns_the_sidecars_marks_off(peers, stack):
    orders = Orders(peers.start("hub"), stack, "--meta", "gossamer-marks=off")
    throughout(lambda: not orders.call(500).get("failing_reason"), 2)


_NODE = """
const { get } = require("node:http");
fetch("http://orders/200").then((response) => {
  console.log(response.status);
  get("http://orders/201", (second) => console.log(second.resume().statusCode));
});
"""
_JAVA = """
import module java.net.http;

void main() throws Exception {
    var request = HttpRequest.newBuilder(URI.create("http://orders/200")).build();
    var discarding = HttpResponse.BodyHandlers.discarding();
    IO.println(HttpClient.newHttpClient().send(request, discarding).statusCode());
    var older = (HttpURLConnection) URI.create("http://orders/201").toURL().openConnection();
    IO.println(older.getResponseCode());
}
"""


@only_all
@pytest.mark.parametrize(
    ("command", "file", "source"),
    [
        pytest.param("env NODE_USE_ENV_PROXY=1 node", "web.cjs", _NODE, marks=needs("node")),
        pytest.param(
            "java -Dhttp.proxyHost=127.0.0.1 -Dhttp.proxyPort=15001",
            "Web.java",
            _JAVA,
            marks=needs("java"),
        ),
    ],
    ids=["node", "java"],
)
def test_a_program_calls_by_name_with_the_guides_settings(
    peers, stack, tmp_path, command, file, source
):
    assert f"-- {command} " in GUIDE.read_text()
    orders, outbound = Orders(peers.start("hub"), stack), free_port()
    (tmp_path / file).write_text(source)
    whole = sidecar_command(orders.hub, "web", "none", outbound)
    whole += [*command.replace("15001", str(outbound)).split(), str(tmp_path / file)]
    done = subprocess.run(whole, capture_output=True, text=True, timeout=3 * LIMIT, check=False)
    assert (done.returncode, done.stdout) == (0, "200\n201\n"), done.stderr
