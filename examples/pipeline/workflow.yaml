apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: orders}
spec:
  description: Loads a CSV file of orders from s3://lake/incoming into Iceberg, checks it, and sums it up with Spark for PostgreSQL.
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
              - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: postgres}}}
              - {name: GX_ANALYTICS_ENABLED, value: "false"}
              - {name: AWS_EC2_METADATA_DISABLED, value: "true"}
            resources: {requests: {memory: 256Mi}, limits: {memory: 1Gi}}
      input: {file: "${{ input.file }}"}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/incoming"]
      writes: ["s3://lake/warehouse/raw/orders"]
      checks:
        - {name: not-empty, cel: "output.rows > 0"}
        - {name: usual-size, cel: "output.rows * 10 >= previous.rows", warn: true}
        - &same-schema {name: same-schema, cel: "output.schema == previous.schema", warn: true}

    - name: transform
      needs: [ingest]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [transform]}]
      input: {file: "${{ input.file }}"}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/warehouse/raw/orders"]
      writes: ["s3://lake/warehouse/clean/orders/audit"]  # the branch
      checks: [*same-schema]

    - name: gate
      needs: [transform]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [check]}]
      input: {file: "${{ input.file }}", snapshot: "${{ steps.transform.output.snapshot }}", run: "${{ run.id }}"}
      timeout: 15m
      reads: ["s3://lake/warehouse/clean/orders/audit"]
      writes: ["postgres://postgres:5432/postgres.public.quality_results"]
      checks:
        - {name: expectations, cel: "size(output.failed) == 0"}
        - {name: usual-values, cel: "size(output.unusual) == 0", warn: true}  # without `warn`, it stops the file too

    - name: publish
      needs: [gate]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [publish]}]
      input:
        snapshot: ${{ steps.transform.output.snapshot }}
        base: ${{ steps.transform.output.base }}
        run: ${{ run.id }}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/warehouse/clean/orders/audit"]
      writes: ["s3://lake/warehouse/clean/orders"]

    - name: summarize
      needs: [publish]
      job:
        bucket: {name: lake}
        containers:
          - name: main
            image: pipeline-spark:1
            command: [/opt/spark/bin/spark-submit, --master, "local[2]", --driver-class-path, "/app/*", /app/summarize.py]
            workingDir: /tmp
            env:
              - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: postgres}}}
              - {name: SPARK_LOCAL_IP, value: 127.0.0.1}
              - {name: AWS_EC2_METADATA_DISABLED, value: "true"}
            resources: {requests: {memory: 1Gi}, limits: {memory: 2Gi}}
      input: {file: "${{ input.file }}"}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/warehouse/clean/orders"]
      writes: ["s3://lake/warehouse/mart/revenue"]
      checks: [*same-schema]

    - name: load
      needs: [summarize]
      job:
        bucket: {name: lake}
        containers: [{<<: *step, args: [load]}]
      input: {file: "${{ input.file }}"}
      retry: {maxRetries: 2, delay: 5s}
      timeout: 15m
      reads: ["s3://lake/warehouse/mart/revenue"]
      writes: ["postgres://postgres:5432/postgres.public.revenue"]
