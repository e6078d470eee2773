# The retries of all routes in traefik.yml, which cannot define middlewares itself.

http:
  middlewares:
    # If an instance accepts no connection, try the next one in turn.  Under load, that may be the
    # same one, so try often.
    retry-connections:
      retry:
        attempts: 20
        timeout: 5s
    # If an instance has got the request and does not respond, try another one.  A request that is
    # sent twice may take effect twice, so Traefik does not repeat a POST or PATCH.
    retry-responses:
      retry:
        attempts: 3
        status: ["502", "504"]
        disableRetryOnNetworkError: true
        # For this, Traefik first reads each body into memory, and refuses a larger one with 413.
        maxRequestBodyBytes: 2097152
