"""Push-pull sync over streams, and the anti-entropy that starts it."""

from ._exchanges import SILENCE as SILENCE, Exchanges as Exchanges, explain as explain
from ._fetches import Fetches as Fetches, Missing as Missing
from ._repair import Contacts as Contacts, Repair as Repair
from ._sync import Knowledge as Knowledge, SyncExchange as SyncExchange
