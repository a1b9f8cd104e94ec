# Counts each region in a container, has the mock AI provider describe the counts, and asks for approval.
#   cloudlessctl run workflow/report --wait
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: report}
spec:
  steps:
    - name: count
      forEach: {items: [north, south, east], parallelism: 2}
      job:
        containers:
          - name: main
            image: busybox:1.37
            command: [sh, -c, 'echo "{\"rows\": ${#REGION}}" > "$CLOUDLESS_OUTPUT"']
            env: [{name: REGION, value: "${{ item }}"}]
      retry: {maxRetries: 2, delay: 10s}
      checks: [{name: not-empty, cel: output.rows > 0}]
    - name: summary
      needs: count
      ai:
        provider: mock
        prompt: "Describe these counts in one sentence: ${{ steps.count.output }}"
    - name: review
      needs: summary
      approval: {title: "Publish the report of ${{ run.date }}?"}
      input: ${{ steps.summary.output }}
      timeout: 24h
