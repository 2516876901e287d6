# A menu over CMake and scripts/. `make` alone prints it.
JOBS ?= 2
PREFIX ?= /usr/local
FUZZ_SECONDS ?= 60
SEED ?= 1
SEEDS ?= 10000
KILLS ?= 500
CHURN_S ?= 3600
DIFFER_SEEDS ?= 300
NET_ROUNDS ?= 2000
CONNECTIONS ?= 20000
TESTS ?= .
ROUNDS ?= 1
CHAOS_ROUNDS ?= 200
# SEED if it was given, otherwise a fresh one. Only the long runs use it; the tests have a fixed seed.
FRESH_SEED := $(strip $(if $(filter command line environment,$(origin SEED)),$(SEED),\
    $(shell od -An -N3 -tu4 /dev/urandom)))
SOAK = GOBLIN_SEED=$(FRESH_SEED) GOBLIN_TIME_BOUNDS=1
# What test-all runs after the tests of `make test`.
REST = check full asan tsan tidy
export JOBS FUZZ_SECONDS

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help build demo test test-all test-rest test-mhd check quick full units
.PHONY: asan tsan tidy fuzz sim soak crash restarts netkills netfuzz differences
.PHONY: cluster cluster-sim cluster-chaos netmany jitter pressure throttled clients format install clean
.PHONY: cache-tests need-build need-demo need-format need-check need-test need-test-all need-clients
.PHONY: deb test-deb need-deb need-test-deb

help: ## print this menu
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: need-build ## build goblin, goblin-bench and libgoblin into build/release
	scripts/build release

demo: need-demo build ## DATA=/usr/share as objects, measured beside RocksDB, in about a minute
	scripts/demo build/release $(DATA)

cluster: build ## three nodes on loopback: write, kill the leader, read everything back
	scripts/cluster-demo build/release/goblin

test: need-test ## library, CLI and server end to end; about 5 minutes, no root
	@scripts/run-steps quick

test-all: need-test-all ## also lint, sanitizers, disk faults (as root), other clients, the browser
	@scripts/run-steps quick $(REST)

# Continues a `make test`, as CI does, and adds to its results.
test-rest: need-test-all
	@scripts/run-steps --continue $(REST)

check: need-check ## format, sizes, includes, headers, words, shellcheck, pyflakes
	scripts/check

quick: need-test
	scripts/run-tests dev --tier quick

full: need-test-all
	scripts/run-tests dev --tier full

units: need-test-all ## every test of both tiers, without sanitizers
	scripts/run-tests dev

asan: need-test-all ## every test again under the address and undefined behaviour sanitizers
	scripts/run-tests asan

tsan: need-test-all ## the threaded tests again under the thread sanitizer
	scripts/run-tests tsan

tidy: need-test-all ## clang-tidy; scripts/tidy --changed checks only your changes
	scripts/tidy

test-mhd: need-test ## the HTTP tests against another libmicrohttpd: MHD_LIB=.../libmicrohttpd.so.12
	scripts/test-mhd

fuzz: need-test-all ## run every fuzz target for FUZZ_SECONDS (60) each
	scripts/fuzz

sim: need-test ## one simulated life of a store, step by step: make sim SEED=7
	@scripts/build dev goblin-sim
	build/dev/tests/goblin-sim --seed $(SEED)

soak: need-test ## fresh seeds: SEEDS (10,000) simulator runs, then every randomized test
	@scripts/build dev goblin-sim
	build/dev/tests/goblin-sim --seeds $(SEEDS)
	$(SOAK) scripts/run-tests dev -L seeded

crash: need-test ## KILLS (500) times kill -9 of a loaded store, each looked over; SEED= replays
	@scripts/build dev goblin-crash goblin
	$(SOAK) build/dev/tests/goblin-crash --kills $(KILLS) --goblin build/dev/goblin

restarts: need-test ## CHURN_S (3600) seconds of churn, then 20 clean and 20 dirty restarts
	@scripts/build dev goblin-crash goblin
	$(SOAK) build/dev/tests/goblin-crash --churn $(CHURN_S) --goblin build/dev/goblin

netkills: need-test ## KILLS (500) times kill -9 of a loaded server, each looked over; SEED=
	@scripts/build dev goblin
	GOBLIN=$(CURDIR)/build/dev/goblin GOBLIN_KILLS=$(KILLS) \
	    $(SOAK) bash tests/e2e/restarts.sh

cluster-sim: need-test ## SEEDS (10,000) runs of a simulated cluster, from a fresh seed or SEED=
	@scripts/build dev goblin-cluster-sim
	build/dev/tests/goblin-cluster-sim $(FRESH_SEED) $(SEEDS)

cluster-chaos: need-test-all ## CHAOS_ROUNDS (200) faults on five loaded nodes, history checked; SEED=
	@scripts/build dev goblin
	GOBLIN=$(CURDIR)/build/dev/goblin GOBLIN_ROUNDS=$(CHAOS_ROUNDS) \
	    $(SOAK) bash tests/e2e/cluster_chaos.sh

netfuzz: need-test ## NET_ROUNDS (2000) rounds of split, mixed and cut network streams; SEED= replays
	@scripts/build dev integration_netfuzz_threads
	GOBLIN_NETFUZZ_ROUNDS=$(NET_ROUNDS) \
	    $(SOAK) build/dev/tests/integration_netfuzz_threads

differences: need-test-all ## DIFFER_SEEDS (300) random sessions, to memcached and to Goblin; SEED= replays
	@scripts/build dev goblin
	GOBLIN=$(CURDIR)/build/dev/goblin GOBLIN_DIFFER_SEEDS=$(DIFFER_SEEDS) \
	    $(SOAK) tests/e2e/memcache_differences.sh

cache-tests: need-clients build ## the public HTTP caching suite, beside nginx and Varnish
	scripts/cache-tests build/release/goblin

netmany: need-test ## CONNECTIONS (20000) that begin a request and do not finish it: nothing is left
	@scripts/build dev integration_serve_many_threads
	GOBLIN_CONNECTIONS=$(CONNECTIONS) build/dev/tests/integration_serve_many_threads

crowds: need-test ## how long a new request takes beside 5,000 idle connections or 1,000 slow transfers
	@scripts/build dev goblin
	GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/crowds.sh --measure

jitter: need-test-all ## the tests that match TESTS (all), ROUNDS (1) times, threads held up at random
	@scripts/build dev
	GOBLIN_JITTER=$(CURDIR)/build/dev LD_PRELOAD=$(CURDIR)/build/dev/tests/libjitter.so \
	    ctest --preset dev -R '$(TESTS)' -LE 'checks|fuzz' --repeat until-fail:$(ROUNDS) \
	    --parallel $$((3 * $(JOBS)))

pressure: need-test-all ## ten minutes of load in 128 MiB of RAM
	@scripts/build dev
	FAULT_SECONDS=600 FAULTLOAD=$(CURDIR)/build/dev/tests/faultload bash tests/fault/pressure.sh

throttled: need-test-all ## p99 of what is in RAM, and of stats, above a drive of 200 reads a second
	@scripts/build dev goblin faultload
	GOBLIN=$(CURDIR)/build/dev/goblin FAULTLOAD=$(CURDIR)/build/dev/tests/faultload \
	    bash tests/perf/throttled.sh

clients: need-clients ## every client and tool of others against the server, in some minutes
	@scripts/build dev goblin
	CLIENTS_ALL=yes GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/clients.sh
	CLIENTS_ALL=yes GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/http_tools.sh
	CLIENTS_ALL=yes GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/http_caches.sh

format: need-format ## put every C file into the house's shape
	scripts/check-format --fix

install: build ## install under PREFIX (/usr/local), below DESTDIR if set
	cmake --install build/release --prefix $(PREFIX)

deb: need-deb ## build Debian packages into build/deb
	scripts/build-deb

test-deb: need-test-deb deb ## lintian, then install, run, upgrade and purge them in a clean Debian; root
	tests/deb/run.sh build/deb

clean: ## remove what was built
	rm -rf build/deb build/dev build/release build/asan build/tsan build/fuzz build/results

need-build need-demo need-format need-check need-test-all need-clients need-deb need-test-deb:
	@scripts/bootstrap $(@:need-%=%)

# In CI a skip fails, so the optional tools of the quick tests must be there too.
need-test:
	@scripts/bootstrap $(if $(filter true,$(CI)),test-all,test)
