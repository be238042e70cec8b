# Alerts for Terramirror. They expect the scrape job to be called "terramirror" (prometheus.yaml in this directory).
# `runbook` links to the section of the documentation that says what to do. Check a change with
#   promtool check rules terramirror.rules.yaml && promtool test rules terramirror.rules.test.yaml
groups:
  - name: terramirror
    rules:
      - alert: TerramirrorDown
        expr: up{job="terramirror"} == 0 or absent(up{job="terramirror"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Terramirror cannot be reached
          description: Prometheus has received no metrics from {{ if $labels.instance }}{{ $labels.instance }}{{ else }}any instance{{ end }} for 5 minutes. Either it is down, or the scrape fails.
          runbook: docs/monitoring.md#terramirrordown

      - alert: TerramirrorNotReady
        expr: terramirror_ready == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: Terramirror is running but not ready
          description: "{{ $labels.instance }} has been starting, draining or missing its program files for 10 minutes."
          runbook: docs/monitoring.md#terramirrornotready

      - alert: TerramirrorServerErrors
        expr: |
          sum by (instance) (rate(terramirror_requests_total{status=~"5.."}[10m]))
            / sum by (instance) (rate(terramirror_requests_total[10m])) > 0.05
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Terramirror has a high error rate
          description: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} have returned 5xx for 15 minutes."
          runbook: docs/monitoring.md#terramirrorservererrors

      # This alert and the next two: no success for 30 minutes, and a failure in the last 15. With `for`, either one
      # failed request would fire them, or rare requests never would.
      - alert: TerramirrorOriginFailing
        expr: |
          min_over_time(terramirror_origin_failing[30m]) == 1
            and terramirror_origin_failing offset 30m == 1
            and time() - terramirror_origin_last_error_timestamp_seconds < 900
        labels: { severity: warning }
        annotations:
          summary: An origin is failing
          description: "Requests from {{ $labels.instance }} to {{ $labels.origin }} have been failing for 30 minutes. Clients may get only cached items from this origin. Run terramirror origins to see what fails."
          runbook: docs/monitoring.md#terramirrororiginfailing

      - alert: TerramirrorDownloadHostFailing
        expr: |
          min_over_time(terramirror_download_host_failing[30m]) == 1
            and terramirror_download_host_failing offset 30m == 1
            and time() - terramirror_download_host_last_error_timestamp_seconds < 900
        labels: { severity: warning }
        annotations:
          summary: Downloads from a host are failing
          description: "{{ $labels.instance }} has been unable to download from {{ $labels.host }} for 30 minutes. Its items install only if they are cached. Run terramirror stats to see the error."
          runbook: docs/monitoring.md#terramirrordownloadhostfailing

      - alert: TerramirrorBucketFailing
        expr: |
          min_over_time(terramirror_bucket_failing[30m]) == 1
            and terramirror_bucket_failing offset 30m == 1
            and time() - terramirror_bucket_last_error_timestamp_seconds < 900
        labels: { severity: warning }
        annotations:
          summary: A replica cannot use its bucket
          description: "Requests from {{ $labels.instance }} to the bucket have been failing for 30 minutes. Clients may get only what is on that replica's disk. Run terramirror doctor there."
          runbook: docs/monitoring.md#terramirrorbucketfailing

      - alert: TerramirrorStaleAnswers
        expr: sum by (instance) (increase(terramirror_requests_total{outcome="stale"}[15m])) > 0
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: Terramirror has been serving stale responses for hours
          description: "{{ $labels.instance }} has served metadata that its origins could not confirm for 2 hours. Clients do not see new versions."
          runbook: docs/monitoring.md#terramirrorstaleanswers

      - alert: TerramirrorDiskNearlyFull
        expr: terramirror_disk_free_bytes / terramirror_disk_size_bytes < 0.05
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Terramirror's disk is nearly full
          description: "Only {{ $value | humanizePercentage }} of the file system with the data directory is free on {{ $labels.instance }}."
          runbook: docs/monitoring.md#terramirrordisknearlyfull

      # Only status 507 shows a full disk or quota, and only the first counter includes the downloads of jobs.
      - alert: TerramirrorStorageFull
        expr: |
          increase(terramirror_space_refusals_total[15m]) > 0
            or sum without (route, status, outcome) (increase(terramirror_requests_total{status="507"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: Terramirror has no space for new downloads
          description: "{{ $labels.instance }} rejected downloads, because its disk or quota is full, or to stay within archives.maxSize or archives.minFree."
          runbook: docs/monitoring.md#terramirrorstoragefull

      - alert: TerramirrorCacheFullOfPins
        expr: terramirror_cache_full_of_pins == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Pinned items and only copies fill Terramirror's cache
          description: "{{ $labels.instance }} has no room for other items, so it evicts them at once or rejects their downloads. Delete a pin set, remove old only copies with terramirror purge --unpinned --unused-for 90d, or give the cache more space."
          runbook: docs/monitoring.md#terramirrorcachefullofpins

      - alert: TerramirrorEvictsAllTheTime
        expr: |
          sum by (instance) (increase(terramirror_evicted_bytes_total{reason="unused"}[1d]))
            > 0.5 * sum by (instance) (terramirror_disk_used_bytes)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Terramirror's cache is too small for the items in use
          description: "{{ $labels.instance }} evicted {{ $value | humanize1024 }}B within a day, which is more than half of its cache."
          runbook: docs/monitoring.md#terramirrorevictsallthetime

      # Other verdicts, such as UPSTREAM_STATUS, mean that a file did not arrive.
      - alert: TerramirrorVerificationRefused
        expr: |
          sum by (instance, verdict) (increase(terramirror_verification_verdicts_total{
            verdict=~"CHECKSUM.*|SIGNATURE_.*|KEY_UNREADABLE|ARCHIVE_UNSAFE|RELEASE_CHANGED"
          }[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: A provider failed verification
          description: "{{ $labels.instance }} rejected provider packages with {{ $labels.verdict }} within the last hour."
          runbook: docs/monitoring.md#terramirrorverificationrefused

      - alert: TerramirrorReleaseChanged
        expr: increase(terramirror_release_changes_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: An origin republished a version with different content
          description: "An origin of {{ $labels.instance }} republished a version with different content. If that version was cached, the mirror rejects the new files. If not, it serves them, and its log line has adopted: true."
          runbook: docs/monitoring.md#terramirrorreleasechanged

      - alert: TerramirrorDamagedBlobs
        expr: increase(terramirror_damaged_blobs_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: Terramirror found damaged files
          description: "Cached files on {{ $labels.instance }} no longer match their checksums. They were quarantined. Check the disk."
          runbook: docs/monitoring.md#terramirrordamagedblobs

      - alert: TerramirrorDamagedPinSet
        expr: terramirror_damaged_pin_sets > 0
        # A replica restores its sets from the bucket just after it starts.
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Terramirror has a damaged pin set
          description: "Until the set is replaced or deleted, nothing is evicted from the cache of {{ $labels.instance }}, or from its fleet's bucket."
          runbook: docs/monitoring.md#terramirrordamagedpinset

      - alert: TerramirrorPinnedWarmFailed
        expr: terramirror_failed_pin_sets > 0
        # A pipeline may repeat its warm.
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The last warm of a pin set failed
          description: "A pin set on {{ $labels.instance }} may lack items that you need in an outage. Run terramirror stats to see the set and its job."
          runbook: docs/monitoring.md#terramirrorpinnedwarmfailed

      - alert: TerramirrorCertificateExpires
        expr: |
          terramirror_certificate_expiry_timestamp_seconds{certificate=~"server|transparent"} - time() < 14 * 86400
            or terramirror_certificate_expiry_timestamp_seconds{certificate="authority"} - time() < 60 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A Terramirror TLS certificate expires soon
          description: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/monitoring.md#terramirrorcertificateexpires

      - alert: TerramirrorOriginKeyExpires
        expr: terramirror_origin_key_expiry_timestamp_seconds - time() < 30 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The key of an in-house origin expires soon or is unusable
          description: "Without a usable key, {{ $labels.instance }} cannot serve new provider versions of {{ $labels.origin }}."
          runbook: docs/monitoring.md#terramirrororiginkeyexpires

      - alert: TerramirrorJobsFail
        expr: sum by (instance, kind) (increase(terramirror_jobs_ended_total{state="failed"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: A Terramirror job failed
          description: "A job ({{ $labels.kind }}) on {{ $labels.instance }} failed within the last hour."
          runbook: docs/monitoring.md#terramirrorjobsfail

      - alert: TerramirrorTokensRefused
        expr: sum by (instance) (increase(terramirror_admin_refused_tokens_total{reason="wrong"}[10m])) > 20
        labels: { severity: warning }
        annotations:
          summary: Terramirror's admin API is receiving many invalid tokens
          description: "{{ $labels.instance }} rejected {{ $value | humanize }} invalid tokens within 10 minutes."
          runbook: docs/monitoring.md#terramirrortokensrefused

      - alert: TerramirrorAuditFails
        expr: increase(terramirror_audit_failures_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: Changes are missing from Terramirror's audit log
          description: "{{ $labels.instance }} could not write its audit log."
          runbook: docs/monitoring.md#terramirrorauditfails

      - alert: TerramirrorReloadFailed
        expr: terramirror_config_last_reload_successful == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Terramirror could not reload its configuration
          description: "{{ $labels.instance }} still uses its previous configuration. Tokens that the new configuration revokes still work."
          runbook: docs/monitoring.md#terramirrorreloadfailed
