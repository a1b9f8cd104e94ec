-- Metabase's role, the database for its own questions and users, and its right to read the pipeline's tables.
\set ON_ERROR_STOP on
\set password `cat /run/secrets/metabase`
SELECT 'CREATE ROLE metabase LOGIN' WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'metabase') \gexec
ALTER ROLE metabase PASSWORD :'password';
SELECT 'CREATE DATABASE metabase OWNER metabase' WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = 'metabase') \gexec
GRANT SELECT ON ALL TABLES IN SCHEMA public TO metabase;
-- The pipeline creates its tables in its first run, which may come later.
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO metabase;
