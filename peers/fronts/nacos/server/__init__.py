"""Nacos' naming and configuration, for clients of all its versions."""

from ._config_store import ConfigStore as ConfigStore, NacosConfig as NacosConfig
from ._front import NacosFront as NacosFront
from ._naming import Naming as Naming, Service as Service
