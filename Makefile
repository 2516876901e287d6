# A menu over CMake and scripts/. `make` prints the common targets, and `make help-all` all.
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
TRAFFIC_ROUNDS ?= 1000
OVERLOAD_ROUNDS ?= 60
ENDURANCE_S ?= 3600
# SEED if it was given, otherwise a fresh one. Only the long runs use it; the tests have a fixed seed.
FRESH_SEED := $(strip $(if $(filter command line environment,$(origin SEED)),$(SEED),\
    $(shell od -An -N3 -tu4 /dev/urandom)))
SOAK = GOBLIN_SEED=$(FRESH_SEED) GOBLIN_TIME_BOUNDS=1
# Runs a Python test on the programs of build/dev.
RUN = GOBLIN=$(CURDIR)/build/dev/goblin tests/e2e/lib/run.py
export JOBS FUZZ_SECONDS
# Where scripts/toolchain puts GCC and CMake if those of the host are too old.
export PATH := $(CURDIR)/build/toolchain/bin:$(PATH)

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help help-all build demo test test-all check quick full units
.PHONY: asan tsan tidy fuzz fuzz-brief coverage sim soak crash restarts netkills netfuzz differences
.PHONY: busy sanitize asan-quick ci-builds tidy-newest
.PHONY: redis-sim
.PHONY: cluster cluster-sim cluster-chaos netmany jitter pressure throttled clients format install clean
.PHONY: cache-tests proxy-traffic need-build need-demo need-format need-check need-test need-test-all need-clients
.PHONY: sanitizer-builds newest s3 crowds outages need-coverage deb test-deb need-deb need-test-deb
.PHONY: reference test-arm64 need-arm64 overload valkey
.PHONY: endurance
.PHONY: recipes need-recipes test-container need-container
.PHONY: dist test-host test-debian13 need-dist need-test-host need-test-debian13
.PHONY: bench-cluster bench-study bench-kv need-studies

COMMON_TARGETS := help-all|build|demo|cluster|test|install|deb|dist|clean

help: ## list the common targets
	@$(MAKE) --no-print-directory help-all | grep -E '^  make ($(COMMON_TARGETS)) '

help-all: ## list all targets, with the linters, sanitizers and long tests
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: need-build ## build goblin, goblin-bench and libgoblin into build/release
	scripts/build release

demo: need-demo build ## compare with RocksDB on the files in DATA (/usr/share); about a minute
	scripts/demo build/release $(DATA)

cluster: build ## three nodes on loopback: write, kill the leader, read everything back
	scripts/cluster-demo build/release/goblin

test: need-test ## library, CLI and server end to end; 5 to 6 minutes, no root
	@scripts/run-steps quick

test-all: need-test-all ## before a release: all that .ci/run does, with all sanitizer runs, and fuzzing
	@scripts/run-steps +sanitizer-builds +tidy quick check full asan wait tsan fuzz-brief

test-arm64: need-arm64 ## the engine's quick tests on aarch64 with pages of 64 KiB, under qemu-user
	scripts/build arm64 quick
	ctest --preset arm64 -R '$(TESTS)' --no-tests=error --parallel $(JOBS)

check: need-check ## format, sizes, includes, headers, words, links, shares, shellcheck, pyflakes, mypy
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

sanitize: need-test-all ## both sanitizers on the tests of a part: make sanitize PART=src/engine
	@scripts/sanitize $(PART)

# The shorter forms of asan, sanitizer-builds and tidy that .ci/run uses.
asan-quick: need-test-all
	scripts/run-tests asan --tier quick

ci-builds: need-test-all
	scripts/build asan quick

tidy-newest: need-test-all
	scripts/tidy --analyze-newest 150

# What later steps of test-all need. Tidy needs the generated headers of dev.
sanitizer-builds: need-test-all
	scripts/build asan
	scripts/build tsan threaded
	scripts/build fuzz $(basename $(notdir $(wildcard tests/fuzz/fuzz_*.c)))
	scripts/build dev

tidy: need-test-all ## clang-tidy; scripts/tidy --changed checks only your changes
	scripts/tidy

fuzz: need-test-all ## run every fuzz target for FUZZ_SECONDS (60) each
	GOBLIN_SEED=$(FRESH_SEED) scripts/fuzz

fuzz-brief: need-test-all
	FUZZ_SECONDS=3 scripts/fuzz

coverage: need-coverage ## the lines and branches that the tests matching TESTS (all) reach
	scripts/coverage -R '$(TESTS)'

sim: need-test ## trace one run of the store simulator: make sim SEED=7
	@scripts/build dev goblin-sim
	build/dev/tests/goblin-sim --seed $(SEED)

soak: need-test ## fresh seeds: SEEDS (10,000) simulator runs, then every randomized test
	@scripts/build dev goblin-sim
	build/dev/tests/goblin-sim --seeds $(SEEDS)
	$(SOAK) scripts/run-tests dev -L seeded -E '^e2e_cluster_chaos$$'
	$(SOAK) scripts/run-tests dev -R '^e2e_cluster_chaos$$' # alone, because it times each failover

crash: need-test ## kill a loaded store KILLS (500) times and verify it each time; SEED= replays
	@scripts/build dev goblin-crash goblin
	$(SOAK) build/dev/tests/goblin-crash --kills $(KILLS) --goblin build/dev/goblin

restarts: need-test ## CHURN_S (3600) seconds of churn, then 20 clean and 20 unclean restarts
	@scripts/build dev goblin-crash goblin
	$(SOAK) build/dev/tests/goblin-crash --churn $(CHURN_S) --goblin build/dev/goblin

netkills: need-test ## kill a loaded server KILLS (500) times and verify it each time; SEED= replays
	@scripts/build dev goblin
	GOBLIN_KILLS=$(KILLS) \
	    $(SOAK) $(RUN) tests/e2e/kills/test_kills.py
	GOBLIN_KILLS=$(KILLS) \
	    $(SOAK) $(RUN) tests/e2e/cli/test_restarts.py

outages: need-test-all ## as root: read and write outages of a real block device below a server
	@scripts/build dev goblin faultload
	GOBLIN=$(CURDIR)/build/dev/goblin FAULTLOAD=$(CURDIR)/build/dev/tests/faultload \
	    bash tests/fault/outages.sh

redis-sim: need-test ## SEEDS (10,000) runs of simulated Redis clients, from a fresh seed or SEED=
	@scripts/build dev goblin-redis-sim
	build/dev/tests/goblin-redis-sim $(FRESH_SEED) $(SEEDS)

cluster-sim: need-test ## SEEDS (10,000) runs of a simulated cluster, from a fresh seed or SEED=
	@scripts/build dev goblin-cluster-sim
	build/dev/tests/goblin-cluster-sim $(FRESH_SEED) $(SEEDS)

cluster-chaos: need-test-all ## CHAOS_ROUNDS (200) faults under load, then operators' changes; SEED=
	@scripts/build dev goblin
	GOBLIN_ROUNDS=$(CHAOS_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/cluster/faults/test_cluster_chaos.py
	GOBLIN_ROUNDS=$(CHAOS_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/cluster/membership/test_cluster_operators.py

proxy-traffic: need-test ## TRAFFIC_ROUNDS (1000) rounds of concurrent clients through --proxy; SEED=
	@scripts/build dev goblin
	GOBLIN_ROUNDS=$(TRAFFIC_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/http/proxy/test_http_traffic.py
	GOBLIN_ROUNDS=$(TRAFFIC_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/http/proxy/test_http_traffic_pages.py
	GOBLIN_ROUNDS=$(TRAFFIC_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/http/proxy/test_http_traffic_downloads.py
	GOBLIN_ROUNDS=$(TRAFFIC_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/http/proxy/test_http_traffic_logins.py
	GOBLIN_ROUNDS=$$(($(TRAFFIC_ROUNDS) / 5 + 42)) \
	    $(SOAK) $(RUN) tests/e2e/http/proxy/test_http_traffic_distance.py || [ $$? = 77 ]

netfuzz: need-test ## NET_ROUNDS (2000) rounds of split, mixed and cut network streams; SEED= replays
	@scripts/build dev integration_netfuzz_threads
	GOBLIN_NETFUZZ_ROUNDS=$(NET_ROUNDS) \
	    $(SOAK) build/dev/tests/integration_netfuzz_threads

differences: need-test-all ## compare with memcached on DIFFER_SEEDS (300) random sessions; SEED= replays
	@scripts/build dev goblin
	GOBLIN_DIFFER_SEEDS=$(DIFFER_SEEDS) \
	    $(SOAK) $(RUN) tests/e2e/memcache/test_memcache_differences.py

valkey: need-test ## compare with conda-forge's Valkey on DIFFER_SEEDS (300) random sessions; SEED=
	@scripts/build dev goblin
	test -x build/valkey/bin/valkey-server || \
	    micromamba create -y -p $(CURDIR)/build/valkey -c conda-forge 'valkey-server=9.1'
	GOBLIN_DIFFER_SEEDS=$(DIFFER_SEEDS) \
	    REDIS_PEER=$(CURDIR)/build/valkey/bin/valkey-server $(SOAK) $(RUN) tests/e2e/redis/test_redis_differences.py
	GOBLIN_DIFFER_SEEDS=$$(($(DIFFER_SEEDS) / 10 + 1)) \
	    REDIS_PEER=$(CURDIR)/build/valkey/bin/valkey-server \
	    $(SOAK) $(RUN) tests/e2e/cluster/redis/test_cluster_redis_differences.py

cache-tests: need-clients build ## the public HTTP caching suite, compared with nginx and Varnish
	scripts/cache-tests build/release/goblin

s3: need-clients ## the AWS CLI, SDKs, s3cmd, rclone and pyarrow through --s3 to MinIO
	@scripts/build dev goblin
	test -x build/s3/bin/minio || \
	    micromamba create -y -p $(CURDIR)/build/s3 -c conda-forge minio-server pyarrow
	test -d build/s3/node_modules || npm install --silent --ignore-scripts --prefix build/s3 \
	    @aws-sdk/client-s3@3 @aws-sdk/s3-request-presigner@3
	PATH="$$PATH:$(CURDIR)/build/s3/bin" NODE_PATH=$(CURDIR)/build/s3/node_modules \
	    ARROW_PYTHON=$(CURDIR)/build/s3/bin/python \
	    $(RUN) tests/e2e/http/proxy/s3_clients.py

recipes: need-recipes ## the manual's recipes for Maven, Bazel, Nix, Nx and Turborepo, with those programs
	@scripts/build dev goblin
	test -d build/recipes/node_modules || \
	    npm install --silent --ignore-scripts --prefix build/recipes nx@24.2 turbo@2.11
	NODE_MODULES=$(CURDIR)/build/recipes/node_modules \
	    unshare -rn sh -c 'ip link set lo up && $(RUN) tests/e2e/http/recipes.py'

newest: need-test-all ## the network tests against conda-forge's current libcurl and other libraries
	scripts/newest

netmany: need-test ## check that CONNECTIONS (20000) unfinished requests leak nothing
	@scripts/build dev integration_serve_many_threads
	GOBLIN_CONNECTIONS=$(CONNECTIONS) build/dev/tests/integration_serve_many_threads

crowds: need-test ## latency of new requests during 5,000 idle connections or 1,000 slow transfers
	@scripts/build dev goblin
	$(RUN) tests/e2e/cli/test_crowds.py manual_measure

overload: need-test ## OVERLOAD_ROUNDS (60) mixes of slow clients and origins in a small cgroup; needs root; SEED=
	@scripts/build dev goblin
	GOBLIN_ROUNDS=$(OVERLOAD_ROUNDS) \
	    $(SOAK) $(RUN) tests/e2e/overload/test_overload.py
	$(RUN) tests/e2e/overload/test_overload_scenarios.py
	GOBLIN_ROUNDS=$$(($(OVERLOAD_ROUNDS) / 3 + 1)) \
	    $(SOAK) $(RUN) tests/e2e/overload/test_overload_redis.py
	GOBLIN_ROUNDS=$$(($(OVERLOAD_ROUNDS) / 3 + 1)) \
	    $(SOAK) $(RUN) tests/e2e/overload/test_overload_distance.py
	GOBLIN_ROUNDS=$$(($(OVERLOAD_ROUNDS) / 5 + 1)) \
	    $(SOAK) $(RUN) tests/e2e/overload/test_overload_cluster.py

endurance: need-test ## ENDURANCE_S (3600) seconds of mixed load in 256 MiB, with four kills; needs root; SEED=
	@scripts/build dev goblin
	GOBLIN_ENDURANCE_S=$(ENDURANCE_S) $(SOAK) $(RUN) tests/e2e/overload/test_overload_endurance.py

jitter: need-test-all ## run the tests matching TESTS (all) ROUNDS (1) times, with random thread delays
	@scripts/build dev
	GOBLIN_JITTER=$(CURDIR)/build/dev LD_PRELOAD=$(CURDIR)/build/dev/tests/libjitter.so \
	    ctest --preset dev -R '$(TESTS)' -LE '^(checks|fuzz)$$' --repeat until-fail:$(ROUNDS) \
	    --no-label-summary --parallel $$((3 * $(JOBS)))

busy: need-test-all ## run the end-to-end tests matching TESTS (all) ROUNDS (1) times, with two busy loops
	@scripts/build dev
	scripts/with-busy-loops ctest --preset dev -L '^e2e$$' -R '$(TESTS)' --no-tests=error \
	    --repeat until-fail:$(ROUNDS) --no-label-summary --parallel $$((2 * $(JOBS)))

pressure: need-test-all ## ten minutes of load in 128 MiB of RAM
	@scripts/build dev
	FAULT_SECONDS=600 FAULTLOAD=$(CURDIR)/build/dev/tests/faultload bash tests/fault/pressure.sh

throttled: need-test-all ## p99 of RAM hits and stats while the drive serves only 200 reads a second
	@scripts/build dev goblin faultload
	GOBLIN=$(CURDIR)/build/dev/goblin FAULTLOAD=$(CURDIR)/build/dev/tests/faultload \
	    bash tests/perf/throttled.sh

clients: need-clients ## all third-party clients and tools against the server; a few minutes
	@scripts/build dev goblin
	CLIENTS_ALL=yes GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/memcache/clients.sh
	CLIENTS_ALL=yes $(RUN) tests/e2e/redis/test_redis_applications.py
	CLIENTS_ALL=yes $(RUN) tests/e2e/cluster/redis/test_cluster_redis_clients.py
	CLIENTS_ALL=yes GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/http/http_tools.sh
	CLIENTS_ALL=yes GOBLIN=$(CURDIR)/build/dev/goblin bash tests/e2e/http/http_caches.sh

bench-cluster: need-studies build ## eBay's benchmark with etcd as the peer, and its page; 12 minutes; root
	/usr/bin/python3 -B scripts/studies measure cluster $(PARTS) $(STUDY_OPTIONS)

bench-study: need-studies build ## the object-cache study, and its page; 55 minutes, 73 GiB of disk; root
	/usr/bin/python3 -B scripts/studies measure study $(PARTS) $(STUDY_OPTIONS)

bench-kv: need-studies build ## the study of RocksDB's workloads and releases, and its page; an hour; root
	/usr/bin/python3 -B scripts/studies measure kv $(PARTS) $(STUDY_OPTIONS)

reference: need-test ## write the manual's lists of options and metrics from the program
	@scripts/build dev goblin
	scripts/reference build/dev/goblin

format: need-format ## format every C file with clang-format
	scripts/check-format --fix

install: build ## install under PREFIX (/usr/local), below DESTDIR if set
	cmake --install build/release --prefix $(PREFIX)

deb: need-deb ## build Debian packages into build/deb
	scripts/build-deb

test-deb: need-test-deb deb ## lintian, then install, run, upgrade and purge them in a clean Debian; root
	tests/deb/run.sh build/deb

dist: need-dist ## build an archive that runs on any Linux into build/dist
	scripts/build release
	scripts/build-dist build/release build/dist

test-host: need-test-host deb ## the package on a stock Debian under qemu: upgrade, reboot, power cut; root
	tests/host/run.sh build/deb/goblin_*.deb

test-debian13: need-test-debian13 ## make test on Debian 13, in a chroot; root
	tests/host/debian13.sh

test-container: need-container ## build the Containerfile with buildah, and run the image; root
	tests/container/run.sh

clean: ## remove the build outputs
	rm -rf build/deb build/dist build/dev build/release build/asan build/tsan build/fuzz build/coverage \
	    build/s3 build/arm64 build/newest build/results build/recipes build/container build/valkey

need-build need-demo need-check need-test-all need-clients need-coverage need-deb need-arm64 \
    need-recipes need-dist need-studies:
	@scripts/bootstrap $(@:need-%=%)
	@scripts/toolchain

# These compile nothing on this host.
need-format need-test-deb need-container need-test-host need-test-debian13:
	@scripts/bootstrap $(@:need-%=%)

# In CI a skip fails, so the optional tools of the quick tests must be there too.
need-test:
	@scripts/bootstrap $(if $(filter true,$(CI)),test-all,test)
	@scripts/toolchain
