"""Access over HTTP: tokens, certificates, scopes, and the log of changes."""

from ._access_files import (
    AccessFiles as AccessFiles,
    watch_check_tls as watch_check_tls,
    watch_tls as watch_tls,
    watch_tokens as watch_tokens,
)
from ._authentication import Authenticator as Authenticator
from ._token_file import add_token as add_token
