# promtool test rules deployments/prometheus/rules_ingress_test.yml
rule_files: [alerts.yml]
evaluation_interval: 4m

tests:
  - name: a certificate raises the alert only after its renewal is overdue, whatever its lifetime
    interval: 4m
    input_series:
      - {series: 'cloudless_ingress_certificate_remaining_seconds{instance="c1", namespace="default", ingress="web", host="late", issuer="acme"}', values: 1728000x4}
      - {series: 'cloudless_ingress_certificate_lifetime_seconds{instance="c1", namespace="default", ingress="web", host="late", issuer="acme"}', values: 7776000x4}
      - {series: 'cloudless_ingress_certificate_remaining_seconds{instance="c1", namespace="default", ingress="web", host="due", issuer="acme"}', values: 2505600x4}
      - {series: 'cloudless_ingress_certificate_lifetime_seconds{instance="c1", namespace="default", ingress="web", host="due", issuer="acme"}', values: 7776000x4}
      - {series: 'cloudless_ingress_certificate_remaining_seconds{instance="c1", namespace="default", ingress="web", host="short-late", issuer="acme"}', values: 86400x4}
      - {series: 'cloudless_ingress_certificate_lifetime_seconds{instance="c1", namespace="default", ingress="web", host="short-late", issuer="acme"}', values: 518400x4}
      - {series: 'cloudless_ingress_certificate_remaining_seconds{instance="c1", namespace="default", ingress="web", host="short", issuer="acme"}', values: 172800x4}
      - {series: 'cloudless_ingress_certificate_lifetime_seconds{instance="c1", namespace="default", ingress="web", host="short", issuer="acme"}', values: 518400x4}
      - {series: 'cloudless_ingress_certificate_remaining_seconds{instance="c1", namespace="default", ingress="web", host="yearly", issuer="acme"}', values: 5184000x4}
      - {series: 'cloudless_ingress_certificate_lifetime_seconds{instance="c1", namespace="default", ingress="web", host="yearly", issuer="acme"}', values: 31536000x4}
      - {series: 'cloudless_ingress_certificate_remaining_seconds{instance="c1", namespace="default", ingress="web", host="expired", issuer="acme"}', values: -86400x4}
      - {series: 'cloudless_ingress_certificate_lifetime_seconds{instance="c1", namespace="default", ingress="web", host="expired", issuer="acme"}', values: 7776000x4}
    promql_expr_test:
      - expr: count by (host) (ALERTS{alertname="CloudlessIngressCertificateExpiring", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{host="late"}', value: 1}
          - {labels: '{host="short-late"}', value: 1}
          - {labels: '{host="expired"}', value: 1}
