# Metabase for the pipeline's tables `revenue` and `quality_results`, which it can read and not change.
# It publishes no port, because the first visitor of a new Metabase becomes its administrator.
name: metabase

services:
  metabase:
    image: metabase/metabase:v0.59.x
    restart: unless-stopped
    environment:
      MB_DB_TYPE: postgres
      MB_DB_HOST: postgres
      MB_DB_PORT: "5432"
      MB_DB_DBNAME: metabase
      MB_DB_USER: metabase
      MB_DB_PASS_FILE: /run/secrets/metabase
      MB_ANON_TRACKING_ENABLED: "false"
    secrets: [metabase]
    expose: ["3000"]
    mem_limit: 2g
    healthcheck:
      test: [CMD, curl, --fail, --silent, "http://localhost:3000/api/health"]
      start_period: 5m
    depends_on:
      grant: {condition: service_completed_successfully}

  grant:
    image: postgres:17
    restart: on-failure
    command: [sh, -c, 'PGPASSWORD=$$(cat /run/secrets/postgres) exec psql -h postgres -U postgres -f /grant.sql']
    configs: [{source: grant, target: /grant.sql}]
    secrets: [postgres, metabase]

configs:
  grant: {file: grant.sql}

secrets:
  postgres: {external: true}
  metabase: {external: true}
