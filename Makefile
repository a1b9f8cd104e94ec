# Every target does its own set-up. `make help` lists them.
SHELL := /bin/bash
.DEFAULT_GOAL := help
PY := .venv/bin/python
SEEDS ?= 20
RAFT_SEEDS ?= 1000
TABLE_SEEDS ?= 200
SEED ?=
ONLY ?=
ARCH :=
ALL ?=
COVERAGE ?=
FUZZ_SECONDS ?= 60
SOAK_FUZZ_SECONDS ?= 600
SOAK_RAFT_SEEDS ?= 20000
SOAK_TABLE_SEEDS ?= 5000
SOAK_SEEDS ?= 5200
SOAK_VOLUME_SEEDS ?= 1000
SOAK_APP_SEEDS ?= 500
SOAK_STORAGE_SEEDS ?= 2000
SOAK_WORKFLOW_SEEDS ?= 2000
YEAR_SEEDS ?= 10
SOAK_YEAR_SEEDS ?= 100
SOAK_ROUNDS ?= 5
PARSERS := audit bpmn codec manifest compose expressions registry image copy seccomp policy overlay fastpath http2 dns proxy gateway s3 snapshot steps ingress_proxy ingress_patterns partitions
COORDINATORS ?= 1
# 1.6, 1.7 or 2: the containerd that demo, test, chaos and bench run against
CONTAINERD ?= $(CONTAINERD_SERIES)
export CONTAINERD_SERIES := $(CONTAINERD)

.PHONY: help demo demo-down test test-hosts test-pipeline test-airflow lint sim fuzz soak chaos bench docs site console proto release clean setup-dev

help: ## Show this list
	@grep -hE '^[a-z-]+:.*## ' Makefile | sort | awk -F':.*## ' '{printf "  \033[1m%-10s\033[0m %s\n", $$1, $$2}'

setup-dev:
	@scripts/setup --dev --system

demo: ## A working fabric on this machine: a coordinator, three agents, a running workload [COORDINATORS=3] [CONTAINERD=1.6|1.7|2]
	@scripts/setup --system
	@$(PY) -m cloudless.dev.demo up --coordinators $(COORDINATORS)

demo-down: ## Remove everything that `make demo` made
	@scripts/setup
	@$(PY) -m cloudless.dev.demo down

test: ## Lint, the fast tests and one real fabric (root) [ALL=1: every test, as CI does] [COVERAGE=1] [CONTAINERD=1.6|1.7|2]
	@scripts/setup --dev --system $(if $(ALL)$(CI),,--quick)
	@ALL=$(ALL) COVERAGE=$(COVERAGE) scripts/test

test-hosts: setup-dev ## Other hosts: QEMU guests, gVisor, booted fleets, the newest Python (root) [ONLY="PART..."; see scripts/test-hosts]
	@scripts/test-hosts $(ONLY)

release: ## Build and sign a release in dist/latest: bundles, wheel, sdist, SBOM [ARCH="amd64 arm64"]
	@scripts/setup
	@$(PY) -m cloudless.release build $(ARCH)

test-pipeline: setup-dev ## examples/pipeline on a real fabric; installs its packages, some 1.4 GB, into images (root, Java, Maven)
	@$(PY) -m pytest -q test/examples/check_pipeline.py

test-airflow: setup-dev ## Airflow's example DAGs on a real fabric, compared with a real Airflow; half an hour (root)
	@unshare --net sh -c 'ip link set lo up && $(PY) -m pytest -q -s test/examples/check_airflow.py'
	@$(PY) -m pytest -q test/examples/check_dag_images.py

lint: setup-dev ## ruff, mypy, import contracts, buf, generated code, documentation, the console
	@scripts/lint

sim: setup-dev ## Deterministic simulation: the replicated log, the fabric and the object store [RAFT_SEEDS=n] [SEEDS=n] [SEED=x]
	@$(PY) -m cloudless.testing.sim_raft --jobs 2 --seeds $(RAFT_SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_raft --tables --jobs 2 --seeds $(TABLE_SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim --jobs 2 --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim --volumes --jobs 2 --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim --apps --jobs 2 --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_storage --jobs 2 --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_workflow --jobs 2 --seeds $(SEEDS) $(if $(SEED),--seed $(SEED))
	@$(PY) -m cloudless.testing.sim_year --jobs 2 --seeds $(YEAR_SEEDS) $(if $(SEED),--seed $(SEED))

fuzz: setup-dev ## Parsers on arbitrary and damaged input, each for some seconds of CPU [FUZZ_SECONDS=n] [ONLY=name]
	@SOAK=1 FUZZ_SECONDS=$(FUZZ_SECONDS) $(PY) -m pytest -q -n 2 --dist worksteal --hypothesis-profile=ci \
		$(patsubst %,test/fuzz/test_fuzz_%.py,$(or $(ONLY),$(PARSERS)))

soak: setup-dev ## The long runs, for hours: all examples and seeds of the tests; timed fuzzing, also under sanitizers; simulation seeds; chaos rounds (root)
	@scripts/build-victorialogs
	@scripts/build-pebble
	@SOAK=1 ALL=1 scripts/test
	@$(MAKE) --no-print-directory test-pipeline test-airflow
	@$(MAKE) --no-print-directory fuzz FUZZ_SECONDS=$(SOAK_FUZZ_SECONDS)
	@SOAK=1 FUZZ_SECONDS=$(FUZZ_SECONDS) $(PY) -m pytest -q $$(find test/unit -name 'test*_memory.py') -k test_no_invalid_memory_access
	@$(PY) -m cloudless.testing.sim_raft --jobs 2 --seeds $(SOAK_RAFT_SEEDS)
	@$(PY) -m cloudless.testing.sim_raft --tables --jobs 2 --seeds $(SOAK_TABLE_SEEDS)
	@$(PY) -m cloudless.testing.sim --jobs 2 --seeds $(SOAK_SEEDS) --keep-going
	@$(PY) -m cloudless.testing.sim --volumes --jobs 2 --seeds $(SOAK_VOLUME_SEEDS) --keep-going
	@$(PY) -m cloudless.testing.sim --apps --jobs 2 --seeds $(SOAK_APP_SEEDS) --keep-going
	@$(PY) -m cloudless.testing.sim_storage --jobs 2 --seeds $(SOAK_STORAGE_SEEDS)
	@$(PY) -m cloudless.testing.sim_workflow --jobs 2 --seeds $(SOAK_WORKFLOW_SEEDS)
	@$(PY) -m cloudless.testing.sim_year --jobs 2 --seeds $(SOAK_YEAR_SEEDS)
	@CHAOS_ROUNDS=$(SOAK_ROUNDS) $(PY) -m pytest -q test/chaos --ignore test/chaos/test_store_kill.py --timeout 1200

chaos: setup-dev ## Real processes and containers: kill -9, full disks, broken logs, devices without power, cable or a third of their packets
	@CHAOS_ROUNDS=50 OFFLINE_S=120 $(PY) -m pytest test/chaos test/integration/test_overlay.py -q --timeout 1200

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
