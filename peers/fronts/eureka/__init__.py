"""Eureka: `codec` has its formats, and `server` answers its clients."""
