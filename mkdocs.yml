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
        compose.md: demo-in-docker.md
        inside.md: logs.md
        manifests-of-others.md: compose-files.md

nav:
  - Get started:
      - Overview: README.md
      - tutorial.md
      - install.md
      - upgrades.md
      - windows.md
      - releases.md
      - Try it in Docker: demo-in-docker.md
      - Coming from Nomad, k3s or Swarm: comparison.md
  - Guides:
      - Deploy applications:
          - Deploy a Compose file: compose-files.md
          - Deploy Kubernetes manifests: kubernetes.md
          - Apps, revisions and Helm charts: apps.md
          - Apps from git: app-git.md
          - Updating apps: app-updates.md
          - Pull and import images: images.md
          - Configure an application: configuration.md
          - Use secrets: secrets.md
          - Update, roll back and drain: rollouts.md
          - Scale automatically: autoscaling.md
          - Scale to zero: scale-to-zero.md
          - Use GPUs: gpus.md
          - Debug a replica: debugging.md
          - Keep and search logs: logs.md
      - Connect them:
          - Reach a service: services.md
          - Add a domain, and see who gets in: exposure.md
          - Publish with a host name and HTTPS: ingress.md
          - Headers, redirects and limits: ingress-middlewares.md
          - Proxy labels and annotations: proxy-labels.md
          - Put a login in front: site-login.md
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
          - Run a batch: batches.md
          - Run a workflow: workflows.md
          - Write and test workflows: workflow-authoring.md
          - Schedule data pipelines: pipelines.md
          - Run BPMN processes: bpmn.md
          - Evaluate DMN decisions: dmn.md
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
          - Grant host access: host-access.md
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
      - Camunda's REST API: camunda.md
      - alerts.md
      - performance.md
      - nomenclature.md
  - Contributing:
      - Tests and check lists: contributing/README.md
      - architecture.md
      - contributing/console-pages.md
      - contributing/console-server.md
      - requirements.md
      - contributing/targets.md
      - Design decisions: adr/README.md
