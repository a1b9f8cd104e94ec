# CLOUDLESS_DASHBOARDS: the absolute path of the `dashboards` directory next to `provisioning`.
apiVersion: 1
providers:
  - name: cloudless
    folder: Cloudless
    type: file
    options:
      path: $CLOUDLESS_DASHBOARDS
