"""`make chaos`: six real peers under random faults, judged from outside by the manual's promises.

It imports only the standard library, and knows a peer by its command and its HTTP interfaces.

    __main__   the options, and a run: rounds of faults, each followed by a wait for agreement
    hosts      network namespaces, disks and processes
    clocks/    lets hours pass, and a host sleep
    faults     what happens to the hosts in a round
    clients    services, writers of keys and readers
    interfaces their requests in the native, Eureka and Consul interfaces
    agreement  the wait at the end of a round
    history    what was asked, answered and done to the hosts
    checker    which answers break a promise

`simulated` is a separate program, which imports Gossamer and runs such rounds on a virtual clock.
"""
