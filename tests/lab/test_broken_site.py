"""Two real regions behind the shipped nginx template, watched by `info` and a real Prometheus."""

import shlex
import sys
from contextlib import closing
from functools import partial
from http.client import HTTPConnection

import pytest
from real.command_line import GOSSAMER
from real.namespaces import needs_namespaces
from real.needed import needs, outside_ci
from real.processes import eventually
from samples.keys import key, ring
from vendors.eureka_programs import ROOT, Program, ends
from vendors.gateway_programs import find_program
from vendors.prometheus_program import PrometheusServer

from gossamer.peers import write_key_file

pytestmark = [*needs_namespaces(), needs("prometheus"), outside_ci, pytest.mark.extras]

LIMIT = 120.0
NGINX = find_program("nginx-resolve")
ALERT = "GossamerServiceFailedOver"
APPLICATION = """
import itertools, os, sys
import uvicorn
from fastapi import FastAPI, Response
from gossamer import PeerConfig
from gossamer.contrib.asgi import lifespan

region, seed, fault = sys.argv[1:]
app = FastAPI(lifespan=lifespan(PeerConfig(join=[seed]), "orders", port=8080))
requests = itertools.count()

@app.get("/")
async def work():
    return Response(region, 500 if os.path.exists(fault) and next(requests) % 10 else 200)

uvicorn.run(app, host="0.0.0.0", port=8080, access_log=False)
"""


class Sites:
    """Each region has a bridge and two servers without a health check; three hosts call in `eu`."""

    def __init__(self, lab, directory):
        self._lab, self._directory = lab, directory
        self.fault = directory / "eu.fault"
        self._bridges = self._start_bridges()
        self.eu = self._bridges["eu"]
        self._servers = {host: self._start_server(host, "eu") for host in lab.hosts(2)}
        for host in lab.hosts(2):
            self._start_server(host, "us")
        assert self.eu.gossamer("traffic", "orders", "--failover", "us").code == 0
        eventually(lambda: self._count_instances() == 4, LIMIT, pause=0.5)
        self.gateways = dict.fromkeys(lab.hosts(3), "127.0.0.1")
        """The address of the gateway, by the host that calls it."""
        self.responses = []

    def _start_bridges(self):
        key_file = self._directory / "bridges.key"
        write_key_file(key_file, ring(key(1)))
        hosts = {"eu": self._lab.host(), "us": self._lab.host()}
        return {
            region: host.peer(
                region, "--region", region, "--routed", "--http", f"{host.address}:8761",
                "--bridge", f"{host.address}:7950", "--bridge-key-file", str(key_file),
                "--bridge-join", f"{hosts['eu'].address}:7950",
            )
            for region, host in hosts.items()
        }  # fmt: skip

    def _start(self, host, name, *command):
        return ends(self._lab.stack, Program(host.directory, name, [*host.prefix, *command]))

    def _start_server(self, host, region):
        arguments = region, self._bridges[region].host.seed, self._directory / f"{region}.fault"
        return self._start(host, "orders", sys.executable, "-P", "-c", APPLICATION, *arguments)

    def _count_instances(self):
        return len(self.eu.ask("GET", "/v1/services/orders?region=*")[1].get("instances", ()))

    def start_nginx(self, host, address):
        """Run the shipped template on a host; only the address at which it listens may differ."""
        template, rendered, main, pid = (
            host.directory / name for name in ("orders.j2", "orders.conf", "main.conf", "nginx.pid")
        )
        shipped = (ROOT / "deploy/nginx/orders.conf.j2").read_text()
        template.write_text(shipped.replace("listen 127.0.0.1", f"listen {address}"))
        main.write_text(
            f"daemon off; pid {pid}; events {{}} http {{ access_log off; include {rendered}; }}"
        )
        nginx = NGINX, "-p", str(host.directory), "-e", "stderr", "-c", str(main)
        render = *GOSSAMER, "render", template, rendered, "--http", self.eu.http
        host.run(*render, "--once").check_returncode()
        self._lab.stack.callback(self._start(host, "nginx", *nginx).stop)
        eventually(pid.exists, LIMIT)
        self._start(host, "render", *render, "--reload", f"{shlex.join(nginx)} -s reload")

    def start_prometheus(self):
        """Scrape one peer, and evaluate the shipped rules with their delays."""
        job = {"job_name": "gossamer", "static_configs": [{"targets": [self.eu.http]}]}
        config = {
            "rule_files": [str(ROOT / "deploy/prometheus/gossamer.rules.yml")],
            "scrape_configs": [{**job, "scrape_interval": "15s"}],
        }
        server = ends(self._lab.stack, PrometheusServer(self._directory, config, self.eu.host))
        eventually(lambda: server.healthy("gossamer"), LIMIT, pause=0.5)
        return server

    def restart_in_turn(self):
        for host, server in self._servers.items():
            server.process.terminate()
            self.call_until(lambda process=server.process: process.poll() is not None)
            self.call_until(lambda: self._count_instances() == 3)
            self._servers[host] = self._start_server(host, "eu")
            self.call_until(lambda: self._count_instances() == 4)

    def call_until(self, condition, limit=LIMIT):
        """Call from all hosts, up to 30 times a second; return the verdicts of `info` meanwhile."""
        verdicts = []

        def call():
            for host, address in [*self.gateways.items()] * 3:
                self.responses.append(host.call(partial(get, address)))
            verdicts.append(self.verdict())
            return condition()

        eventually(call, limit, pause=0.3)
        return verdicts

    def verdict(self):
        return self.eu.gossamer("info").out.splitlines()[0]

    def is_served_by(self, region):
        return set(self.responses[-9:]) == {(200, region)}


def get(address):
    with closing(HTTPConnection(address, 8000, timeout=30)) as connection:
        connection.request("GET", "/")
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_a_broken_site_fails_over_visibly_and_a_rolling_restart_does_not(lab, tmp_path):
    sites = Sites(lab, tmp_path)
    for host, address in sites.gateways.items():
        sites.start_nginx(host, address)
    prometheus = sites.start_prometheus()
    sites.restart_in_turn()
    sites.call_until(lambda: sites.is_served_by("eu"))
    assert not prometheus.has(f'count_over_time(ALERTS{{alertname="{ALERT}"}}[1h])')

    sites.fault.touch()
    sites.call_until(lambda: sites.is_served_by("us"))
    sites.responses.clear()
    verdicts = sites.call_until(lambda: (ALERT, "") in prometheus.firing(), 240)
    assert all("1 service has failed over to region us" in verdict for verdict in verdicts), set(
        verdicts
    )
    assert sites.responses.count((200, "us")) > 0.8 * len(sites.responses)

    sites.fault.unlink()
    sites.call_until(lambda: sites.is_served_by("eu") and "all is well" in sites.verdict())


def test_callers_that_share_one_gateway_fail_over_and_return(lab, tmp_path):
    sites = Sites(lab, tmp_path)
    gateway = lab.host()
    sites.start_nginx(gateway, gateway.address)
    sites.gateways = dict.fromkeys(sites.gateways, gateway.address)
    sites.call_until(lambda: sites.is_served_by("eu"))
    sites.fault.touch()
    sites.call_until(lambda: sites.is_served_by("us"))
    assert "1 service has failed over to region us" in sites.verdict()
    sites.fault.unlink()
    sites.call_until(lambda: sites.is_served_by("eu") and "all is well" in sites.verdict())
