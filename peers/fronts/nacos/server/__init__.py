"""Nacos' naming and configuration, for clients of all its versions."""

from ._front import NacosFront as NacosFront
from ._naming import Naming as Naming, Service as Service
from ._settings import Setting as Setting, Settings as Settings
