"""The guide to settings works as written, in every worker of each kind of server."""

import os
import re
import signal
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection

import pytest
from manual import code_blocks, manual_page, named_files
from real.namespaces import inside, needs_namespaces
from real.needed import outside_ci, sampled
from real.processes import eventually
from real.shells import shells_in

pytestmark = [*needs_namespaces(), pytest.mark.extras, pytest.mark.long]

PAGE = manual_page("live-settings.md")
START_PEER, GUNICORN, RESTORE = (block.strip() for block in code_blocks(PAGE, ""))
PUBLISH, CHANGE_FLAG, FILL_CACHE, CHANGE_PRICE, WRITE_BAD_VALUE = code_blocks(PAGE, "console")
SERVERS = {
    "preload": GUNICORN,
    "gunicorn": GUNICORN.replace(" --preload", ""),
    "uvicorn": re.search(r"`(uvicorn .*?)`", PAGE.read_text())[1],
}
WAYS = [f"{server} {handle}" for server in SERVERS for handle in ("embedded", "attached")]
WORKERS = 2
LIMIT = 90
OLD = 200, "old checkout, 20 per page\n"
NEW = 200, "new checkout, 50 per page\n"
UNKNOWN = 503, "no valid value of store/settings is known\n"
# The only additions to the page's programs: each response names its worker.
WORKER_HEADERS = {
    "store.py": """
import os
@app.after_request
def name_worker(response):
    response.headers["Worker"] = os.getpid()
    return response
""",
    "store_asgi.py": """
import os
@app.middleware("http")
async def name_worker(request, call_next):
    response = await call_next(request)
    response.headers["Worker"] = str(os.getpid())
    return response
""",
}


def save_files(directory, handle):
    files = named_files(PAGE)
    [files["settings.json"]] = code_blocks(PAGE, "json")
    routes = files["store.py"][files["store.py"].index("@app.get") :]
    files["store_asgi.py"] += routes.replace("<product>", "{product}")
    for name, header in WORKER_HEADERS.items():
        files[name] += header
        if handle == "attached":
            attaching = "from gossamer.client import attach\nconfig = attach()"
            files[name], replaced = re.subn("config = .*", attaching, files[name])
            assert replaced == 1
    for name, text in files.items():
        (directory / name).write_text(text)


def get_concurrently(path):
    """Return the status and body of a response from each worker that took a request, by pid."""
    responses = {}
    with suppress(ConnectionError), ExitStack() as stack:
        connections = [HTTPConnection("127.0.0.1", 8000, timeout=LIMIT) for _ in range(8)]
        for connection in connections:
            stack.enter_context(closing(connection)).request("GET", path)
        for connection in connections:
            with closing(connection), connection.getresponse() as response:
                responses[response.getheader("Worker")] = response.status, response.read().decode()
    return responses


class Workers:
    """Calls each worker of the page's server."""

    def __init__(self, network):
        self._network = network

    def _responses(self, path):
        responses = {}

        def has_all():
            responses.update(inside(self._network, partial(get_concurrently, path)))
            return len(responses) >= WORKERS

        eventually(has_all, LIMIT)
        return responses

    def get(self, path):
        """Return the distinct responses of all workers."""
        return set(self._responses(path).values())

    def wait_for(self, path, expected, *, meanwhile):
        def has_changed():
            responses = self.get(path)
            assert responses <= {expected, meanwhile}
            return responses == {expected}

        eventually(has_changed, LIMIT, what=expected)

    def replace_one(self):
        os.kill(int(min(self._responses("/checkout"))), signal.SIGKILL)


@pytest.mark.parametrize("way", sampled(WAYS, in_ci=["preload embedded", "uvicorn embedded"]))
def test_all_workers_follow_the_settings_and_never_use_defaults(way, tmp_path):
    kind, handle = way.split()
    save_files(tmp_path, handle)

    def start_peer():
        shell = open_shell()
        shell.type(START_PEER)
        eventually(lambda: "alive" in user.run("gossamer members"), LIMIT, pause=0.5)
        return shell

    with shells_in(tmp_path) as open_shell:
        user, server = open_shell(), open_shell()
        workers = Workers(user.network)
        peer = start_peer()
        user.follow(PUBLISH)
        peer.kill()

        server.type(SERVERS[kind])
        assert workers.get("/checkout") == {UNKNOWN}
        peer = start_peer()
        workers.wait_for("/checkout", OLD, meanwhile=UNKNOWN)

        user.follow(CHANGE_FLAG)
        workers.wait_for("/checkout", NEW, meanwhile=OLD)

        watch_errors = server.output().count("cannot follow")
        user.follow(FILL_CACHE)
        assert workers.get("/prices/tea") == {(200, "3\n")}
        user.follow(CHANGE_PRICE)
        workers.wait_for("/prices/tea", (200, "4\n"), meanwhile=(200, "3\n"))

        (tmp_path / "settings.json").write_text('{"new_chekout": true}')
        refusal = user.run(PUBLISH.splitlines()[0].removeprefix("$ "))
        assert "new_chekout" in refusal
        assert "Wrote" not in refusal

        user.follow(WRITE_BAD_VALUE)
        first_stamp = re.findall(r"\b[0-9a-f]{32}\b", user.output())[-1]
        assert workers.get("/checkout") == {NEW}
        assert "ignoring the new value of store/settings" in server.output()
        workers.replace_one()
        workers.wait_for("/checkout", NEW, meanwhile=UNKNOWN)
        user.run(RESTORE.replace("STAMP", first_stamp))
        workers.wait_for("/checkout", OLD, meanwhile=NEW)
        # Each retry of a watch clears the cache, which would look like an invalidation.
        assert server.output().count("cannot follow") == watch_errors

        peer.kill()
        assert workers.get("/checkout") == {OLD}


@outside_ci
def test_the_first_read_of_the_guide_to_keys_tells_unknown_from_unset(tmp_path):
    [block] = (block for block in code_blocks(manual_page("kv.md"), "python") if "reasons" in block)
    program = block.replace("10.0.0.7", "127.0.0.1")
    (tmp_path / "read.py").write_text(program + "print('host', host)")
    save_files(tmp_path, "embedded")
    with (tmp_path / "store.py").open("a") as store:
        reading = program.partition("as peer:\n")[2]
        store.write(f"@app.get('/host')\ndef read_host():\n{reading}    return host\n")

    with shells_in(tmp_path) as open_shell:
        user, server = open_shell(), open_shell()
        workers = Workers(user.network)
        server.type(GUNICORN)
        [failure] = workers.get("/host")
        assert failure[0] == 500
        assert "RuntimeError: app/host is not known yet" in server.output()

        open_shell().type(START_PEER)
        workers.wait_for("/host", (200, "localhost"), meanwhile=failure)
        user.run("gossamer kv put app/host db.internal")
        assert "host db.internal" in user.run("python read.py")
