# promtool test rules terramirror.rules.test.yaml
# Each alert is tested once with its problem and once without. `_x30` repeats a value thirty times.
rule_files: [terramirror.rules.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy mirror raises nothing
    interval: 1m
    input_series:
      - { series: 'up{job="terramirror", instance="m"}', values: "1x200" }
      - { series: 'terramirror_ready{instance="m"}', values: "1x200" }
      - { series: 'terramirror_requests_total{instance="m", status="200", outcome="hit"}', values: "0+100x200" }
      - { series: 'terramirror_requests_total{instance="m", status="502", outcome="none"}', values: "0+5x200" }
      - { series: 'terramirror_requests_total{instance="m", status="200", outcome="stale"}', values: "7x200" }
      - { series: 'terramirror_origin_failing{instance="m", origin="a"}', values: "0x200" }
      # Failed half an hour ago, and was not requested again.
      - { series: 'terramirror_origin_failing{instance="m", origin="b"}', values: "1x200" }
      - { series: 'terramirror_origin_last_error_timestamp_seconds{instance="m", origin="b"}', values: "-1800x200" }
      - { series: 'terramirror_disk_free_bytes{instance="m"}', values: "60x200" }
      - { series: 'terramirror_disk_size_bytes{instance="m"}', values: "1000x200" }
      - { series: 'terramirror_disk_used_bytes{instance="m"}', values: "900x200" }
      - { series: 'terramirror_space_refusals_total{instance="m"}', values: "3x200" }
      - { series: 'terramirror_evicted_bytes_total{instance="m", reason="unused"}', values: "0+1x200" }
      - { series: 'terramirror_evicted_bytes_total{instance="m", reason="orphan"}', values: "0+100x200" }
      - {
          series: 'terramirror_verification_verdicts_total{instance="m", verdict="signed-checksums"}',
          values: "0+4x200",
        }
      - {
          series: 'terramirror_verification_verdicts_total{instance="m", verdict="SIGNATURE_INVALID"}',
          values: "2x200",
        }
      - { series: 'terramirror_release_changes_total{instance="m"}', values: "1x200" }
      - { series: 'terramirror_damaged_blobs_total{instance="m"}', values: "1x200" }
      - { series: 'terramirror_damaged_pin_sets{instance="m"}', values: "0x200" }
      - {
          series: 'terramirror_certificate_expiry_timestamp_seconds{instance="m", certificate="server"}',
          values: "1300000x200",
        }
      - {
          series: 'terramirror_certificate_expiry_timestamp_seconds{instance="m", certificate="transparent"}',
          values: "1300000x200",
        }
      - {
          series: 'terramirror_certificate_expiry_timestamp_seconds{instance="m", certificate="authority"}',
          values: "5300000x200",
        }
      - { series: 'terramirror_origin_key_expiry_timestamp_seconds{instance="m", origin="a"}', values: "2700000x200" }
      - { series: 'terramirror_jobs_ended_total{instance="m", kind="warm", state="done"}', values: "0+1x200" }
      - { series: 'terramirror_jobs_ended_total{instance="m", kind="warm", state="failed"}', values: "1x200" }
      - { series: 'terramirror_admin_refused_tokens_total{instance="m", reason="wrong"}', values: "0+1x200" }
      - { series: 'terramirror_admin_refused_tokens_total{instance="m", reason="missing"}', values: "0+10x200" }
      - { series: 'terramirror_audit_failures_total{instance="m"}', values: "0x200" }
      - { series: 'terramirror_config_last_reload_successful{instance="m"}', values: "1x200" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 190m, exp_samples: [] }

  - name: a mirror that is gone
    interval: 1m
    input_series:
      - { series: 'up{job="terramirror", instance="m"}', values: "1x3 0x20" }
    alert_rule_test:
      - { eval_time: 8m, alertname: TerramirrorDown, exp_alerts: [] }
      - eval_time: 10m
        alertname: TerramirrorDown
        exp_alerts:
          - exp_labels: { severity: critical, job: terramirror, instance: m }
            exp_annotations:
              summary: Terramirror cannot be reached
              description: Prometheus has received no metrics from m for 5 minutes. Either it is down, or the scrape fails.
              runbook: docs/monitoring.md#terramirrordown

  - name: a mirror that Prometheus does not know
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 10m
        exp_samples:
          - {
              labels: 'ALERTS{alertname="TerramirrorDown", alertstate="firing", job="terramirror", severity="critical"}',
              value: 1,
            }

  - name: everything else that goes wrong
    interval: 1m
    input_series:
      - { series: 'up{job="terramirror", instance="m"}', values: "1x200" }
      - { series: 'terramirror_ready{instance="m"}', values: "0x200" }
      - { series: 'terramirror_requests_total{instance="m", status="200", outcome="hit"}', values: "0+90x200" }
      - { series: 'terramirror_requests_total{instance="m", status="502", outcome="none"}', values: "0+10x200" }
      - { series: 'terramirror_requests_total{instance="m", status="200", outcome="stale"}', values: "0+1x200" }
      - { series: 'terramirror_origin_failing{instance="m", origin="a"}', values: "1x200" }
      - { series: 'terramirror_origin_last_error_timestamp_seconds{instance="m", origin="a"}', values: "0+60x200" }
      - { series: 'terramirror_disk_free_bytes{instance="m"}', values: "40x200" }
      - { series: 'terramirror_disk_size_bytes{instance="m"}', values: "1000x200" }
      - { series: 'terramirror_disk_used_bytes{instance="m"}', values: "900x200" }
      - { series: 'terramirror_space_refusals_total{instance="m"}', values: "0+1x200" }
      - { series: 'terramirror_evicted_bytes_total{instance="m", reason="unused"}', values: "0+10x200" }
      - {
          series: 'terramirror_verification_verdicts_total{instance="m", verdict="SIGNATURE_INVALID"}',
          values: "0x170 1x30",
        }
      - { series: 'terramirror_release_changes_total{instance="m"}', values: "0x170 1x30" }
      - { series: 'terramirror_damaged_blobs_total{instance="m"}', values: "0x170 1x30" }
      - { series: 'terramirror_damaged_pin_sets{instance="m"}', values: "0x170 1x30" }
      - {
          series: 'terramirror_certificate_expiry_timestamp_seconds{instance="m", certificate="server"}',
          values: "1200000x200",
        }
      - {
          series: 'terramirror_certificate_expiry_timestamp_seconds{instance="m", certificate="transparent"}',
          values: "1200000x200",
        }
      - {
          series: 'terramirror_certificate_expiry_timestamp_seconds{instance="m", certificate="authority"}',
          values: "5100000x200",
        }
      - { series: 'terramirror_origin_key_expiry_timestamp_seconds{instance="m", origin="a"}', values: "2500000x200" }
      - { series: 'terramirror_jobs_ended_total{instance="m", kind="warm", state="failed"}', values: "0x170 1x30" }
      - { series: 'terramirror_admin_refused_tokens_total{instance="m", reason="wrong"}', values: "0+10x200" }
      - { series: 'terramirror_audit_failures_total{instance="m"}', values: "0x170 1x30" }
      - { series: 'terramirror_config_last_reload_successful{instance="m"}', values: "1x150 0x50" }
    promql_expr_test:
      - expr: 'count by (alertname, origin, verdict, kind, certificate) (ALERTS{alertstate="firing"})'
        eval_time: 180m
        exp_samples:
          - { labels: '{alertname="TerramirrorNotReady"}', value: 1 }
          - { labels: '{alertname="TerramirrorServerErrors"}', value: 1 }
          - { labels: '{alertname="TerramirrorOriginFailing", origin="a"}', value: 1 }
          - { labels: '{alertname="TerramirrorStaleAnswers"}', value: 1 }
          - { labels: '{alertname="TerramirrorDiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="TerramirrorStorageFull"}', value: 1 }
          - { labels: '{alertname="TerramirrorEvictsAllTheTime"}', value: 1 }
          - { labels: '{alertname="TerramirrorVerificationRefused", verdict="SIGNATURE_INVALID"}', value: 1 }
          - { labels: '{alertname="TerramirrorReleaseChanged"}', value: 1 }
          - { labels: '{alertname="TerramirrorDamagedBlobs"}', value: 1 }
          - { labels: '{alertname="TerramirrorDamagedPinSet"}', value: 1 }
          - { labels: '{alertname="TerramirrorCertificateExpires", certificate="server"}', value: 1 }
          - { labels: '{alertname="TerramirrorCertificateExpires", certificate="transparent"}', value: 1 }
          - { labels: '{alertname="TerramirrorCertificateExpires", certificate="authority"}', value: 1 }
          - { labels: '{alertname="TerramirrorOriginKeyExpires", origin="a"}', value: 1 }
          - { labels: '{alertname="TerramirrorJobsFail", kind="warm"}', value: 1 }
          - { labels: '{alertname="TerramirrorTokensRefused"}', value: 1 }
          - { labels: '{alertname="TerramirrorAuditFails"}', value: 1 }
          - { labels: '{alertname="TerramirrorReloadFailed"}', value: 1 }
      # Alerts that wait for hours do not fire early.
      - expr: 'count(ALERTS{alertname="TerramirrorStaleAnswers", alertstate="firing"})'
        eval_time: 110m
        exp_samples: []

  - name: a download host or a bucket that keeps failing fires after 30 minutes, and clears 15 minutes after the last failure
    interval: 1m
    input_series:
      - { series: 'terramirror_download_host_failing{instance="m", host="down"}', values: "1x90" }
      - {
          series: 'terramirror_download_host_last_error_timestamp_seconds{instance="m", host="down"}',
          values: "0+60x40 2400x49",
        }
      - { series: 'terramirror_bucket_failing{instance="m"}', values: "1x90" }
      - { series: 'terramirror_bucket_last_error_timestamp_seconds{instance="m"}', values: "0+60x40 2400x49" }
    promql_expr_test:
      - expr: 'count(ALERTS{alertname=~".*Failing"})'
        eval_time: 29m
        exp_samples: []
      - expr: 'count by (alertname, host) (ALERTS{alertname=~".*Failing", alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="TerramirrorDownloadHostFailing", host="down"}', value: 1 }
          - { labels: '{alertname="TerramirrorBucketFailing"}', value: 1 }
      - expr: 'count(ALERTS{alertname=~".*Failing"})'
        eval_time: 55m
        exp_samples: []

  - name: a host that fails every hour fires, but not one short outage, or several with a success between them
    interval: 1m
    input_series:
      - { series: 'terramirror_download_host_failing{instance="m", host="hourly"}', values: "1x90" }
      - {
          series: 'terramirror_download_host_last_error_timestamp_seconds{instance="m", host="hourly"}',
          values: "0x59 3600x30",
        }
      - { series: 'terramirror_download_host_failing{instance="m", host="short"}', values: "1x90" }
      - {
          series: 'terramirror_download_host_last_error_timestamp_seconds{instance="m", host="short"}',
          values: "0+60x14 840x75",
        }
      - { series: 'terramirror_download_host_failing{instance="m", host="flaky"}', values: "1x20 0 1x20 0 1x20 0x25" }
      - {
          series: 'terramirror_download_host_last_error_timestamp_seconds{instance="m", host="flaky"}',
          values: "0+60x90",
        }
    promql_expr_test:
      - expr: 'count by (host) (max_over_time(ALERTS{alertname="TerramirrorDownloadHostFailing"}[90m]))'
        eval_time: 90m
        exp_samples: [{ labels: '{host="hourly"}', value: 1 }]

  - name: an origin that keeps failing fires, even if requests are rare, but not one failed request or a short outage
    interval: 1m
    input_series:
      - { series: 'terramirror_origin_failing{instance="m", origin="hourly"}', values: "1x90" }
      - {
          series: 'terramirror_origin_last_error_timestamp_seconds{instance="m", origin="hourly"}',
          values: "0x59 3600x30",
        }
      - { series: 'terramirror_origin_failing{instance="m", origin="once"}', values: "1x90" }
      - { series: 'terramirror_origin_last_error_timestamp_seconds{instance="m", origin="once"}', values: "0x90" }
      - { series: 'terramirror_origin_failing{instance="m", origin="short"}', values: "1x90" }
      - {
          series: 'terramirror_origin_last_error_timestamp_seconds{instance="m", origin="short"}',
          values: "0+60x14 840x75",
        }
    promql_expr_test:
      - expr: 'count by (origin) (max_over_time(ALERTS{alertname="TerramirrorOriginFailing", alertstate="firing"}[90m]))'
        eval_time: 90m
        exp_samples: [{ labels: '{origin="hourly"}', value: 1 }]

  - name: a full disk or quota fires without any limit, a limit fires only once, and both clear
    interval: 1m
    input_series:
      - { series: 'terramirror_space_refusals_total{instance="quota"}', values: "0x40" }
      - { series: 'terramirror_requests_total{instance="quota", route="a", status="507"}', values: "1+1x9 10x30" }
      - { series: 'terramirror_space_refusals_total{instance="limit"}', values: "1+1x9 10x30" }
      - { series: 'terramirror_requests_total{instance="limit", route="a", status="507"}', values: "1+1x9 10x30" }
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="TerramirrorStorageFull", alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - { labels: '{instance="quota"}', value: 1 }
          - { labels: '{instance="limit"}', value: 1 }
      - { expr: 'count(ALERTS{alertname="TerramirrorStorageFull"})', eval_time: 30m, exp_samples: [] }

  - name: a failed warm and a cache that is full of pins fire, unless they end soon
    interval: 1m
    input_series:
      - { series: 'terramirror_failed_pin_sets{instance="m"}', values: "1x60" }
      - { series: 'terramirror_cache_full_of_pins{instance="m"}', values: "1x60" }
      - { series: 'terramirror_failed_pin_sets{instance="repeated"}', values: "1x20 0x40" }
      - { series: 'terramirror_cache_full_of_pins{instance="repeated"}', values: "1x10 0x50" }
    promql_expr_test:
      - expr: 'count by (alertname, instance) (max_over_time(ALERTS{alertname=~".*Pin.*", alertstate="firing"}[35m]))'
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="TerramirrorPinnedWarmFailed", instance="m"}', value: 1 }
          - { labels: '{alertname="TerramirrorCacheFullOfPins", instance="m"}', value: 1 }
