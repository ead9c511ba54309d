# Haven. "make help" lists the targets. Go, git and make are enough for all of
# them, unless the description says otherwise. docs/testing.md says which ones CI runs.

# Under sudo, /usr/local/go/bin is often not in the path.
GO ?= $(or $(shell command -v go 2>/dev/null),$(wildcard /usr/local/go/bin/go),go)

VERSION  := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
BINARIES := havend haven haven-helper
# TAGS=ceph builds with stores in Ceph pools; it needs a C compiler and librados-dev.
TAGS     ?=
BUILD    := CGO_ENABLED=$(if $(filter ceph,$(TAGS)),1,0) $(GO) build -tags '$(TAGS)' -trimpath -buildvcs=false -ldflags '-s -w -X main.version=$(VERSION)'

# The race detector needs a C compiler.
CC_FOUND := $(shell command -v $$($(GO) env CC) 2>/dev/null)

SEEDS    ?= 20
FIRST    ?= 1
FUZZTIME ?= 60s
ARGS     ?=

.PHONY: help
help: ## list the targets
	@sed -n 's/^\([a-z]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | while IFS="$$(printf '\t')" read -r t d; do printf '  %-11s %s\n' "$$t" "$$d"; done

.PHONY: build
build: ## build havend, haven and haven-helper into bin/
	@mkdir -p bin
	@echo "build $(BINARIES:%=bin/%) $(VERSION)"
	@$(BUILD) -o bin/ $(BINARIES:%=./cmd/%)

# Property tests draw the same cases in every run. RAPID_SEED=0 draws new ones.
export RAPID_SEED ?= 1

# A simulation runs one goroutine at a time. It is fastest in a process with one processor that
# seldom collects garbage, and without post-quantum key exchange.
BUBBLE := GOMAXPROCS=1 GOGC=800 GOMEMLIMIT=2GiB GODEBUG=gcshrinkstackoff=1,tlsmlkem=0

ALL = $(shell $(GO) list ./... | sed 's,^github.com/haven-ha/haven,.,')
# These run agents or child processes against the real clock, so they never run beside CPU-bound tests.
REALTIME := ./test/cli ./internal/agent ./test/demo ./storagebeat ./fencing/ipmi
# These have targets of their own.
SEPARATE := ./internal/testkit/minicluster ./internal/testkit/sim ./test/upgrade
UNIT      = $(filter-out $(REALTIME) $(SEPARATE),$(ALL))
# These start no goroutines, and the race detector makes them ten times slower.
PURE     := . ./detector ./internal/recovery ./test/docs ./test/compat ./test/mutants
# Simulator tests with many variants.
SWEEPS := ^Test(MasterKilledAfterEachStep|KilledAtEachCall|Pairs|DogSeeds|ConfiguredSeeds|Large.*|Ladder|Responses|Dogs|DiskActivity|KindsHappen|VariantsHappen|Detection)$$

# The linter runs vet.
SHORT := test -short -count=1 -vet=off -timeout 20m
PLAIN := CGO_ENABLED=0 $(GO) $(SHORT)
RACE  := CGO_ENABLED=1 $(GO) $(SHORT) -race
LONG  := CGO_ENABLED=0 $(GO) test -count=1 -vet=off -timeout 90m

.PHONY: test
test: ## unit, property, CLI and compatibility tests; needs only Go, git and make
	@$(PLAIN) $(UNIT)
	@$(PLAIN) $(REALTIME)
	@$(PLAIN) -run '^TestPowerCut$$' ./internal/testkit/minicluster

.PHONY: compiler
compiler:
	@[ -n '$(CC_FOUND)' ] || { echo "the race detector needs a C compiler: apt-get install gcc libc6-dev" >&2; exit 1; }

.PHONY: race
race: compiler ## packages that start goroutines, with the race detector; needs a C compiler
	@$(RACE) $(filter-out $(PURE),$(UNIT))
	@$(RACE) $(filter-out ./test/cli ./test/demo,$(REALTIME))
	@$(RACE) -run '^TestPowerCut$$' ./internal/testkit/minicluster

.PHONY: simtest
simtest: build/sim.test ## the simulator's scripts, and the seeds in internal/testkit/sim/testdata/seeds.txt
	@$(MAKE) --no-print-directory -j2 -O -o build/sim.test simtest-scripts simtest-others simtest-seeds

.PHONY: build/sim.test
build/sim.test:
	@mkdir -p build && CGO_ENABLED=0 $(GO) test -vet=off -c -o $@ ./internal/testkit/sim

SIMTEST := cd internal/testkit/sim && $(BUBBLE) $(CURDIR)/build/sim.test -test.short -test.timeout 20m

.PHONY: simtest-scripts simtest-others simtest-seeds
simtest-scripts: build/sim.test
	$(SIMTEST) -test.run '^TestScripts$$'
simtest-others: build/sim.test
	$(SIMTEST) -test.skip '$(SWEEPS)|^TestScripts$$|^TestSeeds$$'
simtest-seeds: build/sim.test
	$(SIMTEST) -test.run '^TestSeeds$$'

.PHONY: long
long: ## the tests of "make test" at full length, with many more random cases
	$(LONG) $(UNIT)
	$(LONG) -p 1 $(REALTIME)

.PHONY: clusters
clusters: compiler ## whole clusters in real time, one at a time, without and with the race detector
	$(LONG) ./internal/testkit/minicluster
	$(RACE) -p 1 ./internal/testkit/minicluster ./test/cli ./test/demo

.PHONY: sweeps
sweeps: compiler ## every variant of the simulator's scripts, and a sample with the race detector
	GOGC=300 $(LONG) ./internal/testkit/sim
	$(RACE) -timeout 60m ./internal/testkit/sim

.PHONY: more
more: ## "make clusters", then "make sweeps"
	@$(MAKE) --no-print-directory clusters
	@$(MAKE) --no-print-directory sweeps

.PHONY: agents
agents: ## a quick part of "make clusters": the API description, hostile peers, events across agents
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 10m -run '^(TestAnswersAreAsDescribed|TestHostilePeers|TestEventsGoOnElsewhere)$$' ./internal/testkit/minicluster
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 5m -run '/cluster$$' ./test/cli

# $(call install,FILE) installs the Debian packages in FILE that are missing.
install = .ci/install $(1)

# What the lab's Linux guest is made of.
GUEST := /var/cache/haven-lab/guest

.PHONY: packages
packages:
	@[ "$$(id -u)" = 0 ] || { echo "the lab makes network namespaces and mounts: run it as root (sudo make lab)" >&2; exit 1; }
	@$(call install,test/lab/packages.txt)
	@[ -e $(GUEST) ] || test/lab/guestos/unpack.sh $(GUEST)

# Lab tests of other packages stand beside what they test, with the same tag.
LAB_TESTS = $(shell grep -rl --include='*_test.go' '^//go:build.*\<lab\>' . 2>/dev/null | grep -v '^\./test/' | xargs -r -n1 dirname | sort -u)

LAB := HAVEN_LAB_RUNS=$${HAVEN_LAB_RUNS:-1} CGO_ENABLED=0 $(GO) test -tags lab -count=1 -p 1 -parallel 2 -v

# The scenarios that every change must pass.
CORE_SCENARIOS := TestPowerCut TestMasterPowerCut TestKernelHang TestAgentKilled TestNetworkCut \
	TestStorageHungForAll TestReturningHost TestLockLease TestLockRelease TestUEFIGuestFailsOver TestDefinitions

.PHONY: labcore
labcore: packages build ## the core scenarios on real libvirtd, QEMU, BMCs and storage, as root
	$(LAB) -timeout 25m -run "^($$(echo $(CORE_SCENARIOS) | tr ' ' '|'))$$" ./test/scenarios | .ci/require-pass $(CORE_SCENARIOS)

.PHONY: adapters
adapters: packages build ## the lab's own tests, and each adapter against the real program, as root
	$(LAB) -timeout 45m ./test/lab/... $(LAB_TESTS)

.PHONY: scenarios
scenarios: packages build ## all scenarios, as root
	$(LAB) -timeout 90m ./test/scenarios

.PHONY: lab
lab: ## "make adapters", then "make scenarios"
	@$(MAKE) --no-print-directory adapters
	@$(MAKE) --no-print-directory scenarios

.PHONY: kernels
kernels: ## failovers between real kernels on kernel NFS, as root
	@[ "$$(id -u)" = 0 ] || { echo "these tests make network namespaces and disk images: run them as root (sudo make kernels)" >&2; exit 1; }
	@$(call install,test/kernels/packages.txt)
	$(GO) test -tags kernels -count=1 -timeout 90m -v ./test/kernels

# Packages with tests that need Ceph.
CEPH_TESTS = $(shell grep -rl --include='*_test.go' '^//go:build ceph$$' . 2>/dev/null | xargs -r -n1 dirname | sort -u)

# CEPHLAB=no leaves out the agents in the lab.
.PHONY: ceph
ceph: ## stores in Ceph pools (build tag ceph), tested on a one-node Ceph that it installs
	@$(call install,test/lab/packages-ceph.txt)
	CGO_ENABLED=1 $(GO) vet -tags ceph $(CEPH_TESTS) ./internal/sys/stores ./cmd/...
	CGO_ENABLED=1 $(GO) test -race -tags ceph -count=1 -timeout 15m -p 1 $(CEPH_TESTS) ./internal/sys/stores
	@if [ "$(CEPHLAB)" = no ]; then :; elif [ "$$(id -u)" = 0 ]; then $(MAKE) --no-print-directory cephlab; else echo "agents with a store in Ceph need the lab, and it root: sudo make cephlab"; fi

# Where the pictures of the dashboard go, and the one of them that the README shows.
PICTURES := $(CURDIR)/build/browser
PICTURE  ?= docs/images/dashboard.png

.PHONY: browser
browser: ## the dashboard in a real Chromium, which it installs; pictures go to build/browser
	@command -v chromium >/dev/null || { $(call install,test/browser/packages.txt); }
	@rm -rf $(PICTURES) && mkdir -p $(PICTURES) $(dir $(PICTURE))
	cd test/browser && CGO_ENABLED=0 $(GO) test -mod=mod -count=1 -timeout 5m -v . -args -pictures $(PICTURES)
	@size=$$(stat -c %s $(PICTURES)/recovery-over.png); [ $$size -lt 150000 ] || { echo "the picture for the README has $$size bytes, more than 150000" >&2; exit 1; }
	cp $(PICTURES)/recovery-over.png $(PICTURE)

.PHONY: cephlab
cephlab: packages ## agents whose only store is in Ceph, in the lab, as root
	@$(call install,test/lab/packages-ceph.txt)
	CGO_ENABLED=1 $(GO) test -tags lab,ceph -count=1 -timeout 15m -v -run '^TestCeph$$' ./test/scenarios

.PHONY: upgradetest
upgradetest: ## agents of the former version, built from git, beside those of this one
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 15m -v ./test/upgrade | .ci/require-pass TestRollingUpgrade TestOldestDataOpens TestFormerLedger
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 10m -v -skip TestNothingIsLost ./test/compat | .ci/require-pass TestGoldenIsOfTheFormerVersion TestPlantedChanges

.PHONY: sim
sim: build/sim.test ## the simulator: SEEDS=20 clusters, the first of them FIRST=1, with faults, in virtual time; 1000 take half an hour on two cores
	@end=$$(($(FIRST) + $(SEEDS))); for n in $$(seq $(FIRST) 10 $$((end - 1))); do echo "-first $$n -seeds $$((end - n < 10 ? end - n : 10))"; done | \
		$(BUBBLE) xargs -L1 -P "$$(nproc)" sh -c 'out=$$(build/sim.test -test.run "^TestSeeds$$" -test.timeout 2h "$$@" 2>&1); failed=$$?; printf "%s: %s\n" "$$*" "$$out"; exit $$failed' sh

.PHONY: pairs
pairs: ## the simulator: every kind of fault alone and with every other one, half an hour
	CGO_ENABLED=0 GOGC=300 $(GO) test -count=1 -timeout 2h -run '^TestPairs$$' ./internal/testkit/sim -args -pairs

.PHONY: steps
steps: ## the simulator: an agent or its host dies at every ledger entry and every call; SEEDS=20 lives with watchdogs, and with each other configuration
	CGO_ENABLED=0 GOGC=300 $(GO) test -count=1 -timeout 6h -run '^(TestMasterKilledAfterEachStep|TestKilledAtEachCall|TestDogSeeds|TestConfiguredSeeds)$$' ./internal/testkit/sim -args -first $(FIRST) -seeds $(SEEDS)

.PHONY: minimise
minimise: ## few faults of a seed that fails, SEED=17, that are enough
	CGO_ENABLED=0 GOGC=300 $(GO) test -count=1 -timeout 2h -v -run '^TestMinimise$$' ./internal/testkit/sim -args -minimise $(SEED)

.PHONY: mutants
mutants: ## plants mistakes in the code, one at a time: the tests must notice each; ONLY=REGEXP picks some
	CGO_ENABLED=0 $(GO) test -count=1 -timeout 3h -v -run '^TestMutants$$' ./test/mutants -args -plant -only '$(ONLY)'

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME=60s, one on each core, or those of ONLY=REGEXP; what they find is kept
	@GO='$(GO)' test/fuzz/run.sh $(FUZZTIME) '$(ONLY)'

# promtool is in Debian's package prometheus. It is unpacked and not installed, so that
# no daemon starts.
PROMTOOL ?= $(or $(shell command -v promtool 2>/dev/null),build/prometheus/usr/bin/promtool)

build/prometheus/usr/bin/promtool:
	@mkdir -p build/prometheus
	cd build/prometheus && apt-get download prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb

.PHONY: alerts
alerts: $(PROMTOOL) ## the alert rules for Prometheus, with promtool
	$(PROMTOOL) check rules packaging/prometheus/haven.rules.yml
	$(PROMTOOL) test rules packaging/prometheus/haven.rules.test.yml

.PHONY: bench
bench: ## benchmarks
	CGO_ENABLED=0 $(GO) test -run '^$$' -bench . -benchmem -timeout 30m ./...
	@$(MAKE) --no-print-directory detection
	@if [ "$$(id -u)" = 0 ]; then $(MAKE) --no-print-directory phases; else echo "the phases of a recovery on real parts need root: sudo make phases"; fi

LIVES ?= 1

.PHONY: detection
detection: ## how soon a power cut is found in noise, and what noise alone leads to
	@CGO_ENABLED=0 $(GO) test -count=1 -run '^TestDetection$$' -v -timeout 120m ./internal/testkit/sim -args -table $(LIVES) >detection.out 2>&1 \
		|| { cat detection.out; exit 1; }; sed -n 's/^ *detection_test.go:[0-9]*: //p' detection.out; rm -f detection.out

.PHONY: stalls
stalls: ## how long a healthy host may stand still, for each profile, and what a hang costs
	@CGO_ENABLED=0 $(GO) test -count=1 -run '^TestStallTolerance$$' -v -timeout 120m ./internal/testkit/sim -args -table $(LIVES) >stalls.out 2>&1 \
		|| { cat stalls.out; exit 1; }; sed -n 's/^ *stall_test.go:[0-9]*: //p' stalls.out; rm -f stalls.out

DAYS ?= 7

.PHONY: days
days: ## a cluster lives for DAYS=7 days of virtual time, with a power cut each hour: nothing may grow
	CGO_ENABLED=0 $(BUBBLE) $(GO) test -count=1 -run '^TestLongLife$$' -v -timeout 10h ./internal/testkit/sim -args -days $(DAYS)

SIZES ?= 25,100

.PHONY: scale
scale: ## what clusters of SIZES=25,100 hosts with 20 VMs each cost, and a ledger of 1 000 hosts and 20 000 VMs
	@CGO_ENABLED=0 $(GO) test -count=1 -run '^TestCostPerHost$$' -v -timeout 120m ./internal/testkit/sim -args -scale $(SIZES) >scale.out 2>&1 \
		|| { cat scale.out; exit 1; }
	@echo '| hosts | CPU, s | MiB | beats read a second | gossip, KiB/s | reports and Raft, KiB/s | the master sends, KiB/s | it takes of a core | its heap, MiB | found after, s | 100 VMs run after, s | lost master found after, s | all hosts started: healthy after, s | all VMs run after, s | snapshot, MiB |'
	@echo '|---|---|---|---|---|---|---|---|---|---|---|---|---|---|---|'
	@sed -n 's/^ *scale_test.go:[0-9]*: //p' scale.out; rm -f scale.out
	@CGO_ENABLED=0 $(GO) test -run '^$$' -bench '^BenchmarkLarge$$' -benchtime 10x -timeout 30m ./internal/recovery

SOCKETS ?= 25,100
SLOW    ?= 1

# The files are in memory: one disk is not a thousand.
.PHONY: sockets
sockets: ## clusters of SOCKETS=25,100 hosts on real sockets, all on this machine, with a clock that is SLOW=1 times slower
	@test/cost/slowclock.sh "$$($(GO) env GOROOT)" $(CURDIR)/build/slowclock
	@CGO_ENABLED=0 $(GO) test -c -o build/sockets.test -overlay build/slowclock/overlay.json -ldflags '-X runtime.slowdown=$(SLOW)' ./internal/testkit/minicluster
	@echo '| hosts | of a core, each | MiB, each | the master, of a core | founded after, s | five found dead after, s | their 100 VMs run after, s | lost master found after, s | all hosts started: healthy after, s | all VMs run after, s |'
	@PATH="$(dir $(GO)):$$PATH" TMPDIR=/dev/shm build/sockets.test -test.run '^TestManyHosts$$' -test.v -test.timeout 60m -sockets $(SOCKETS)

MINUTES ?= 20

.PHONY: chaos
chaos: packages ## MINUTES=20 of random faults on five hosts of real parts, as root; SEED=N repeats a plan
	HAVEN_CHAOS=$(MINUTES) HAVEN_CHAOS_SEED=$(SEED) CGO_ENABLED=0 $(GO) test -tags lab -count=1 -timeout 6h -v -run '^TestChaos' ./test/scenarios

LENGTH ?= 10m

.PHONY: footprint
footprint: packages ## what idle agents and helpers cost with 100 VMs, watched for LENGTH=10m, as root
	HAVEN_FOOTPRINT=$(LENGTH) CGO_ENABLED=0 $(GO) test -tags lab -count=1 -timeout 6h -v -run '^TestFootprint$$' ./test/scenarios

.PHONY: phases
phases: packages ## how long each phase of a recovery takes, on real parts, as root; ROWS=REGEXP for some only
	HAVEN_LAB_ROWS='$(ROWS)' CGO_ENABLED=0 $(GO) test -tags lab -count=1 -timeout 90m -v -run '^TestPhaseTable$$' ./test/scenarios

.PHONY: demo
demo: ## a cluster of five on this machine; make demo ARGS=--script plays a power cut
	CGO_ENABLED=0 $(GO) run ./test/demo $(ARGS)

# The linter is pinned by internal/tools/go.mod and built once.
bin/golangci-lint: internal/tools/go.mod internal/tools/go.sum
	@mkdir -p bin
	@echo "build bin/golangci-lint (this takes a minute or two)"
	@cd internal/tools && CGO_ENABLED=0 $(GO) build -o ../../bin/golangci-lint github.com/golangci/golangci-lint/v2/cmd/golangci-lint
	@touch $@

# So is what makes packages.
bin/nfpm: internal/tools/nfpm/go.mod internal/tools/nfpm/go.sum
	@mkdir -p bin
	@echo "build bin/nfpm"
	@cd internal/tools/nfpm && CGO_ENABLED=0 $(GO) build -o ../../../bin/nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm
	@touch $@

# Of the last tag; without one, of the number of commits. A later commit is a higher version.
PACKAGE_VERSION = $(or $(shell git describe --tags --match 'v[0-9]*' --dirty 2>/dev/null | \
	sed 's/^v//; s/-dirty$$/.dirty/; s/-\([0-9]*\)-g\([0-9a-f]*\)/+\1.g\2/; s/-/~/g'),0.0.0+$(shell git rev-list --count HEAD).g$(shell git rev-parse --short HEAD))
# The same commit gives the same packages, octet for octet.
SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct)

# $(call packages,VERSION,DIRECTORY) makes them of what is built.
packages = mkdir -p $(2) && export VERSION='$(1)' SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) ARCH="$$($(GO) env GOARCH)" LIBRADOS='$(if $(filter ceph,$(TAGS)),librados2)' && \
	for p in haven haven-cli; do for f in deb rpm; do bin/nfpm package -f packaging/$$p.nfpm.yaml -p $$f -t $(2)/ >/dev/null || exit 1; done; done

.PHONY: package
package: build licences bin/nfpm ## deb and rpm packages into build/packages/
	@rm -rf build/man build/completion build/packages && mkdir -p build/man build/completion
	@CGO_ENABLED=0 $(GO) run ./packaging/manual -date "$$(date -u -d @$(SOURCE_DATE_EPOCH) +%F)" -version '$(PACKAGE_VERSION)' build/man
	@for s in bash zsh fish; do bin/haven completion $$s >build/completion/haven.$$s || exit 1; done
	@$(call packages,$(PACKAGE_VERSION),build/packages)
	@ls build/packages/*

# A small Debian, in which the packages are tried.
PACKAGE_ROOT := /var/cache/haven-lab/debian

.PHONY: packagehosts
packagehosts: package
	@$(call install,test/packages/packages.txt)
	@[ -e $(PACKAGE_ROOT) ] || test/packages/root.sh $(PACKAGE_ROOT)
	@rm -rf build/again build/newer
	@$(call packages,$(PACKAGE_VERSION),build/again)
	@$(call packages,99.1,build/newer)

# Mounts and interfaces of these tests go with them.
PACKAGE_TEST = CGO_ENABLED=0 unshare --mount --net $(GO) test -tags lab -count=1 -timeout 10m -v ./test/packages
PACKAGE_ARGS = -args -root $(PACKAGE_ROOT) -newer "$$PWD/build/newer" -again "$$PWD/build/again"

.PHONY: packagetest
packagetest: packagehosts ## install, upgrade and remove the packages under a real systemd, as root
	$(PACKAGE_TEST) -skip TestInstall $(PACKAGE_ARGS)

.PHONY: installtest
installtest: packagehosts ## do what docs/install.md says, on three such hosts, as root
	$(PACKAGE_TEST) -run TestInstall $(PACKAGE_ARGS)

.PHONY: lint
lint: bin/golangci-lint ## the house rules
	PATH="$(dir $(GO)):$$PATH" CGO_ENABLED=0 bin/golangci-lint run ./...

# Shell scripts that shellcheck reads. "make packagetest" checks the three maintainer scripts.
SCRIPTS = $(filter-out packaging/scripts/postinst packaging/scripts/postrm packaging/scripts/prerm, \
	$(shell grep -rlE '^\#! ?/.*[/ ](ba)?sh( |$$)' .ci packaging $(wildcard test/kernels/*.sh)))

.PHONY: shellcheck
shellcheck: ## lint the shell scripts; needs shellcheck
	shellcheck -x $(SCRIPTS)

.PHONY: fmt
fmt: bin/golangci-lint ## format the code
	PATH="$(dir $(GO)):$$PATH" bin/golangci-lint fmt

.PHONY: licences
licences: ## collect the licence texts of all linked modules into build/licences/
	@rm -rf build/licences && mkdir -p build/licences
	@$(GO) list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' ./cmd/... | sort -u | while read -r path dir; do \
		name="$$(echo "$$path" | tr / _)"; found=""; \
		for f in "$$dir"/LICENSE* "$$dir"/License* "$$dir"/LICENCE* "$$dir"/COPYING* "$$dir"/NOTICE*; do \
			[ -f "$$f" ] && cp "$$f" "build/licences/$$name.$$(basename "$$f")" && chmod 644 "build/licences/$$name.$$(basename "$$f")" && found=1; done; \
		[ -n "$$found" ] || { echo "no licence in $$path" >&2; exit 1; }; done
	@cp LICENSE NOTICE THIRD_PARTY.md build/licences/

.PHONY: clean
clean: ## remove what was built
	rm -rf bin build
