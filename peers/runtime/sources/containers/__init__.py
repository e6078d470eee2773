"""Containers of an engine with Docker's API, such as Podman and Docker."""

from ._engine import ContainerSource as ContainerSource
from ._options import EngineOptions as EngineOptions, read_engine as read_engine
from ._registrator_variables import offers_of as offers_of, share_ports as share_ports
