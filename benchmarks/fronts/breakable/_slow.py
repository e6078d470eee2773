"""A WSGI application that responds after the seconds in its query, with its master's pid."""

import os
import time


def app(environ, start_response):
    """Sleep, and respond."""
    time.sleep(float(environ["QUERY_STRING"] or 0))
    start_response("200 OK", [])
    return [str(os.getppid()).encode()]
