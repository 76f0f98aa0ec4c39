# Prometheus alerts for a Ciruela cluster. Add this file to rule_files, and see docs/monitoring.md.
# The rules assume that your scrape configuration has job_name: ciruela.
#
# Each cause fires only one alert: a rule stays silent while another rule explains its symptom. The descriptions link to the
# dashboard, which shows the cause and the remedy.
groups:
  - name: ciruela
    rules:
      - alert: CiruelaServerDown
        expr: up{job="ciruela"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Check its log with: journalctl -u ciruela-server -n 20"

      # Servers that are cut off from all their peers, although some of those peers are running.
      - record: instance:ciruela_cut_off:bool
        expr: >-
          max by (job, instance) (ciruela_problems{kind="network"} > 0)
          unless on (job, instance)
          (ciruela_silent_peers <= on (job) group_left () count by (job) (up{job="ciruela"} == 0))

      # The number of servers that already have an alert for being down or cut off.
      - record: job:ciruela_absent_servers:count
        expr: count by (job) (up{job="ciruela"} == 0 or instance:ciruela_cut_off:bool)

      # 1 while servers drop datagrams because their cluster keys differ, unless every unreachable server already has an alert.
      - record: job:ciruela_keys_differ:bool
        expr: >-
          group by (job) (ciruela_problems{kind="key"} > 0)
          unless on (job) (
            max by (job) (ciruela_silent_peers unless on (job, instance) instance:ciruela_cut_off:bool)
            <= on (job) job:ciruela_absent_servers:count
          )

      # Servers with a problem that blocks their downloads. A server with the wrong cluster key has one key problem per peer.
      - record: instance:ciruela_hindered:bool
        expr: >-
          max by (job, instance)
          (ciruela_problems{kind=~"space|disk|frozen_disk|network|connections"} > 0 or ciruela_problems{kind="key"} > 1)

      - alert: CiruelaProblem
        # In order: problems local to one server, their possible consequences, and problems that many servers report for one cause.
        expr: >-
          ciruela_problems{kind!~"peer|network|download|removal|cleanup|key|connections|listing|machine_id|num_levels|hooks|voter_majority"} > 0
          or (ciruela_problems{kind="network"} and on (job, instance) instance:ciruela_cut_off:bool)
          or (ciruela_problems{kind=~"removal|cleanup"} > 0 unless on (job, instance) instance:ciruela_hindered:bool)
          or (ciruela_problems{kind="download"} > 0
            unless on (job, instance) (instance:ciruela_hindered:bool or ciruela_stalled_downloads > 0))
          or count by (job, kind) (ciruela_problems{kind=~"connections|listing|machine_id|num_levels|hooks"} > 0)
          or (count by (job, kind) (ciruela_problems{kind="key"} > 0) and on (job) job:ciruela_keys_differ:bool)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ with $labels.instance }}{{ . }} has{{ else }}{{ $value }} {{ if eq $value 1.0 }}server has{{ else }}servers have{{ end }}{{ end }}
            a problem of kind {{ $labels.kind }}
          # Links to the dashboard of the affected server, or of any server in the job.
          description: &page >-
            {{ $server := printf "up{job=%q, instance=%q} == 1" $labels.job $labels.instance -}}
            {{ if not $labels.instance }}{{ $server = printf "up{job=%q} == 1" $labels.job }}{{ end -}}
            {{ with query $server }}{{ $host := . | sortByLabel "instance" | first | label "instance" -}}
            http{{ if query (printf "ciruela_closed{instance=%q} == 1" $host) }}s{{ end }}://{{ $host }}/{{ end }}
            shows the cause and the remedy.

      - alert: CiruelaPeerSilent
        # More peers are unreachable than other alerts explain: Prometheus does not scrape them, or only some servers cannot reach them.
        # A server that receives no UDP traffic still responds over TCP, so it does not explain a peer that is reachable only over UDP.
        expr: >-
          max by (job) (
            (
              (
                ciruela_silent_peers - on (job) group_left () (job:ciruela_keys_differ:bool or 0 * count by (job) (up))
                unless on (job, instance) ciruela_problems{kind="key"} > 1
              )
              or ciruela_problems{kind="peer"}
            ) unless on (job, instance) ciruela_problems{kind="network"} > 0
          ) > on (job) (job:ciruela_absent_servers:count or 0 * count by (job) (up))
          or max by (job) (
            (ciruela_problems{kind="peer"} > on (job, instance) ciruela_silent_peers)
            unless on (job, instance) ciruela_problems{kind="network"} > 0
            unless on (job) (instance:ciruela_cut_off:bool and on (job, instance) ciruela_silent_peers == 0)
          ) > on (job) count by (job) (up{job="ciruela"}) - sum by (job) (up{job="ciruela"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Servers in {{ $labels.job }} cannot reach {{ $value }} of their listed peers"
          description: *page

      # How many more voters can fail, according to the server that reaches the most, so that an isolated server does not decide.
      - record: job_directory:ciruela_spare_voters:max
        expr: max by (job, directory) (ciruela_available_voters - floor((ciruela_voters > 0) / 2) - 1)

      # The two voter alerts accompany CiruelaServerDown, which does not show whether conditional changes still work.
      - alert: CiruelaVotersBlocked
        # If Prometheus scrapes no voter of the majority, an isolated server may be the only one that reports.
        expr: >-
          job_directory:ciruela_spare_voters:max < 0
          and on (job, directory) (
            (ciruela_available_voters unless on (job, instance) instance:ciruela_cut_off:bool)
            or count by (job, directory) (ciruela_available_voters) > count by (job, directory) (ciruela_voters > 0) / 2
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Conditional changes of {{ $labels.directory }} in {{ $labels.job }} are blocked: no majority of the voters is available"
          description: &voters >-
            Start or replace the missing voters. To find them, run: ciruela voters list -d {{ $labels.directory }} HOST

      - alert: CiruelaVotersAtRisk
        # A complete list of one or two has no spare voter either, but that is a choice rather than a fault.
        expr: >-
          job_directory:ciruela_spare_voters:max == 0
          unless on (job, directory) (ciruela_available_voters >= (ciruela_voters > 0))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A voter of {{ $labels.directory }} in {{ $labels.job }} is missing, and one more failure would block conditional changes"
          description: *voters

      - alert: CiruelaServerBehind
        # Servers with the same versions report the same timestamp. A server can be behind on one path even if its timestamp matches.
        expr: >-
          (
            ciruela_paths_behind > 0
            or ciruela_last_change_timestamp_seconds
              < on (job, directory) group_left () max by (job, directory) (ciruela_last_change_timestamp_seconds)
          ) unless on (job, instance) (
            instance:ciruela_hindered:bool
            or ciruela_problems{kind=~"download|hooks|upload_keys|num_levels|directory|images|clocks_of_peers"} > 0
          )
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not have the newest version of a path in {{ $labels.directory }}"
          description: *page

      - alert: CiruelaDownloadStalled
        expr: ciruela_stalled_downloads > 0 unless on (job, instance) instance:ciruela_hindered:bool
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} stalled download{{ if ne $value 1.0 }}s{{ end }}"
          description: *page

      - alert: CiruelaUnlistedServer
        expr: count by (job) (increase(ciruela_refused_datagrams_total{reason="unlisted"}[10m]) > 0)
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "Datagrams from a host that is not in peers.txt are being dropped by {{ $value }} of the servers in {{ $labels.job }}"
          description: >-
            {{ $drops := printf "increase(ciruela_refused_datagrams_total{job=%q, reason='unlisted'}[10m]) > 0" $labels.job -}}
            {{ with query $drops }}{{ $host := . | sortByLabel "instance" | first | label "instance" -}}
            To find the address, see datagrams_refused.from at /status/ on {{ $host }}.{{ end }}

      - alert: CiruelaCertificateRenewal
        # A server replaces its generated certificate during the last 15 days. CiruelaProblem covers your own certificates.
        expr: count by (job) (ciruela_certificate_expiry_timestamp_seconds{source="cluster_key"} - time() < 21 * 86400)
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "The generated certificate will soon be replaced on {{ $value }} of the servers in {{ $labels.job }}"
          description: >-
            Scrapes that pin the old certificate will then fail. To renew it now, delete certificate.pem from the database directory,
            restart the server, and copy the new file into the ca_file of Prometheus.
