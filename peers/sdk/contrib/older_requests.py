"""An `HTTPAdapter` with the hooks of requests 2.32.3, whichever version is installed.

Earlier versions never call them, and would connect to the host that DNS has for a service's name.
"""

from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from requests import PreparedRequest, Response, adapters
from requests.utils import DEFAULT_CA_BUNDLE_PATH, select_proxy

# The request that this thread sends, with `verify` and `cert`; `get_connection` gets only its URL.
_sent = ContextVar[tuple[PreparedRequest, Any, Any]]("sent")


class _Backport(adapters.HTTPAdapter):
    def send(
        self,
        request: PreparedRequest,
        stream: bool = False,
        timeout: Any = None,
        verify: Any = True,
        cert: Any = None,
        proxies: Any = None,
    ) -> Response:
        token = _sent.set((request, verify, cert))
        try:
            return super().send(request, stream, timeout, verify, cert, proxies)
        finally:
            _sent.reset(token)

    # Called until 2.31.
    def get_connection(self, url: Any, proxies: Any = None) -> Any:
        if (sent := _sent.get(None)) is None:
            return super().get_connection(url, proxies)
        request, verify, cert = sent
        return self.get_connection_with_tls_context(request, verify, proxies, cert)

    # Called by 2.32.0 and 2.32.1.
    def _get_connection(self, *args: Any, **kwargs: Any) -> Any:
        return self.get_connection_with_tls_context(*args, **kwargs)

    def get_connection_with_tls_context(
        self, request: PreparedRequest, verify: Any, proxies: Any = None, cert: Any = None
    ) -> Any:
        url = request.url or ""
        if not select_proxy(url, proxies):
            where, tls = self.build_connection_pool_key_attributes(request, verify, cert)
            return self.poolmanager.connection_from_host(**where, pool_kwargs=tls)
        for name in "get_connection_with_tls_context", "_get_connection":
            if inherited := getattr(super(), name, None):
                return inherited(request, verify, proxies, cert)
        return super().get_connection(url, proxies)

    def build_connection_pool_key_attributes(
        self, request: PreparedRequest, verify: Any, cert: Any = None
    ) -> Any:
        url = urlsplit(request.url or "")
        where = {"scheme": url.scheme, "host": url.hostname, "port": url.port}
        # As part of the pool's key, these keep a call off connections that were verified less.
        tls = {"cert_reqs": "CERT_REQUIRED" if verify else "CERT_NONE"}
        if verify and url.scheme == "https":
            trusted = DEFAULT_CA_BUNDLE_PATH if verify is True else verify
            tls["ca_cert_dir" if Path(trusted).is_dir() else "ca_certs"] = trusted
        if isinstance(cert, tuple | list):
            tls["cert_file"], tls["key_file"] = cert
        elif cert:
            tls["cert_file"] = cert
        return where, tls


if TYPE_CHECKING or hasattr(adapters.HTTPAdapter, "build_connection_pool_key_attributes"):
    HTTPAdapter = adapters.HTTPAdapter
else:
    HTTPAdapter = _Backport
