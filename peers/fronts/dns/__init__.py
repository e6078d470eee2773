"""The registry as a name server, for programs that can only resolve names."""

from ._front import DnsFront as DnsFront
from ._records import DnsOffer as DnsOffer
from ._responder import DnsResponder as DnsResponder
