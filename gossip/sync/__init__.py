"""Push-pull sync over streams, and the anti-entropy that starts it."""

from ._anti_entropy import Contacts as Contacts, Repair as Repair
from ._fetches import Fetches as Fetches, Missing as Missing
from ._open_exchanges import SILENCE as SILENCE, Exchanges as Exchanges, explain as explain
from ._push_pull import Knowledge as Knowledge, SyncExchange as SyncExchange
