"""Registers an ASGI application, such as FastAPI under uvicorn, while a server runs it."""

from gossamer.peers.sdk.contrib.asgi import lifespan as lifespan
