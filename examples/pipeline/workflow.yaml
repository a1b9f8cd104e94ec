apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: orders}
spec:
  description: Loads a CSV file of orders from s3://lake/incoming into Iceberg, checks it, and sums it up in PostgreSQL.
  inputSchema:
    type: object
    required: [file]
    properties: {file: {type: string}}
  maxActiveRuns: 1
  bucket: lake
  lineage: {url: "http://marquez:5000/api/v1/lineage"}  # remove this if nothing receives OpenLineage events
  freshness: {"postgres://postgres:5432/postgres.public.revenue": 26h}
  steps:
    - name: ingest
      job:
        bucket: {name: lake}
        containers:
          - &step
            name: main
            image: pipeline:1
            command: [python3, -m, pipeline]
            args: [ingest]
            env:
              - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: password}}}
              - {name: GX_ANALYTICS_ENABLED, value: "false"}
              - {name: AWS_EC2_METADATA_DISABLED, value: "true"}
            resources: {requests: {memory: 256Mi}, limits: {memory: 1Gi}}
      input: ${{ input }}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/incoming"]
      writes: ["s3://lake/warehouse/raw/orders"]
      checks:
        - {name: not-empty, cel: "output.rows > 0"}
        - {name: usual-size, cel: "output.rows * 10 >= previous.rows", warn: true}

    - name: transform
      needs: [ingest]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [transform]}]
      input: ${{ input }}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/warehouse/raw/orders"]
      writes: ["s3://lake/warehouse/clean/orders"]

    - name: gate
      needs: [transform]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [check]}]
      input: ${{ input }}
      timeout: 15m
      reads: ["s3://lake/warehouse/clean/orders"]
      checks: [{name: expectations, cel: "size(output.failed) == 0"}]

    - name: load
      needs: [gate]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [load]}]
      input: ${{ input }}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/warehouse/clean/orders"]
      writes: ["postgres://postgres:5432/postgres.public.revenue"]
