# Prometheus scrapes the peers of a Gossamer mesh, and the services that are registered there.
global:
  scrape_interval: 15s

rule_files: [gossamer.rules.yml]

scrape_configs:
  # The peers themselves.  Give each further mesh or region its own job, named gossamer-NAME.
  - job_name: gossamer
    static_configs:
      - targets: ["127.0.0.1:8761"]

  # Services with the tag "metrics".  Any peer can list them: use the nearest one.
  # With failed=true, an instance stays a target when it fails, so an alert on `up` can fire.
  - job_name: services
    http_sd_configs:
      - url: http://127.0.0.1:8761/v1/sd/prometheus?tag=metrics&failed=true
        refresh_interval: 30s
    relabel_configs:
      - source_labels: [__meta_gossamer_service]
        target_label: service
      - source_labels: [__meta_gossamer_id]
        target_label: instance
