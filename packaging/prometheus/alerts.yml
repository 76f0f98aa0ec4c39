# Alerts for the servers of a cluster. Add this file to rule_files of Prometheus.
# The job in up{job="ciruela"} is the job_name of scrape_configs.
#
# One cause fires one alert: a rule is quiet while another one explains what it sees. Links lead to the page of the cluster,
# which names the cause and the remedy.
groups:
  - name: ciruela
    rules:
      - alert: CiruelaServerDown
        expr: up{job="ciruela"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Read its log: journalctl -u ciruela-server -n 20"

      # Servers that hear no other one, though some of the others run.
      - record: instance:ciruela_cut_off:bool
        expr: >-
          max by (job, instance) (ciruela_problems{kind="network"} > 0)
          unless on (job, instance)
          (ciruela_silent_peers <= on (job) group_left () count by (job) (up{job="ciruela"} == 0))

      # Servers that have an alert for their absence, which all others notice.
      - record: job:ciruela_absent_servers:count
        expr: count by (job) (up{job="ciruela"} == 0 or instance:ciruela_cut_off:bool)

      # 1 while servers drop datagrams for their cluster key, unless all servers that are missed have an alert for their absence.
      - record: job:ciruela_keys_differ:bool
        expr: >-
          group by (job) (ciruela_problems{kind="key"} > 0)
          unless on (job) (
            max by (job) (ciruela_silent_peers unless on (job, instance) instance:ciruela_cut_off:bool)
            <= on (job) job:ciruela_absent_servers:count
          )

      # Servers with a problem that stops their downloads. A server with the wrong key has that problem for each other one.
      - record: instance:ciruela_hindered:bool
        expr: >-
          max by (job, instance)
          (ciruela_problems{kind=~"space|disk|frozen_disk|network|connections"} > 0 or ciruela_problems{kind="key"} > 1)

      - alert: CiruelaProblem
        # First the kinds of one server, then what may follow from those, then the kinds that many servers see of one cause.
        expr: >-
          ciruela_problems{kind!~"peer|network|download|removal|cleanup|key|connections|listing|machine_id|num_levels|hooks"} > 0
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
            {{ with $labels.instance }}{{ . }} has{{ else }}{{ $value }} of the servers {{ if eq $value 1.0 }}has{{ else }}have{{ end }}{{ end }}
            a problem of the kind {{ $labels.kind }}
          # The page of the alert's server, or of any server of the job.
          description: &page >-
            {{ $server := printf "up{job=%q, instance=%q} == 1" $labels.job $labels.instance -}}
            {{ if not $labels.instance }}{{ $server = printf "up{job=%q} == 1" $labels.job }}{{ end -}}
            {{ with query $server }}{{ $host := . | sortByLabel "instance" | first | label "instance" -}}
            http{{ if query (printf "ciruela_closed{instance=%q} == 1" $host) }}s{{ end }}://{{ $host }}/{{ end }}
            has the cause and the remedy.

      - alert: CiruelaPeerSilent
        # More servers are missed than other alerts name: Prometheus does not read them, or only some servers miss them.
        # A server that hears no other one still answers over TCP, so it explains no peer that is heard and does not answer.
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
          summary: "Servers of {{ $labels.job }} miss {{ $value }} of their listed peers"
          description: *page

      - alert: CiruelaServerBehind
        # Servers with the same images have the same time. One that lacks a single path may have it, too.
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
          summary: "{{ $labels.instance }} lacks the newest version of a path in {{ $labels.directory }}"
          description: *page

      - alert: CiruelaDownloadStalled
        expr: ciruela_stalled_downloads > 0 unless on (job, instance) instance:ciruela_hindered:bool
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets nothing of {{ $value }} images"
          description: *page

      - alert: CiruelaUnlistedServer
        expr: count by (job) (increase(ciruela_refused_datagrams_total{reason="unlisted"}[10m]) > 0)
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "{{ $value }} of the servers of {{ $labels.job }} drop datagrams of a server that their peers.txt does not list"
          description: >-
            {{ $drops := printf "increase(ciruela_refused_datagrams_total{job=%q, reason='unlisted'}[10m]) > 0" $labels.job -}}
            {{ with query $drops }}{{ $host := . | sortByLabel "instance" | first | label "instance" -}}
            datagrams_refused.from of /status/ of {{ $host }} has the address.{{ end }}
