"""Access over HTTP: tokens, certificates, scopes, and the log of changes."""

from ._authentication import Authenticator as Authenticator
