# A bucket, and a workload that writes to it. The AWS CLI finds the endpoint and its key in the AWS_* variables.
#
#   cloudlessctl apply -f config/examples/buckets/reports.yaml
#   cloudlessctl bucket ls s3://reports
apiVersion: cloudless.dev/v1
kind: Bucket
metadata: {name: reports}
spec:
  quota: 10Gi
  expiry: [{after: 30d, uploadsAfter: 7d}]
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: reporter}
spec:
  bucket: {name: reports}
  containers:
    - name: main
      image: docker.io/amazon/aws-cli:2.27.50
      command: [sh, -c, 'while date | aws s3 cp - s3://reports/latest.txt; do sleep 3600; done']
      resources:
        requests: {cpu: 50m, memory: 128Mi}
