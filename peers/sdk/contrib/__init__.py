"""The web helpers, which register an application while a web server runs it."""
