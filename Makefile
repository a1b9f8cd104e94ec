# Every target does its own set-up. `make help` lists them.
SHELL := /bin/bash
.DEFAULT_GOAL := help
PY := .venv/bin/python
JOBS ?= $(shell nproc)
SEEDS ?= 20
RAFT_SEEDS ?= 1000
TABLE_SEEDS ?= 200
SEED ?=
ONLY ?=
ARCH :=
ALL ?=
COVERAGE ?=
FUZZ_SECONDS ?= 60
CHANGE_SEEDS ?= 20
YEAR_SEEDS ?= 10
COORDINATORS ?= 1
# 1.6, 1.7 or 2: the containerd that demo, test, chaos and bench run against
CONTAINERD ?= $(CONTAINERD_SERIES)
export CONTAINERD_SERIES := $(CONTAINERD)

.PHONY: help demo demo-down test test-hosts test-pipeline test-airflow lint sim fuzz soak chaos bench docs site console proto release clean setup-dev

help: ## Show this list
	@grep -hE '^[a-z-]+:.*## ' Makefile | sort | awk -F':.*## ' '{printf "  \033[1m%-14s\033[0m %s\n", $$1, $$2}'

setup-dev:
	@scripts/setup --dev --system

demo: ## A working fabric on this machine: a coordinator, three agents, a running workload [COORDINATORS=3] [CONTAINERD=1.6|1.7|2]
	@scripts/setup --system
	@$(PY) -m cloudless.dev.demo up --coordinators $(COORDINATORS)

demo-down: ## Remove everything that `make demo` made
	@scripts/setup
	@$(PY) -m cloudless.dev.demo down

test: ## Lint, the fast tests and, as root, one real fabric [ALL=1: the whole gate] [ONLY="lint fast slow installs fabrics"] [COVERAGE=1] [CONTAINERD=1.6|1.7|2]
	@scripts/setup --dev --system $(if $(filter-out 0,$(ALL))$(CI)$(filter slow installs fabrics,$(ONLY)),,--quick)
	@scripts/test $(if $(ONLY),--only $(ONLY))

test-hosts: setup-dev ## Other hosts: QEMU guests, gVisor, booted fleets, Python 3.15 (root) [ONLY="PART..."; see scripts/test-hosts]
	@scripts/test-hosts $(ONLY)

release: ## Build and sign a release in dist/latest: bundles, wheel, sdist, SBOM [ARCH="amd64 arm64"]
	@scripts/setup
	@$(PY) -m cloudless.release build $(ARCH)

test-pipeline: setup-dev ## examples/pipeline on a real fabric; installs its packages, some 1.4 GB, into images (root, Java, Maven)
	@$(PY) -m pytest -q test/examples/check_pipeline.py

test-airflow: setup-dev ## Airflow's example DAGs on a real fabric, compared with a real Airflow; half an hour (root)
	@unshare --net sh -c 'ip link set lo up && $(PY) -m pytest -q -s test/examples/check_airflow.py'
	@$(PY) -m pytest -q test/examples/check_dag_images.py

lint: ## ruff, mypy, import contracts, buf, generated code, documentation, the console
	@scripts/setup --dev --system --quick
	@scripts/lint

sim: setup-dev ## Deterministic simulation: the replicated log, the fabric and the object store [RAFT_SEEDS=n] [SEEDS=n] [SEED=x]
	@$(PY) -m cloudless.testing.sim_raft --jobs $(JOBS) --seeds $(RAFT_SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_raft --tables --jobs $(JOBS) --seeds $(TABLE_SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim --jobs $(JOBS) --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim --volumes --jobs $(JOBS) --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim --apps --jobs $(JOBS) --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.changes --jobs $(JOBS) --seeds $(CHANGE_SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_storage --jobs $(JOBS) --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_workflow --jobs $(JOBS) --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_year --jobs $(JOBS) --seeds $(YEAR_SEEDS) $(if $(SEED),--seed $(SEED))

fuzz: setup-dev ## Parsers on arbitrary and damaged input, each for some seconds of CPU [FUZZ_SECONDS=n] [ONLY=name]
	@SOAK=1 FUZZ_SECONDS=$(FUZZ_SECONDS) $(PY) -m pytest -q -n $(JOBS) --dist worksteal --hypothesis-profile=ci \
		$(patsubst %,test/fuzz/test_fuzz_%.py,$(or $(ONLY),*))

soak: setup-dev ## The long runs, in parts; most take at most 30 minutes (root) [ONLY="PART..."; see scripts/soak --list]
	@scripts/soak $(ONLY)

chaos: setup-dev ## Real processes and containers: kill -9, full disks, broken logs, devices without power, cable or a third of their packets
	@SOAK=1 CHAOS_ROUNDS=50 OFFLINE_S=120 $(PY) -m pytest test/chaos test/integration/test_overlay.py -q --timeout 1200

bench: setup-dev ## Figures beside a peer or the raw limit, as ratios [ONLY="name ..."] [ARGS=options]; JSON under build/bench
	@scripts/bench $(ONLY)

docs: setup-dev ## Regenerate what is derived from the code: CLI reference, settings, examples
	@scripts/docs

site: ## Serve the manual, with search, on http://localhost:8000
	@scripts/setup --dev
	@.venv/bin/zensical serve

console: setup-dev ## Rebuild the web console's client and pages from console/
	@scripts/console build

proto: setup-dev ## Regenerate the code of every .proto
	@scripts/proto

clean: ## Remove what was built (not a running demo)
	@rm -rf build dist node_modules .cache .mypy_cache .ruff_cache .pytest_cache .import_linter_cache .hypothesis .venv
