"""Push-pull sync over streams, and the anti-entropy that starts it."""

from ._anti_entropy import (
    UNSETTLED as UNSETTLED,
    AntiEntropy as AntiEntropy,
    ContactPings as ContactPings,
)
from ._arrivals import Arrivals as Arrivals
from ._death_confirmations import DeathConfirmations as DeathConfirmations
from ._fetches import Fetches as Fetches, MissingParts as MissingParts
from ._first_copy import FirstCopy as FirstCopy
from ._mass_return import (
    MASS_RETURN as MASS_RETURN,
    MASS_RETURN_LASTS as MASS_RETURN_LASTS,
    MASS_RETURN_PACE as MASS_RETURN_PACE,
)
from ._open_exchanges import SILENCE as SILENCE, Exchanges as Exchanges, explain as explain
from ._push_pull import (
    OUTDATED as OUTDATED,
    SyncContext as SyncContext,
    SyncExchange as SyncExchange,
)
from ._questions import Answerer as Answerer, QuestionCall as QuestionCall, Questions as Questions
from ._snapshots import UnfinishedSnapshots as UnfinishedSnapshots
