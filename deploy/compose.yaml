# Three peers, and a service that registers at one of them.  First run `gossamer keygen mesh.key`.
name: gossamer

x-peer: &peer
  image: gossamer
  # Each peer joins all three, so they find each other in any order, and after any restart.
  # Every container on this network can change the registry over HTTP.  To prevent that, use tokens:
  # docs/guides/run/security.md.
  environment:
    GOSSAMER_JOIN: peer-1,peer-2,peer-3
    GOSSAMER_KEY_FILE: /run/secrets/mesh.key
    GOSSAMER_HTTP_BIND: 0.0.0.0:8761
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
  # survives a restart of the peer.  A heartbeat fails if no peer lists the instance; then
  # the service registers again.
  web:
    image: gossamer
    init: true
    environment:
      GOSSAMER_HTTP: peer-2:8761
    entrypoint: [sh, -c]
    command:
      - |
        while true; do
          gossamer heartbeat web web-1 ||
            gossamer register web --id web-1 --address web --port 8080 --ttl 30
          sleep 10
        done &
        exec python -m http.server 8080
    depends_on: [peer-2]
    restart: unless-stopped

secrets:
  mesh.key:
    file: mesh.key

volumes:
  peer-1:
  peer-2:
  peer-3:
