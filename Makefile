# Commands for developers and CI. `make` lists them.
.DEFAULT_GOAL := help
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
# After `su`, PATH has no directories with programs for administrators, such as nft
export PATH := $(PATH):/usr/sbin:/sbin
# kube-apiserver, kubectl and helm use a tenth less processor time with it, and 100 MB more memory
export GOGC ?= 400
# The distribution's Python if it is suitable: it is built with optimizations, like the one in the images
PYTHON ?= $(shell /usr/bin/python3 -c 'import ensurepip, tomllib' 2>/dev/null && echo /usr/bin/)python3
# Python compiles a module once, not at each start of a program, even where the environment says otherwise
export PYTHONDONTWRITEBYTECODE =
BIN := .venv/bin
TESTBED := testbed/testbed
PYTEST := $(BIN)/python -m pytest $(if $(REPORT),--junitxml=$(REPORT))
RUN := PYTHONPATH=tests $(BIN)/python -m
DIST ?= dist
# The command PREFIX_VALUE, for the value of a variable: $(call choice,PREFIX,VARIABLE)
choice = $(or $($(1)_$($(2))),$(error $(2)=$($(2)): use one of $(sort $(patsubst $(1)_%,%,$(filter $(1)_%,$(.VARIABLES))))))

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "%s%s\n", gap, substr($$0, 5); gap = "\n"} \
	  /^[a-z0-9-]+:.*## / {printf "  make %-9s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

##@ Start

.PHONY: setup
setup: .venv/.ready ## create .venv with all dependencies (VERSIONS=lowest: the lower bounds of pyproject.toml)

.PHONY: demo
demo: python ## show a failover in the most real form that this machine allows (ON=testbed, kind, lab or vm; KEEP=1: a shell)
ifeq ($(ON),vm)
	@$(MAKE) --no-print-directory setup
	@$(TESTBED) deps vm
	@$(RUN) testbed.vm.stock demo "make demo"
else
	@exec $(PYTHON) -m hack.demo $(call option,ON,on) $(call option,KEEP,keep)
endif

.PHONY: install
install: setup ## build the images, push them to REGISTRY, and install or upgrade the chart with VALUES (docs/install.md)
	@$(RELEASE)

.PHONY: images
images: setup ## build the images as archives in DIST (dist), for ARCHITECTURES (this machine's; amd64, arm64)
	@$(RELEASE)

.PHONY: deb
deb: setup ## build the Debian package for machines without Kubernetes in DIST (dist), for ARCHITECTURES
	@$(RELEASE)

##@ Test

# Each test of `make test-all` belongs to exactly one phase, by its markers (pyproject.toml)
LONG := e2e_long or e2e_kind or e2e_vm or soak
LIGHT := not (apiserver or netns or install or e2e or $(LONG))
PHASE = $(PYTEST) -q --dist loadfile --durations=10

.PHONY: check check-types check-files
check: setup ## check format, types, imports, generated files and links, and run the fast tests; needs no root
	@$(MAKE) --no-print-directory -j2 --output-sync=target check-types check-files
	$(PYTEST) -q -n auto --dist worksteal
check-types: setup
	$(BIN)/mypy
check-files: setup
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/python -m hack.assignments
	$(BIN)/lint-imports
	@# nothing imports from a test_*.py: what tests share belongs in a support module or in conftest.py
	! grep -rnP --include='*.py' '^\s*(from|import) (?!aiohttp)[\w., ]*\btest_' tests benchmarks hack testbed
	$(BIN)/python -m hack.generate --check
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict
	$(BIN)/python -m hack.mutants --check

.PHONY: test
test: setup ## test each part, and the chain from `helm install` to a failover, in ten minutes (PHASES: docs/testing.md)
	@exec $(BIN)/python -m hack.phases $(or $(PHASES),$(ESSENTIAL))
	@echo 'Before a merge, `make test-all` adds the other simulations, scenarios and end-to-end tests.'

.PHONY: test-all
test-all: test ## run `make test`, and then the rest of what must pass before a merge
	@exec $(BIN)/python -m hack.phases $(EXTENDED)

ESSENTIAL := check apiserver netns e2e
EXTENDED := slow apiserver-extended netns-extended e2e-extended
# The markers that select a phase's share of its layer. `make e2e` is no phase, and runs both shares.
$(addprefix phase-,$(ESSENTIAL)): SHARE = and not extended
$(addprefix phase-,$(EXTENDED)): SHARE = and extended

.PHONY: $(addprefix phase-,$(ESSENTIAL) $(EXTENDED))
phase-check: check
phase-slow: setup
	$(PYTEST) -q -n auto --dist worksteal --durations=10 -m "install or ((slow or extended) and $(LIGHT))"
phase-apiserver phase-apiserver-extended: setup
	@# each worker has its own API server, and keeps a processor busy
	$(PHASE) -n 2 -m "apiserver $(SHARE) and not (e2e or $(LONG))"
phase-netns phase-netns-extended: setup
	@# these tests mostly wait for the timers of daemons
	$(PHASE) -n 3 -m "netns $(SHARE) and not (apiserver or install or e2e or $(LONG))"
phase-e2e: TESTBEDS = 1
phase-e2e phase-e2e-extended: e2e

.PHONY: test-os phase-programs
test-os: setup ## test with the programs of SUITE (trixie: Debian 13; noble: Ubuntu 24.04) and cgroup v2 (PHASES, or TESTS)
	@$(TESTBED) deps os
	@$(RUN) testbed.distribution $(SUITE) env CI=true $(if $(TESTS),$(PYTEST) $(TESTS),$(OS_PHASES))
SUITE = trixie
OS_PHASES = $(BIN)/python -m hack.phases $(or $(PHASES),check netns netns-extended programs)
phase-programs: setup
	$(PHASE) -n 4 --dist load --maxschedchunk 1 -m "e2e_long and host_programs"

.PHONY: e2e
e2e: ON = testbed
e2e: setup ## run the end-to-end tests (ON=kind; ON=vm: each kind of interface; ON=ipvs: Services)
	$(call choice,E2E,ON)
# Each of these testbeds runs a part of the files, and needs up to one processor (testbed/README.md)
TESTBEDS ?= 1 2
ON_TESTBEDS = $(foreach number,$(TESTBEDS),--tx popen//env:TESTBED_NUMBER=$(number))
define E2E_testbed
@$(TESTBED) deps
@$(TESTBED) build
$(PHASE) $(ON_TESTBEDS) -m "e2e $(SHARE) and not ($(LONG))" tests/e2e
@$(TESTBED) check-cache
endef
E2E_kind = $(PYTEST) -m e2e_kind tests/e2e
E2E_vm = $(TESTBED) deps vm; $(PYTEST) -m e2e_vm tests/vm
E2E_ipvs = $(TESTBED) deps vm; $(RUN) testbed.vm.stock ipvs "modprobe -a ip_vs_rr dummy; $(PYTEST) -v tests/e2e/traffic/test_services.py -k ipvs"

ORDINARY := e2e_long and not (building or alone)
PARTS = light netns testbed building alone oldest newest os

.PHONY: e2e-long $(addprefix long-,$(PARTS))
e2e-long: setup ## run the tests that are too long for a merge (PARTS="light netns testbed building alone oldest newest os")
	@$(TESTBED) deps long
	@$(TESTBED) build
	@$(MAKE) --no-print-directory --keep-going -j1 $(addprefix long-,$(PARTS))
long-light:
	$(PHASE) -n 2 -m "$(ORDINARY) and not netns" --ignore tests/e2e
long-netns:
	@# these tests mostly wait: each worker needs a third of a processor. One file alone takes 20 minutes.
	$(PHASE) -n 4 --dist load --maxschedchunk 1 -m "$(ORDINARY) and netns" --ignore tests/e2e
long-testbed:
	$(PHASE) $(ON_TESTBEDS) -m "$(ORDINARY)" tests/e2e
long-building:
	$(PHASE) $(ON_TESTBEDS) -m "e2e_long and building" --no-loadscope-reorder
long-alone:
	$(PYTEST) -q --durations=10 -m "e2e_long and alone"
long-oldest:
	TESTBED_KUBERNETES=1.31 $(PYTEST) -q -m "oldest and not e2e_long"
long-newest: export TESTBED_KUBERNETES = newest
long-newest:
	@# the first build takes longer than a test may
	@$(TESTBED) bins
	$(PHASE) -n 2 -m "apiserver and not (e2e or $(LONG))"
	@$(MAKE) --no-print-directory e2e
long-os: test-os

.PHONY: sim
sim: setup ## simulate HOURS (10) of clusters and faults from SEED (random); a failure prints how to repeat it
	$(RUN) sim.long_simulation --hours $${HOURS:-10} $${SEED:+--seed $$SEED} --jobs $$(nproc)

.PHONY: compare
compare: setup ## compare what clients lose with BASE (the last release), in COUNT (500) scenarios from SEED (random); SHOW: one's timelines
	@$(RUN) sim.compare $(call option,BASE,base) $(call option,COUNT,count) $(call option,SEED,seed) $(call option,SHOW,show)

.PHONY: sim-uplinks
sim-uplinks: setup ## search COUNT (300) scenarios from SEED (random) with uplinks that only the owner brings up, for clients that stay offline (BASE, SHOW)
	@$(RUN) sim.uplinks $(call option,BASE,base) $(call option,COUNT,count) $(call option,SEED,seed) $(call option,SHOW,show)

.PHONY: sim-ready
sim-ready: setup ## simulate random faults, commands and repairs from SEED (random); a standby that is then called ready must take over
	SEED=$(or $(SEED),$(shell echo $$RANDOM$$RANDOM)) $(PYTEST) -q -n auto --dist worksteal tests/sim/test_readiness.py

.PHONY: explore
explore: setup ## search for failures with new random seeds for MINUTES (10): simulator, Hypothesis, frames, test order
	@$(RUN) hack.explore --minutes $${MINUTES:-10} --jobs $${JOBS:-$$(nproc)} --markers "$(LIGHT)"

.PHONY: chaos
chaos: setup ## cause random events on real routers for MINUTES (10) from SEED (random), and judge a client's traffic
	@$(TESTBED) deps
	@$(RUN) hack.chaos --minutes $${MINUTES:-10} $${SEED:+--seed $$SEED}

.PHONY: matrix
matrix: setup ## judge what clients notice of faults and of routine events (TABLE=faults, healthy or smallest; ROWS; ON=sim: all pairs of faults)
ifeq ($(ON),sim)
	SEED=$(or $(SEED),$(shell echo $$RANDOM$$RANDOM)) $(PYTEST) -q -n auto --dist worksteal tests/sim/test_{matrix,smallest}.py
else
	@$(TESTBED) deps
	@set -f; $(RUN) testbed.matrix $(TABLE) $(ROWS) $(call option,SITES,sites) $(call option,PRODUCT,product)
endif
TABLE = $(if $(PRODUCT),healthy,$(if $(ROWS),faults,all))

.PHONY: soak
soak: ON = testbed
soak: setup ## run a gateway for MINUTES (120) with traffic, changing pods and faults (ON=netns: lasting faults)
	@$(TESTBED) deps
	$(call choice,SOAK,ON)
SOAK_testbed = $(PYTEST) -q -s tests/e2e/traffic/test_soak.py
SOAK_netns = $(PYTEST) -q -n 3 -m soak tests/daemon

.PHONY: mutants
mutants: setup ## remove each safeguard of the core, break each documented promise, and check that a test fails
	@$(TESTBED) deps
	$(RUN) hack.mutants --jobs $$(nproc)

##@ Measure

# Variables that limit a run, as in make bench SYSTEMS="vyoscluster keepalived-v3" SETTINGS=B FAULTS=power-off N=3
option = $(if $($(1)),--$(2) $($(1)))

.PHONY: bench
bench: setup ## compare with keepalived and heartbeat for an hour, and update docs/measurements.md (benchmarks/README.md)
	@$(call choice,BENCH,WHAT)
WHAT = all
BENCH_all = $(RUN) benchmarks $(WHAT) $(call option,SYSTEMS,systems) $(call option,SETTINGS,settings) \
  $(call option,FAULTS,faults) $(call option,N,n)
BENCH_failover = $(BENCH_all)
BENCH_sync = $(BENCH_all)
BENCH_growth = $(BENCH_all)
BENCH_forwarding = $(BENCH_all)
BENCH_rest = $(BENCH_all)
BENCH_gateway = $(BENCH_all)
BENCH_takeover = $(BENCH_all)
BENCH_draw = $(BENCH_all)
BENCH_commands = $(RUN) benchmarks.commands
BENCH_scale = $(RUN) benchmarks.scale --clusters $${CLUSTERS:-1000} --quiet-minutes $${QUIET:-10}

##@ Edit

.PHONY: format
format: setup ## format the code, and apply ruff's fixes
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

.PHONY: generate
generate: setup ## update the generated files: the CRD, docs/fields.md, docs/measurements.md and others
	$(BIN)/python -m hack.generate

.PHONY: lock
lock: setup ## update the lock files from pyproject.toml (UPGRADE=1: to the newest versions)
	@# dev first: it has all packages, and the others start from its versions, so that images have the tested versions
	$(COMPILE) pyproject.toml --extra dev $${UPGRADE:+--upgrade} -o requirements/dev.lock
	for part in operator agent cli; do \
	  cp requirements/{dev,$$part}.lock; \
	  $(COMPILE) --group api --group $$part -o requirements/$$part.lock; \
	done
	cp requirements/{dev,demo}.lock
	$(COMPILE) pyproject.toml --group demo -o requirements/demo.lock
	@# The build dependencies for the images (build-system.requires)
	cp requirements/{dev,build}.lock
	echo hatchling | $(COMPILE) - -o requirements/build.lock
COMPILE = $(BIN)/uv pip compile -q --universal --no-strip-extras --generate-hashes --custom-compile-command "make lock"

.PHONY: docs
docs: setup ## build the documentation site in build/site; warnings are errors
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict
	@echo "docs: the search needs a web server. Run this, and open http://127.0.0.1:8000"
	@echo "  python3 -m http.server --bind 127.0.0.1 --directory build/site"

.PHONY: pictures
pictures: setup ## update the recording of a failover in docs
	@$(RUN) hack.record

##@ Release

.PHONY: dist
dist: setup ## build the wheel and the sdist in DIST (dist)
	$(BIN)/python -m hatchling build --clean --directory $(DIST)

# A step of `make release`. It builds helm if that is not installed.
.PHONY: chart
chart:
	@command -v helm >/dev/null || eval "$$($(TESTBED) env)"; helm package charts/vyos-cluster --destination $(DIST)

.PHONY: sbom
sbom: EXTRAS ?= operator agent cli
sbom: dist ## write the SBOMs (CycloneDX) of the images and the command line to DIST (dist)
	@# from an installation with the lock file, so that the SBOM has the licenses
	@version=$$($(BIN)/hatchling version); for extra in $(EXTRAS); do \
	  venv=build/sbom/$$extra; bill=$(DIST)/vyos-cluster-$$extra-$$version.cdx.json; \
	  $(BIN)/uv venv -q --clear --python $(BIN)/python $$venv; \
	  $(BIN)/uv pip sync -q --python $$venv --require-hashes --only-binary :all: requirements/$$extra.lock; \
	  $(BIN)/uv pip install -q --python $$venv --no-deps $(DIST)/*.whl; \
	  $(BIN)/cyclonedx-py environment --pyproject pyproject.toml --output-reproducible \
	    --output-file $$bill $$venv; \
	  echo $$bill; \
	done

.PHONY: release
release: setup ## build all files of a release in DIST (dist), and push nothing (docs/releasing.md)
	@$(RELEASE)

.PHONY: publish
publish: setup ## build a release, and push its images and its chart to REGISTRY (docs/releasing.md)
	@$(RELEASE)

RELEASE = $(BIN)/python -m hack.release $@ --dist "$(DIST)" $(call option,VERSION,version) \
  $(call option,BASE_IMAGE,base-image) $(call option,ARCHITECTURES,architectures) $(call option,VALUES,values) \
  $(call option,REGISTRY,registry) $(call option,PLAIN_HTTP,plain-http) $(call option,OVERWRITE,overwrite) \
  $(call option,BUILDER,builder) $(call option,SOURCE,source)

##@ Clean up

.PHONY: down
down: ## remove what an interrupted demo or test left behind
	@for number in 0 1 2 3; do TESTBED_NUMBER=$$number $(TESTBED) down; done
	@[ ! -x $(BIN)/python ] || $(RUN) testbed.kind

.PHONY: clean
clean: ## remove build results and .venv (keeps the testbed's cache: testbed/README.md)
	rm -rf .venv uv.lock build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .coverage

VERSIONS = locked
INSTALL_locked = sync --require-hashes requirements/dev.lock
INSTALL_lowest = install --upgrade --resolution lowest-direct --extra dev -r pyproject.toml
UV_PIP = $(BIN)/uv pip $(1) -q --python $(BIN)/python
INSTALL_PROJECT = $(call UV_PIP,install) --no-deps --no-build-isolation -e .

# .venv is filled in two steps, of which `make demo` needs only the first: the product, and then the tools of developers.
# `uv run` writes uv.lock, and fills .venv with other versions, possibly for another Python.
.venv/.product: requirements/demo.lock pyproject.toml $(wildcard uv.lock)
	@echo "setup: .venv with the product"
	@$(MAKE) --no-print-directory python
	@$(PYTHON) -m venv --clear .venv
	@# uv first: it installs the rest in seconds; pip takes a minute or two
	@awk '/^[^ ]/ {uv = /^uv==/} uv' requirements/demo.lock > .venv/uv.lock
	@$(BIN)/pip install -q --disable-pip-version-check --require-hashes --only-binary :all: -r .venv/uv.lock
	@$(call UV_PIP,sync) --only-binary :all: --require-hashes requirements/demo.lock
	@$(INSTALL_PROJECT)
	@touch $@

.venv/.ready: .venv/.product requirements/dev.lock
	@echo "setup: the tools for tests and documents, with the $(VERSIONS) versions"
	@$(call UV_PIP,$(call choice,INSTALL,VERSIONS)) --only-binary :all:
	@$(INSTALL_PROJECT)
	@touch $@

.PHONY: python
python:
	@command -v $(PYTHON) >/dev/null \
	  || { echo "setup: there is no $(PYTHON); on Debian: apt-get install python3-venv, or make PYTHON=... setup" >&2; exit 1; }
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' \
	  || { echo "setup: $(PYTHON) is older than 3.11; name a newer one: make PYTHON=python3.11 setup" >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null \
	  || { echo "setup: $(PYTHON) has no working venv module; on Debian: apt-get install python3-venv" >&2; exit 1; }
