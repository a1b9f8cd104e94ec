# The manual as a site, built by Zensical. `make site` serves it, and scripts/lint builds it strictly.
site_name: Cloudless
site_description: One compute fabric from the machines that you already own
site_dir: build/site

theme:
  font: false  # no requests to a font service
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

# The pages are also read on GitHub, so the site follows its Markdown.
markdown_extensions:
  - tables
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight
  - pymdownx.superfences:
      relaxed_headers: true  # for `sh run`
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

# The address of a released page keeps working. When you merge or rename a page, add `OLD.md: NEW.md` here.
plugins:
  - search
  - redirects:
      redirect_maps:
        adr/0036-unary-writes.md: adr/0036-write-path.md
        adr/0040-what-a-write-costs.md: adr/0036-write-path.md
        adr/0041-one-write-after-the-other.md: adr/0036-write-path.md
        adr/0042-thrifty-leader.md: adr/0036-write-path.md
        app-updates.md: apps.md
        authentication.md: people.md#api-tokens
        bucket-snapshots.md: backups.md#bucket-snapshots
        camunda.md: bpmn.md
        contributing/targets.md: performance.md
        clones.md: recovery.md#clones-and-restored-disks
        compose.md: demo-in-docker.md
        configuration.md: secrets.md
        contributing/console-pages.md: contributing/console.md
        contributing/console-server.md: contributing/console.md
        dashboard.md: console.md#terminal-dashboard
        data-safety.md: guarantees.md#what-deletes-data
        debugging.md: logs.md
        default-protection.md: backups.md#default-protection
        disasters.md: recovery.md
        discovery.md: cluster.md#changing-a-coordinators-address
        dmn.md: bpmn.md
        gpus.md: host-access.md
        ingress-middlewares.md: ingress.md
        inside.md: logs.md
        libraries.md: volumes.md#other-disks-directories-and-shares
        manifests-of-others.md: compose-files.md
        master-key.md: security.md#the-master-key
        nomenclature.md: concepts.md
        notifications.md: problems.md#get-notifications
        offline.md: lifetimes.md#boot-without-a-coordinator
        offsite.md: backups.md#set-up-an-off-site-copy
        oidc.md: people.md#single-sign-on
        public-buckets.md: storage.md#public-buckets
        quotas.md: policy.md#quotas
        releases.md: upgrades.md#releases
        scale-to-zero.md: autoscaling.md
        scrubbing.md: backups.md#scrubbing
        site-login.md: exposure.md
        standby.md: backups.md#standbys
        updater.md: upgrades.md#the-updater
        usage-history.md: monitoring.md#usage-history
        volume-snapshots.md: backups.md#snapshots
        windows.md: install.md
        workflow-authoring.md: workflows.md

nav:
  - Get started:
      - Overview: README.md
      - tutorial.md
      - install.md
      - exposure.md
      - lend.md
      - batches.md
      - upgrades.md
      - Try it in Docker: demo-in-docker.md
      - Comparison with other tools: comparison.md
  - Guides:
      - Deploy applications:
          - Deploy a Compose file: compose-files.md
          - Deploy Kubernetes manifests: kubernetes.md
          - Update and roll back apps: apps.md
          - Apps from git: app-git.md
          - Pull and import images: images.md
          - Use secrets and config maps: secrets.md
          - Update, roll back and drain: rollouts.md
          - Scale automatically, or to zero: autoscaling.md
          - Read logs and debug: logs.md
      - Connect them:
          - Reach a service: services.md
          - Route by host and path: ingress.md
          - Proxy labels and annotations: proxy-labels.md
          - Reach it privately with WireGuard: private-access.md
          - Certificates: certificates.md
          - Without a public address: home.md
      - Store data:
          - Keep data in volumes: volumes.md
          - Protect data: backups.md
          - Recover: recovery.md
          - The snapshot format: snapshot-format.md
          - Store objects: storage.md
      - Automate work:
          - Write and run a workflow: workflows.md
          - Schedule data pipelines: pipelines.md
          - Run BPMN and DMN: bpmn.md
          - Operate workflows: workflow-operations.md
      - Operate a fabric:
          - Use the console and the dashboard: console.md
          - Find problems, and get notified: problems.md
          - Configure and troubleshoot nodes: operations.md
          - Run several coordinators: cluster.md
          - Monitor: monitoring.md
      - Control access:
          - Invite and remove people: people.md
          - Set policies and quotas: policy.md
          - Grant host access and GPUs: host-access.md
          - Read the audit log: audit.md
  - Concepts:
      - Nodes, workloads and replicas: concepts.md
      - placement.md
      - runtimes.md
      - network.md
      - guarantees.md
      - lifetimes.md
      - security.md
  - Reference:
      - cli.md
      - settings.md
      - gRPC and HTTP API: api.md
      - python-client.md
      - manifests.md
      - compose-fields.md
      - kubernetes-fields.md
      - workflow-steps.md
      - s3.md
      - airflow.md
      - alerts.md
      - performance.md
  - Contributing:
      - Tests and check lists: contributing/README.md
      - architecture.md
      - contributing/console.md
      - requirements.md
      - Design decisions: adr/README.md
