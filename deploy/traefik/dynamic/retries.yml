# The retries of all routes in traefik.yml, which cannot define middlewares itself.

http:
  middlewares:
    # If an instance accepts no connection, try the next one in turn.  Under load, that may be the
    # same one, so try often.
    # Add neither `timeout` nor `status`: with them, many versions of Traefik 3.7 respond with 200
    # to a request that has failed.
    retry-connections:
      retry:
        attempts: 20
