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
PYTEST := $(BIN)/python -m pytest
DIST ?= dist
# Tests that need neither root nor an API server
LIGHT := not apiserver and not netns and not install and not e2e and not e2e_long and not e2e_kind and not e2e_vm and not soak
# The other tests of `make test`, in two parts; none of them includes the long tests
LONG := e2e_long or e2e_kind or e2e_vm or soak
LOCAL := (apiserver or install or netns) and not (e2e or $(LONG))
E2E := e2e and not ($(LONG))
# The end-to-end tests mostly wait, so each of these testbeds runs a part of them (testbed/README.md)
TESTBEDS ?= 1 2 3
ON_TESTBEDS = --dist loadfile $(foreach number,$(TESTBEDS),--tx popen//env:TESTBED_NUMBER=$(number))

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / {printf "make %-14s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: demo
demo: setup ## show a failover: three routers, the chart and a VyosCluster; removes everything at the end
	@PYTHONPATH=tests $(BIN)/python -m hack.demo

.PHONY: test
test: deps setup bins ## run all tests except the long ones; includes `make check` and the end-to-end tests
	@echo "end-to-end tests: about 8 minutes. They mostly wait, so the other tests run in parallel,"
	@echo "and print their output when they have finished (until then: build/test-others.log)"
	@$(MAKE) --no-print-directory -j2 test-e2e test-others

.PHONY: test-e2e test-others test-local
test-e2e: setup
	@$(TESTBED) build
	$(PYTEST) $(ON_TESTBEDS) --durations=20 -m "$(E2E)" tests/e2e tests/release
	@$(TESTBED) check-cache
test-others: setup
	@mkdir -p build; code=0; \
	MAKEFLAGS= $(MAKE) --no-print-directory check test-local >build/test-others.log 2>&1 || code=$$?; \
	cat build/test-others.log; exit $$code
test-local: setup
	@# four in parallel: they mostly wait, and each has its own API server and namespaces
	$(PYTEST) -q -n 4 --dist loadfile --durations=20 -m "$(LOCAL)"

.PHONY: setup
setup: .venv/.ready ## create .venv with all dependencies

.PHONY: check check-types check-files
check: setup ## check format, types, imports, generated files and links; run the tests without root and API server
	@$(MAKE) --no-print-directory -j2 --output-sync=target check-types check-files
	$(PYTEST) -q -n auto --dist loadgroup -m "$(LIGHT)"
check-types: setup
	$(BIN)/mypy
	$(BIN)/mypy benchmarks hack testbed tests/e2e tests/documents tests/release tests/vm
check-files: setup
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/lint-imports
	$(BIN)/python -m hack.generate --check
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict --quiet
	$(BIN)/python -m hack.mutants --check

.PHONY: e2e
e2e: deps setup ## run only the end-to-end tests
	@$(MAKE) --no-print-directory test-e2e

.PHONY: e2e-long
e2e-long: deps setup ## run the end-to-end tests that take minutes each
	$(PYTEST) -m e2e_long
	TESTBED_KUBERNETES=1.31 $(PYTEST) -m "not e2e_long" tests/e2e/test_kubernetes_version.py tests/api \
	  tests/chart/test_policy.py tests/chart/test_fences.py tests/chart/test_release.py tests/chart/test_remote_control.py \
	  tests/sync/test_apiserver.py tests/e2e/test_failover.py

.PHONY: kind-demo
kind-demo: setup ## show the same failover on kind; without Docker, build a Docker daemon and a node image first
	@PYTHONPATH=tests $(BIN)/python -m testbed.kind

.PHONY: e2e-kind
e2e-kind: setup ## test installation, failover and uninstallation on kind
	$(PYTEST) -m e2e_kind tests/e2e/test_kind.py

.PHONY: e2e-vm
e2e-vm: setup ## test failover on each kind of interface, in virtual machines with Debian's stock kernel
	$(PYTEST) -m e2e_vm tests/vm

.PHONY: e2e-vm-demo
e2e-vm-demo: setup ## run `make demo` in a virtual machine with a stock Debian: its own kernel, cgroup v2, no Go
	@$(BIN)/python -m testbed.vm.stock demo "make demo"

.PHONY: e2e-vm-ipvs
e2e-vm-ipvs: setup ## test Services with kube-proxy's IPVS mode in the same machine, if this one's kernel lacks IPVS
	@$(BIN)/python -m testbed.vm.stock ipvs "modprobe -a ip_vs_rr dummy; $(PYTEST) -v tests/e2e/test_services.py -k ipvs"

# Variables that limit a run, as in make bench SYSTEMS="vyoscluster keepalived-v3" SETTINGS=B FAULTS=power-off N=3
option = $(if $($(1)),--$(2) $($(1)))
LIMITS = $(call option,SYSTEMS,systems) $(call option,SETTINGS,settings) $(call option,FAULTS,faults) \
  $(call option,N,n) $(call option,LANES,lanes) $(call option,GROUPS,groups) $(call option,CLUSTERS,clusters)
BENCH = PYTHONPATH=tests $(BIN)/python -m benchmarks.failover

.PHONY: sim
sim: setup ## simulate HOURS (10) of clusters and faults from SEED (1); a failure prints the command that repeats it
	PYTHONPATH=tests $(BIN)/python -m hack.long_simulation --hours $${HOURS:-10} --seed $${SEED:-1} --jobs $$(nproc)

.PHONY: explore
explore: setup ## search for failures with new random seeds for MINUTES (10): simulator, Hypothesis, frames, test order
	@PYTHONPATH=tests $(BIN)/python -m hack.explore --minutes $${MINUTES:-10} --jobs $${JOBS:-$$(nproc)} --markers "$(LIGHT)"

.PHONY: mutants
mutants: setup ## remove each safeguard of the core, and check that a test fails
	PYTHONPATH=tests $(BIN)/python -m hack.mutants --jobs $$(nproc)

.PHONY: fuzz
fuzz: setup ## decode INPUTS (10000000) random frames from SEED (1), half of them with a valid tag
	PYTHONPATH=tests $(BIN)/python -m hack.fuzz --inputs $${INPUTS:-10000000} --seed $${SEED:-1}

.PHONY: bench
bench: setup ## compare failover with heartbeat, keepalived and ucarp, 110 minutes (limits: benchmarks/README.md)
	@$(BENCH) bench $(LIMITS)

.PHONY: bench-defaults
bench-defaults: setup ## run the same benchmark with the default intervals, 5 s and 20 s
	@$(BENCH) defaults $(LIMITS)

.PHONY: bench-large
bench-large: setup ## measure clusters of 2 to 64 members, real and simulated (MEMBERS, GROUPS, LANES)
	@$(BENCH) large $(call option,MEMBERS,members) $(call option,GROUPS,groups) $(call option,LANES,lanes)

.PHONY: bench-page
bench-page: setup ## write the newest results of these three benchmarks to docs/benchmarks.md
	@$(BENCH) page

.PHONY: soak
soak: setup ## measure the idle daemon for 30 minutes, then 10 with all CPUs busy (REST_MINUTES, LOAD_MINUTES)
	@$(BENCH) soak $(call option,SYSTEMS,systems) $(call option,REST_MINUTES,rest-minutes) \
	  $(call option,LOAD_MINUTES,load-minutes)

.PHONY: bench-scale
bench-scale: setup ## measure the operator and kube-sync with 1,000 clusters (CLUSTERS, QUIET minutes, WITNESS=1)
	PYTHONPATH=tests $(BIN)/python -m benchmarks.scale --clusters $${CLUSTERS:-1000} --quiet-minutes $${QUIET:-10} \
	  $${WITNESS:+--witness}

.PHONY: docs
docs: setup ## build the documentation site in build/site; warnings are errors
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build --strict --quiet
	@echo "docs: build/site/index.html"

.PHONY: pictures
pictures: setup ## update docs/pictures: screenshots of `vyos-cluster watch` and of the site (needs chromium)
	@PYTHONPATH=tests $(BIN)/python -m hack.pictures

.PHONY: record
record: setup ## record a failover in the lab: docs/failover.cast and its picture
	@PYTHONPATH=tests $(BIN)/python -m hack.record

.PHONY: newcomer
newcomer: setup ## measure the time from a clean clone to a failover, with the commands of README.md
	@PYTHONPATH=tests $(BIN)/python -m hack.newcomer

.PHONY: format
format: setup ## format the code, and apply ruff's fixes
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

.PHONY: generate
generate: setup ## update the files that are generated from the models: the CRD, docs/fields.md and others
	$(BIN)/python -m hack.generate

.PHONY: lock
lock: setup ## update the lock files from pyproject.toml (UPGRADE=1: to the newest versions)
	@# dev first: it has all extras, and the others start from its versions, so that images have the tested versions
	for extra in dev operator agent cli; do \
	  upgrade=; if [ $$extra = dev ]; then upgrade=$${UPGRADE:+--upgrade}; else cp requirements/{dev,$$extra}.lock; fi; \
	  $(BIN)/uv pip compile -q pyproject.toml --extra $$extra --universal --no-strip-extras \
	    --generate-hashes --custom-compile-command "make lock" $$upgrade -o requirements/$$extra.lock; \
	done
	@# The build dependencies for the images (build-system.requires)
	cp requirements/{dev,build}.lock
	echo hatchling | $(BIN)/uv pip compile -q - --universal --generate-hashes --custom-compile-command "make lock" \
	  -o requirements/build.lock

.PHONY: dist
dist: setup ## build the wheel and the sdist in DIST (dist)
	$(BIN)/python -m hatchling build --clean --directory $(DIST)

.PHONY: chart
chart: ## package the chart in DIST (dist); builds helm if it is not installed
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
release: export SOURCE_DATE_EPOCH = $(shell git log -1 --format=%ct)
release: setup ## build a release in DIST (dist): make release VERSION=0.1.0 (BASE_IMAGE, BUILDER: CONTRIBUTING.md)
	@$(RELEASE) check
	@$(MAKE) --no-print-directory sbom chart
	@$(RELEASE) build
RELEASE = $(BIN)/python -m hack.release --version "$(VERSION)" --base-image "$(BASE_IMAGE)" \
  --builder "$(or $(BUILDER),urn:vyos-cluster:unnamed-builder)" --dist "$(DIST)"

.PHONY: bins
bins: deps ## install Kubernetes and helm, and build etcd, once per machine
	@$(TESTBED) bins

.PHONY: down
down: ## remove what an interrupted demo or test left behind
	@for number in 0 1 2 3; do TESTBED_NUMBER=$$number $(TESTBED) down; done
	@[ ! -x $(BIN)/python ] || PYTHONPATH=tests $(BIN)/python -m testbed.kind down

.PHONY: clean
clean: ## remove build results and .venv (keeps the testbed's cache: testbed/README.md)
	rm -rf .venv build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .coverage

.PHONY: deps
deps: ## install the Debian packages that the testbed needs
	@$(TESTBED) deps

.venv/.ready: requirements/dev.lock pyproject.toml
	@echo "setup: .venv from requirements/dev.lock"
	@command -v $(PYTHON) >/dev/null \
	  || { echo "setup: there is no $(PYTHON); on Debian: apt-get install python3-venv, or make PYTHON=... setup" >&2; exit 1; }
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' \
	  || { echo "setup: $(PYTHON) is older than 3.11; name a newer one: make PYTHON=python3.11 setup" >&2; exit 1; }
	@$(PYTHON) -m venv .venv \
	  || { echo "setup: $(PYTHON) has no working venv module; on Debian: apt-get install python3-venv" >&2; exit 1; }
	@# uv first: it installs the rest in seconds; pip takes a minute or two
	@awk '/^[^ ]/ {uv = /^uv==/} uv' requirements/dev.lock > .venv/uv.lock
	@$(BIN)/pip install -q --disable-pip-version-check --require-hashes --only-binary :all: -r .venv/uv.lock
	@$(BIN)/uv pip sync -q --python $(BIN)/python --require-hashes --only-binary :all: requirements/dev.lock
	@$(BIN)/uv pip install -q --python $(BIN)/python --no-deps --no-build-isolation -e .
	@touch $@
