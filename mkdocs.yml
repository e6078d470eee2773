# The documentation as a website, with a reference made of the docstrings: `make docs`.
site_name: Gossamer
site_description: A service registry with no server to run
theme: readthedocs
extra_css: [website.css]
nav:
  - Gossamer: index.md
  - Run peers: peers.md
  - Register and look up instances: instances.md
  - The HTTP interface: http.md
  - A peer in your program: python.md
  - A program beside a peer: attach.md
  - A peer of another process: remote.md
  - HTTP clients: clients.md
  - Balance calls: balance.md
  - Services that a peer registers: sources.md
  - Test your program: testing.md
  - Rehearse a partition: simulate.md
  - Scenarios: scenarios.md
  - Health checks: health.md
  - Deploying: deploy.md
  - Running a mesh: operations.md
  - Gateways: gateways.md
  - Clients of Eureka: eureka.md
  - Clients of Consul: consul.md
  - Moving from Consul: moving-from-consul.md
  - Clients of Nacos: nacos.md
  - Moving from Nacos: moving-from-nacos.md
  - 从 Nacos 迁移: moving-from-nacos.zh.md
  - A first service mesh: service-mesh.md
  - Envoy and gRPC: xds.md
  - Traffic rules: traffic.md
  - Services in DNS: dns.md
  - Keys and values: kv.md
  - History: history.md
  - See the mesh: dashboard.md
  - Metrics and alerts: metrics.md
  - Tokens and TLS: security.md
  - Encryption keys: keys.md
  - When things fail: failure-model.md
  - How it works: how-it-works.md
  - A tour of the code: tour.md
  - Measurements: measurements.md
  - Papers: literature.md
  - Python reference: reference.md
# Adds the README as home page, the table of all metrics, and the docstrings of public names.
hooks: [tests/support/website.py]
plugins:
  - mkdocstrings:
      handlers:
        python:
          paths: [src]
          options:
            extensions: [griffe_inherited_docstrings, tests/support/late_dataclasses.py]
            heading_level: 3
            inherited_members: true
            members_order: source
            separate_signature: true
            show_labels: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true
# Pages link to files of the repository, such as manifests, which are no part of the website;
# a test of the repository looks after all links.
validation:
  links:
    not_found: info
    anchors: warn
    unrecognized_links: info
