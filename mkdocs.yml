# The manual as a site, built by Zensical. `make site` serves it, and scripts/lint builds it strictly.
site_name: Cloudless
site_description: One compute fabric from the devices that you already own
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
        camunda.md: bpmn.md
        compose.md: demo-in-docker.md
        configuration.md: secrets.md
        debugging.md: logs.md
        dmn.md: bpmn.md
        gpus.md: host-access.md
        ingress-middlewares.md: ingress.md
        inside.md: logs.md
        manifests-of-others.md: compose-files.md
        nomenclature.md: concepts.md
        scale-to-zero.md: autoscaling.md
        site-login.md: exposure.md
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
      - releases.md
      - Try it in Docker: demo-in-docker.md
      - Coming from Nomad, k3s or Swarm: comparison.md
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
      - Store data:
          - Keep data in volumes: volumes.md
          - Use other disks, directories and shares: libraries.md
          - Snapshot, restore and move volumes: volume-snapshots.md
          - Rely on default protection: default-protection.md
          - Keep a standby of a volume: standby.md
          - Scrub and repair a volume: scrubbing.md
          - Copy buckets off-site: bucket-snapshots.md
          - Copy and restore off-site: offsite.md
          - The snapshot format: snapshot-format.md
          - Store objects: storage.md
      - Automate work:
          - Write and run a workflow: workflows.md
          - Schedule data pipelines: pipelines.md
          - Run BPMN and DMN: bpmn.md
          - Operate workflows: workflow-operations.md
      - Operate a fabric:
          - Use the web console: console.md
          - Use the terminal dashboard: dashboard.md
          - Find problems: problems.md
          - Get notifications: notifications.md
          - Configure and troubleshoot nodes: operations.md
          - See what is backed up: backups.md
          - Recover from a disaster: disasters.md
          - Clones and restored disks: clones.md
          - Replicate, back up and upgrade: cluster.md
          - Recover from the loss of every coordinator: recovery.md
          - Change a coordinator's IP address: discovery.md
          - Boot without a coordinator: offline.md
          - The updater: updater.md
          - Usage history: usage-history.md
          - Monitor: monitoring.md
      - Control access:
          - Issue tokens: authentication.md
          - Invite and remove people: people.md
          - Set up single sign-on: oidc.md
          - Enforce policies: policy.md
          - Grant host access and GPUs: host-access.md
          - Set quotas: quotas.md
          - Protect the master key: master-key.md
          - Read the audit log: audit.md
  - Concepts:
      - Nodes, workloads and replicas: concepts.md
      - placement.md
      - runtimes.md
      - network.md
      - guarantees.md
      - data-safety.md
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
      - public-buckets.md
      - airflow.md
      - alerts.md
      - performance.md
  - Contributing:
      - Tests and check lists: contributing/README.md
      - architecture.md
      - contributing/console-pages.md
      - contributing/console-server.md
      - requirements.md
      - contributing/targets.md
      - Design decisions: adr/README.md
