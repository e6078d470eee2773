"""Nacos' naming and configuration, for clients of all its versions."""

from ._config_store import Setting as Setting, Settings as Settings
from ._front import NacosFront as NacosFront
from ._naming import Naming as Naming, Service as Service
