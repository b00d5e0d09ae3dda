# Prometheus on the same host as a Stampede daemon. Copy this file and alerts.yml to /etc/prometheus.
# For other hosts, list them in targets, and set http-remote in their stampede.toml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Daemons, and programs without a replica that serve admin.Metrics. Remove this job if there are none.
  - job_name: stampede
    static_configs:
      - targets: ["127.0.0.1:9750"]

  # Replicated services: programs that use package evs/replica, and serve its metrics. Remove this job if there are none.
  - job_name: stampede-services
    static_configs:
      - targets: ["127.0.0.1:9751"]
