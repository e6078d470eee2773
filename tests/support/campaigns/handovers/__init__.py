"""Routine operations on whole peers, judged at every change at every peer, on a virtual clock.

The operator follows the manual. So at each ready peer, newcomers included:

- a healthy instance is `UP` with its values, and a key has its acknowledged value;
- it gets calls, by name and from DNS, Consul and Eureka, unless its peer is down and has not
  declared a restart: then one without a lease is only a last resort;
- a permanent instance with checks whose peer has gone is also a last resort until its new owner
  has run them, for at most a second;
- an instance that is drained, sick or deregistered is not listed, and a deleted key is absent.

A wrong response is a `Gap`. Only a rule of the manual excuses it, or for a bounded time a mark
that its client can see.

    plans.py       what decides a run, and the plan of each seed
    hosts.py       starts and stops peers, and sends them requests
    clients.py     writes the entries, renews them, and fails over
    operations.py  the manual's procedures; add a method here, and its name to `STEPS`
    upkeep.py      those that move stored data, for fixed plans
    fronts.py      asks DNS, Consul and Eureka which instances get calls
    judge.py       what each entry must look like, and the gaps
    runs.py        runs a plan, and shrinks it
"""
