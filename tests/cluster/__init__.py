"""`python -m tests.cluster`: the image and the chart on a real kubelet, judged by a pod's calls.

It needs root, and runs in namespaces and cgroups of its own, which it removes at the end.

    __main__   the options, the namespaces and the cgroups
    images     a base image from this Python, and the images of this version and the last one
    node       etcd, the control plane, containerd, the kubelet, kube-proxy and CoreDNS
    history    what the operator does, and which calls may fail meanwhile
    caller     the pod that looks up and uses compare-and-set
    shell      runs programs
"""
