# Three peers, and a service that registers at one of them.  First create a key that they can read:
#   gossamer keygen mesh.key && chown 7940 mesh.key
name: gossamer

x-peer: &peer
  image: gossamer
  # Each peer joins all three, so they find each other in any order, and after any restart.
  environment:
    GOSSAMER_JOIN: peer-1,peer-2,peer-3
    GOSSAMER_KEY_FILE: /run/secrets/mesh.key
    GOSSAMER_HTTP_BIND: 0.0.0.0:8761
    # Only this project's containers are on its network, so they need no tokens.  If others are,
    # replace this with tokens: docs/guides/run/security.md.
    GOSSAMER_TRUST_NETWORK: api
  secrets: [mesh.key]
  restart: unless-stopped

services:
  peer-1:
    <<: *peer
    hostname: peer-1 # the peer's name
    volumes: ["peer-1:/var/lib/gossamer"]
    ports: ["127.0.0.1:8761:8761"] # for `gossamer members` on this host
  peer-2:
    <<: *peer
    hostname: peer-2
    volumes: ["peer-2:/var/lib/gossamer"]
  peer-3:
    <<: *peer
    hostname: peer-3
    volumes: ["peer-3:/var/lib/gossamer"]

  # Services in any language can do the same over HTTP.  With a lease (--ttl), the registration
  # survives while heartbeats reach any peer.  A heartbeat fails if no peer lists the instance;
  # then the service registers again.
  web:
    image: gossamer
    init: true
    environment:
      GOSSAMER_HTTP: peer-2:8761
    entrypoint: [sh, -c]
    command:
      - |
        first=$$GOSSAMER_HTTP
        while true; do
          for GOSSAMER_HTTP in $$first peer-1:8761 peer-3:8761; do
            gossamer heartbeat web web-1 && break
            gossamer register web --id web-1 --address web --port 8080 --ttl 30 && break
          done
          sleep 10
        done &
        exec python -m http.server 8080
    # The image's own check would test the peer at GOSSAMER_HTTP.
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8080"]
    depends_on: [peer-2]
    restart: unless-stopped

secrets:
  mesh.key:
    file: mesh.key

volumes:
  peer-1:
  peer-2:
  peer-3:
