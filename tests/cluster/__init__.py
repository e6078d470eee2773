"""`python -m tests.cluster`: the image and the chart on real kubelets, judged by pods' calls.

It needs root, and runs in namespaces and cgroups of its own, which it removes at the end.

    __main__     the options, and the namespaces
    isolation    the cgroups, and the mounts that protect the host
    images       a base image from this Python, and the images of this version and the last one
    cluster      etcd, the control plane and CoreDNS; nodes with containerd, kubelet and kube-proxy
    story        what the two stories share
    one_node     upgrades, changes and cold starts, and which calls may fail meanwhile
    three_nodes  rollouts, and the removal and the loss of a node
    programs     what the pods run
    objects      makes and reads objects of Kubernetes
    shell        runs programs
"""
