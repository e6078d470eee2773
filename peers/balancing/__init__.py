"""Client-side load balancing: the policies, and the balancer that learns from calls."""
