"""One blocking interface to each HTTP library, with its default pool; threads may share it."""

import ssl
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib import import_module

from anyio.from_thread import start_blocking_portal

LIBRARIES = (
    "httpx",
    "httpx-asyncio",
    "httpx-trio",
    "httpx2",
    "httpx2-asyncio",
    "requests",
    "aiohttp",
)
# httpx and httpx2 share their adapter, so one is blocking here and the other async.
ONE_OF_EACH = "httpx", "httpx2-asyncio", "requests", "aiohttp"


@contextmanager
def open_client(name, peer, certificate, **options):
    """Yield a client, which is the library's own if `peer` is None.

    httpx reads its certificates from `SSL_CERT_FILE`, so set that to `certificate` too.
    """
    library, _, loop = name.partition("-")
    client_class = {"requests": _Requests, "aiohttp": _Aiohttp}.get(library)
    client_class = client_class or (_AsyncHttpx if loop else _Httpx)
    with ExitStack() as stack:
        client = client_class(library, stack, str(certificate))
        if isinstance(client, _AsyncClient):
            client.portal = stack.enter_context(start_blocking_portal(loop or "asyncio"))
        client.open(peer, options)
        yield client


class _Client:
    """`call` returns the body; without `timeout`, the user has set none."""

    def __init__(self, library, stack, certificate):
        self.library = import_module(library)
        self._contrib = import_module(f"gossamer.contrib.{library}")
        self._stack = stack
        self._certificate = certificate

    def call(self, method, url="http://orders/", body=None, timeout=None):
        return self._send(method, url, body, timeout)

    def repeat(self, url, count, timeout=None):
        for _ in range(count):
            self._send("GET", url, None, timeout)

    def statistics(self):
        [counters] = self.adapter.statistics().values()
        return counters


class _AsyncClient(_Client):
    def call(self, method, url="http://orders/", body=None, timeout=None):
        return self.portal.call(self._send, method, url, body, timeout)

    def repeat(self, url, count, timeout=None):
        async def send_all():
            for _ in range(count):
                await self._send("GET", url, None, timeout)

        self.portal.call(send_all)

    def _enter(self, session):
        self.session = self._stack.enter_context(self.portal.wrap_async_context_manager(session))


class _Httpx(_Client):
    def open(self, peer, options):
        self.adapter = peer and self._contrib.transport(peer, **options)
        self.session = self._stack.enter_context(self.library.Client(transport=self.adapter))

    def _send(self, method, url, body, seconds):
        return self.session.request(method, url, content=body, timeout=seconds).content


class _AsyncHttpx(_AsyncClient):
    def open(self, peer, options):
        self.adapter = peer and self._contrib.async_transport(peer, **options)
        self._enter(self.library.AsyncClient(transport=self.adapter))

    async def _send(self, method, url, body, seconds):
        return (await self.session.request(method, url, content=body, timeout=seconds)).content


class _Requests(_Client):
    def open(self, peer, options):
        self.adapter = peer and self._contrib.session(peer, **options)
        self.session = self._stack.enter_context(self.adapter or self.library.Session())

    def _send(self, method, url, body, seconds):
        send = partial(self.session.request, verify=self._certificate)
        return send(method, url, data=body, timeout=seconds).content


class _Aiohttp(_AsyncClient):
    def open(self, peer, options):
        def create_session():
            self.adapter = peer and self._contrib.connector(peer, **options)
            return self.library.ClientSession(connector=self.adapter)

        self._context = ssl.create_default_context(cafile=self._certificate)
        self._enter(self.portal.call(create_session))

    async def _send(self, method, url, body, seconds):
        options = {"data": body, "ssl": self._context}
        if seconds is not None:
            options["timeout"] = self.library.ClientTimeout(sock_read=seconds)
        async with self.session.request(method, url, **options) as response:
            return await response.read()
