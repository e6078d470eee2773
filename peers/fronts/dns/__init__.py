"""The registry as a name server, for programs that can only resolve names."""

from gossamer._libraries import needs

with needs("dnspython"):
    from ._front import DnsFront as DnsFront
    from ._records import DnsOffer as DnsOffer
    from ._responder import DnsResponder as DnsResponder
