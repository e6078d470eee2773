"""Eureka's REST interface: a mount under /eureka/ and /eureka/v2/."""

from ._mount import BesideEureka as BesideEureka, EurekaMount as EurekaMount
