"""Membership (SWIM and Lifeguard): probes, suspicions, deaths, leaves, and conflicts over names.

Start with _prober.py, which finds failures; then read _probe_results.py, _suspicions.py and
_membership.py, which decide what follows.
"""

from ._clock_skew import ClockWatch as ClockWatch
from ._graceful_leave import Departure as Departure
from ._indirect_probes import Relays as Relays, Responder as Responder
from ._local_member import OwnLife as OwnLife
from ._membership import Channel as Channel, Membership as Membership
from ._name_claims import Claims as Claims, NameVerdict as NameVerdict
from ._name_conflict import Rivalry as Rivalry
from ._overload import Overload as Overload
from ._probe_order import ProbePlanner as ProbePlanner
from ._prober import Prober as Prober
