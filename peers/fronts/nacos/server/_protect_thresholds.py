"""The protect thresholds of services: keys such as `nacos-protect/public/DEFAULT_GROUP/orders`."""

from hashlib import sha256

from gossamer.peers.fronts.nacos.codec import PUBLIC, registry_name
from gossamer.peers.model import KV_KEY_BYTES, SERVICE_LENGTH, BadInput, check_name
from gossamer.peers.model.api import KeyValueAccess

from ._naming import Service

_PREFIX = "nacos-protect"


class ProtectThresholds:
    """The settings of services, which few users have."""

    def __init__(self, kv: KeyValueAccess, *, own: KeyValueAccess | None = None) -> None:
        """`kv` checks the rights of the present caller; lists are read with `own`."""
        self._kv = kv
        self._own = own or kv

    def protect_threshold(self, service: Service) -> float:
        """Return the share of healthy instances at which all count as healthy; 0 for none."""
        found = self._own.get(_key(service))
        try:
            return 0.0 if found is None else _read_share(found.text)
        except ValueError:
            return 0.0  # another program has written it

    def protect(self, service: Service, share: str) -> None:
        """Set the protect threshold; raises `BadInput`, and the errors of `kv.put`."""
        try:
            _read_share(share)
        except ValueError:
            raise BadInput(
                "protectThreshold", "protectThreshold must be a number from 0 to 1"
            ) from None
        if float(share):
            self._kv.put(_key(service), share)
        else:
            self._kv.delete(_key(service))


def _read_share(text: str) -> float:
    share = float(text)
    if not 0 <= share <= 1:
        raise ValueError
    return share


def _key(service: Service) -> str:
    name = check_name("serviceName", registry_name("", service.name), SERVICE_LENGTH)
    start = f"{_PREFIX}/{service.namespace or PUBLIC}/"
    key = f"{start}{service.group}/{name}"
    return key if len(key.encode()) <= KV_KEY_BYTES else start + sha256(key.encode()).hexdigest()
