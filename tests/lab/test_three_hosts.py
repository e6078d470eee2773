"""The tutorial "Three hosts", typed as written on hosts with its names and addresses."""

import json
import re
import shutil
import time
from urllib.request import ProxyHandler, build_opener

import pytest
from manual import code_blocks, manual_page, named_files
from real.namespaces import needs_namespaces
from real.needed import needs
from real.processes import START_LIMIT, eventually, meanwhile
from real.shells import shell_on
from samples.certificates import identity

pytestmark = [*needs_namespaces(), needs("curl", "node"), pytest.mark.long, pytest.mark.extras]

PAGE = manual_page("three-hosts.md")


def hosts_of_the_page(lab):
    network = lab.network()
    hosts = [lab.host(f"web-{number}", network, gateway=False) for number in (1, 2, 3)]
    for host, address in zip(hosts, ("10.0.0.7", "10.0.0.8", "10.0.0.9"), strict=True):
        host.interfaces[0].set_addresses(address)
    return hosts


def results(loop):
    """Return the result of each call, without the warnings of its lookup."""
    return re.findall(r"^(shop .*|FAIL)\n", loop.output(), re.MULTILINE)


def await_calls(loop, response, count):
    """Wait until `count` new calls in a row have had this response."""
    start = len(results(loop))
    eventually(
        lambda: results(loop)[start:][-count:] == [response] * count, START_LIMIT, what=response
    )


def get(url):
    with build_opener(ProxyHandler({})).open(url, timeout=START_LIMIT) as response:
        return response.read()


def every_listed_shop_responds():
    """Call all instances a second after their lookup; the page's loop can miss a short gap."""
    try:
        instances = json.loads(get("http://127.0.0.1:8761/v1/services/shop"))["instances"]
        time.sleep(1)
        return [get(f"http://{each['address']}:{each['port']}/") for each in instances] != []
    except OSError:
        return False


def test_a_release_fails_no_call_and_calls_survive_a_dead_host(lab):
    keygen, run, members, start, call, keep_calling, release, outage, forget = code_blocks(PAGE, "")
    (shop,), (released,) = code_blocks(PAGE, "js"), code_blocks(PAGE, "text")
    old, _, new = released.splitlines()
    first, *servers = hosts_of_the_page(lab)
    user, loop = shell_on(lab, first, "user"), shell_on(lab, first, "loop")

    user.run(keygen)
    for host in servers:
        shutil.copy(first.directory / "mesh.key", host.directory)
        for name, program in {**named_files(PAGE), "shop.mjs": shop}.items():
            (host.directory / name).write_text(program)
    for host in (first, *servers):
        shell_on(lab, host, "peer").type(run)
    user.follow(members)

    shells = {host: shell_on(lab, host, "services") for host in servers}
    for shell in shells.values():
        shell.type(start)
    user.follow(call)

    loop.type(keep_calling)
    await_calls(loop, old, 1)
    with meanwhile({"calls succeed": lambda: first.call(every_listed_shop_responds)}):
        for shell in shells.values():
            assert "Error" not in shell.run(release)
        await_calls(loop, new, 3)
    assert "FAIL" not in results(loop)

    servers[-1].interfaces[0].set_carrier(False)
    user.follow(outage)
    await_calls(loop, new, 5)
    assert results(loop).count("FAIL") <= 2
    user.follow(forget)


def test_with_tokens_and_tls_the_programs_need_only_a_variable(lab):
    keygen, _, _, start, *_ = code_blocks(PAGE, "")
    host = hosts_of_the_page(lab)[0]
    for name, program in {**named_files(PAGE), "shop.mjs": code_blocks(PAGE, "js")[0]}.items():
        (host.directory / name).write_text(program)
    (host.directory / "web-1.pem").touch(0o600)
    (host.directory / "web-1.pem").write_bytes(identity("web-1", identity("ca")).pem)
    user, services = shell_on(lab, host, "user"), shell_on(lab, host, "services")
    user.run(f"{keygen}\numask 077; gossamer tokengen ops all > token")
    shell_on(lab, host, "peer").type(
        "gossamer run --key-file mesh.key --http 0.0.0.0:8761 --http-token-file tokens.toml"
        " --http-cert web-1.pem --http-key web-1.pem"
    )
    services.run("export GOSSAMER_TOKEN_FILE=token; gossamer ready --wait 60s")
    services.type(start)
    user.follow("$ curl -s http://10.0.0.7:3000/\nshop v1 -> orders v1")

    services.type("kill $shop; wait $shop; export GOSSAMER_NAMESPACE=staging")
    services.type(start.splitlines()[-1])
    user.follow("$ curl -s http://10.0.0.7:3000/\nError: no instance of orders responds")
