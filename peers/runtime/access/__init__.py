"""Access over HTTP: tokens, certificates, scopes, and the log of changes."""

from ._gatekeeper import Gatekeeper as Gatekeeper
