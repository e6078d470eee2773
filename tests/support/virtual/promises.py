"""The promises of `failure-model.md` that tests of whole meshes check, and their limits.

Both are in the words of that page.
"""

AGREE = "Every peer responds, and connected peers agree"
KEPT = "An acknowledged registration is not lost while its owner lives"
ENDED = "An instance that was deregistered does not come back"
LIVES = "A reachable peer does not stay dead in any view"
APART = "Meshes merge only if you join them"
NAME = "Only one process at a time has a name"
REPORTED = "Every detected fault is reported"
BOUNDED = "Nothing grows without bound"
READY = "A response that is not degraded shows what the peer has received"
LATER = "The later decision wins"
COPIES = "Copies that exist are used"
NEW_HOST = "A peer with an empty disk revives no instance"
BROADCAST = "A process gets each [broadcast]"
FRESH = "A fresh peer shows the same as one that has run all along"
# In the words of kv.md.
ONE_WRITER = "Of all writers with one stamp, exactly one succeeds"

ALL = (AGREE, KEPT, ENDED, LIVES, APART, NAME, REPORTED, BOUNDED, READY, LATER, COPIES, NEW_HOST)
ALL += (BROADCAST, FRESH)

UNSHARED = "A change that only its owner has is lost with the owner's disk"
BACKUP = "A backup restores old state"
LATER_PROCESS = "A peer can lose its stored instances to a second process with its name"
TWO_PROCESSES = "While two processes have one name"
NOOPS = "A decision that changed nothing stays at its peer"
CLOCKS = "Clocks order the changes on two sides of a partition"
ADDRESSES = "Peers find each other only at addresses that they know"
UNKNOWN = "A peer misses only members that it knows"
FOLLOWERS = "Seeds decide to which mesh a peer belongs"
MOVED = "A peer that moves between meshes"

LIMITS = (
    UNSHARED, BACKUP, LATER_PROCESS, TWO_PROCESSES, NOOPS, CLOCKS, ADDRESSES,
    UNKNOWN, FOLLOWERS, MOVED,
)  # fmt: skip
