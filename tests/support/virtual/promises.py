"""The promises of `failure-model.md` that tests of whole meshes check, and their limits.

Both are in the words of that page.
"""

AGREE = "Peers that reach one another agree"
KEPT = "An acknowledged registration is not lost while its owner lives"
ENDED = "An instance that was deregistered does not come back"
LIVES = "A living peer that others can reach does not stay dead in any view"
APART = "Meshes merge only if you join them"
NAME = "Only one process at a time has a name"
REPORTED = "Every such fault is reported"
BOUNDED = "Nothing grows without bound"
READY = "An answer that is not degraded shows what the peer has received"
LATER = "The later decision wins"
COPIES = "Copies that exist are used"
NEW_HOST = "A new host is a new host"
BROADCAST = "A process gets each [broadcast]"
FRESH = "A fresh peer shows the same as one that has run all along"
# In the words of kv.md.
ONE_WRITER = "Of all writers with one stamp, exactly one succeeds"

ALL = (AGREE, KEPT, ENDED, LIVES, APART, NAME, REPORTED, BOUNDED, READY, LATER, COPIES, NEW_HOST)
ALL += (BROADCAST,)

UNSHARED = "A change that only its owner has is lost with the owner's disk"
BACKUP = "A backup brings its own time back"
LATER_PROCESS = "A peer can lose its stored instances to a second process with its name"
TWO_PROCESSES = "While two processes have one name"
NOOPS = "A decision that changed nothing is only at its peer"
CLOCKS = "Clocks order the changes on two sides of a partition"
ADDRESSES = "Peers find each other only at addresses that they know"
UNKNOWN = "A peer misses only members that it knows"
FOLLOWERS = "Seeds decide to which mesh a peer belongs"
MOVED = "A peer that moves between meshes"

LIMITS = (
    UNSHARED, BACKUP, LATER_PROCESS, TWO_PROCESSES, NOOPS, CLOCKS, ADDRESSES,
    UNKNOWN, FOLLOWERS, MOVED,
)  # fmt: skip
