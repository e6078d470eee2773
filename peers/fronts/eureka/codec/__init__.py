"""Eureka's instances, which its front and the import share.

`encodings` has XML and JSON. It is not imported here, since an idle peer needs no XML parser.
"""

from ._instances import (
    INT_MOST as INT_MOST,
    LONG_MOST as LONG_MOST,
    Document as Document,
    EurekaRegistration as EurekaRegistration,
    changed_at as changed_at,
    clean_whole as clean_whole,
    echoes_lease as echoes_lease,
    is_held_up as is_held_up,
    is_listed as is_listed,
    read_instance as read_instance,
    read_known as read_known,
    read_status as read_status,
    renewal_interval as renewal_interval,
    sent_ip as sent_ip,
    show_instance as show_instance,
    vip_addresses as vip_addresses,
    with_held_up as with_held_up,
)
