"""Random histories of instances at several whole peers that differ, on a virtual clock.

Each peer has its own settings, release and keys. Clients register, edit and renew each instance at
any of them, while peers restart and are cut off. No peer may end or set a record aside, the writes
must stop, and all peers and a fresh one must agree.

`operator_history.py` knows what each instance must look like, since only one peer has it. Here that
depends on races, so the peers are compared with each other.

    plans.py       what decides a run, and the plan of each seed
    site.py        starts the peers, and takes the steps; add a method there, and its name to a plan
    invariants.py  what must hold after the last step
    runs.py        runs a plan, and shrinks it
"""
