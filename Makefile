# "make help" lists the everyday targets, and docs/dev/testing.md lists the rest.
# Long recipes are scripts in test/ and packaging/. They read their variables from
# the environment, where make puts those of its command line: make sim SEEDS=100.

# Under sudo, /usr/local/go/bin is often not in the path.
GO ?= $(or $(shell command -v go 2>/dev/null),$(wildcard /usr/local/go/bin/go),go)
export GO := $(GO)

# Programs, tests, the linter and all checkouts share one set of compiled packages.
override GOFLAGS := -trimpath $(filter-out -trimpath,$(or $(GOFLAGS),$(shell $(GO) env GOFLAGS 2>/dev/null)))
export GOFLAGS

# Property tests draw the same cases in every run. RAPID_SEED=0 draws new ones.
export RAPID_SEED ?= 1

VERSION  := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
BINARIES := havend haven haven-helper
# TAGS=ceph adds stores in Ceph pools. It needs a C compiler and librados-dev.
TAGS     ?=
PROGRAM_DIR := bin
FUZZTIME ?= 10s

# Everyday targets. With GOGC=400, the compiler needs about a quarter less time.

.PHONY: help build test lint jslint fmt demo hosts simtest labcore package release clean

help:
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "  %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo "docs/dev/testing.md lists the other targets."

build: ## build havend, haven and haven-helper into bin/
	@mkdir -p $(PROGRAM_DIR)
	@echo "build $(BINARIES:%=$(PROGRAM_DIR)/%) $(VERSION)"
	@GOGC=400 CGO_ENABLED=$(if $(filter ceph,$(TAGS)),1,0) $(GO) build -tags '$(TAGS)' -buildvcs=false \
		-ldflags '-s -w -X main.version=$(VERSION)' -o $(PROGRAM_DIR)/ $(BINARIES:%=./cmd/%)

test: ## run the unit, property, CLI and compatibility tests
	@test/unit.sh test

lint: bin/golangci-lint ## lint the Go code
	PATH="$(dir $(GO)):$$PATH" GOGC=200 CGO_ENABLED=0 bin/golangci-lint run ./...

jslint: internal/tools/js/node_modules/.package-lock.json ## lint and type-check the JavaScript; needs Node.js 26 and npm
	@internal/tools/js/check.sh

fmt: bin/golangci-lint ## format the Go code
	PATH="$(dir $(GO)):$$PATH" bin/golangci-lint fmt

# Not "go run", which fails after Ctrl-C even if the program succeeds.
# An interrupted script has not succeeded, but that is no error for make to report.
demo: ## start five simulated hosts; ARGS=--script plays three failures
	GOGC=400 CGO_ENABLED=0 $(GO) build -o build/haven-demo ./cmd/haven-demo
	@$(if $(findstring -script,$(ARGS)),trap 'exit 0' INT;,exec) build/haven-demo $(ARGS)

hosts: package ## boot three hosts with systemd and the packages, and open a shell, as root
	@test/real/packages/run.sh hosts

simtest: ## run whole clusters in the simulator
	@test/sim.sh simtest

labcore: packages build ## run the core failovers on real libvirt, QEMU and BMCs, as root
	@test/lab.sh labcore

package: build licences bin/nfpm ## build deb and rpm packages into build/packages/
	@packaging/package.sh

release: package ## build packages, archives and repository indexes for amd64 and arm64 into build/release/
	@packaging/release.sh

clean: ## remove what was built
	rm -rf bin build

# Targets that a script implements. Each script describes its own.

UNIT_TARGETS    := compiler race long clusters agents upgradetest mutants simmutants model
SIM_TARGETS     := sim random fixedcases transcript predictions twohosts sites statuses sweeps simrace pairs steps configs minimise days
LAB_TARGETS     := packages adapters libvirttest scenarios hostlab vmlab startraces chaos database kernels nfsfailover nfsfencing apparmor nfslocks nfsprotocol servers lease ceph cephlab scsi openstack
MEASURE_TARGETS := bench detection stalls scale sockets footprint idle phases outages hbal migrations crowded
PACKAGE_TARGETS := packagehosts packagetest installtest ansiblelint ansibletest demotest releasetest converged

.PHONY: $(UNIT_TARGETS) $(SIM_TARGETS) $(LAB_TARGETS) $(MEASURE_TARGETS) $(PACKAGE_TARGETS)

$(UNIT_TARGETS):    ; @test/unit.sh $@
$(SIM_TARGETS):     ; @test/sim.sh $@
$(LAB_TARGETS):     ; @test/lab.sh $@
$(MEASURE_TARGETS): ; @test/measure.sh $@
$(PACKAGE_TARGETS): ; @test/real/packages/run.sh $@

race clusters simrace: compiler
adapters scenarios hostlab vmlab startraces: packages build
libvirttest chaos database cephlab scsi openstack footprint idle phases outages migrations crowded: packages
packagehosts releasetest converged kernels nfsfencing servers lease: package
packagetest installtest ansibletest: packagehosts

# Other targets

.PHONY: more lab figures debian13 fuzz alerts browser licences shellcheck actionlint govulncheck build/sim.test

more:
	@$(MAKE) --no-print-directory clusters
	@$(MAKE) --no-print-directory sweeps
	@$(MAKE) --no-print-directory simrace

lab:
	@$(MAKE) --no-print-directory adapters
	@$(MAKE) --no-print-directory scenarios

figures:
	@$(MAKE) --no-print-directory -j1 stalls scale sockets footprint migrations crowded

debian13:
	@test/real/debian13/run.sh $(PARTS)

fuzz:
	@test/search/fuzz/run.sh $(FUZZTIME) '$(ONLY)'

PROMTOOL ?= $(or $(shell command -v promtool 2>/dev/null),build/prometheus/usr/bin/promtool)

alerts: $(PROMTOOL)
	$(PROMTOOL) check rules packaging/prometheus/haven.rules.yml
	$(PROMTOOL) test rules packaging/prometheus/haven.rules.test.yml

PICTURES := $(CURDIR)/build/browser

browser:
	@test/real/browser/run.sh '$(PICTURES)'

licences:
	@packaging/licences.sh

# "make packagetest" checks the maintainer scripts in packaging/scripts.
SCRIPTS = $(shell grep -rlE '^\#! ?/.*[/ ](ba)?sh( |$$)' .ci) \
	$(filter-out test/search/fuzz/run.sh,$(wildcard internal/tools/js/*.sh packaging/*.sh test/*.sh test/real/*/*.sh test/search/*/*.sh internal/testkit/*/*.sh test/real/openstack/inside/cloud.sh))

shellcheck:
	shellcheck -x $(SCRIPTS)

actionlint: bin/actionlint
	bin/actionlint .github/workflows/*.yml

# It needs access to vuln.go.dev.
govulncheck: bin/govulncheck
	PATH="$(dir $(GO)):$$PATH" CGO_ENABLED=0 bin/govulncheck ./cmd/...

build/sim.test:
	@test/sim.sh build

# Tools. internal/tools pins their versions.

bin/golangci-lint: internal/tools/go.mod internal/tools/go.sum
	@mkdir -p bin
	@echo "build $@ (this takes a minute or two)"
	@cd internal/tools && GOGC=400 CGO_ENABLED=0 $(GO) build -o ../../$@ github.com/golangci/golangci-lint/v2/cmd/golangci-lint
	@touch $@

bin/nfpm: internal/tools/nfpm/go.mod internal/tools/nfpm/go.sum
	@mkdir -p bin
	@echo "build $@"
	@cd internal/tools/nfpm && CGO_ENABLED=0 $(GO) build -o ../../../$@ github.com/goreleaser/nfpm/v2/cmd/nfpm
	@touch $@

bin/actionlint: internal/tools/actionlint/go.mod internal/tools/actionlint/go.sum
	@mkdir -p bin
	@echo "build $@"
	@cd internal/tools/actionlint && CGO_ENABLED=0 $(GO) build -o ../../../$@ github.com/rhysd/actionlint/cmd/actionlint
	@touch $@

bin/govulncheck: internal/tools/govulncheck/go.mod internal/tools/govulncheck/go.sum
	@mkdir -p bin
	@echo "build $@"
	@cd internal/tools/govulncheck && CGO_ENABLED=0 $(GO) build -o ../../../$@ golang.org/x/vuln/cmd/govulncheck
	@touch $@

internal/tools/js/node_modules/.package-lock.json: internal/tools/js/package.json internal/tools/js/package-lock.json
	@command -v npm >/dev/null || { echo "the JavaScript checks need Node.js 26 and npm: see https://nodejs.org/en/download" >&2; exit 1; }
	cd internal/tools/js && npm ci --engine-strict --include=dev --no-audit --no-fund
	@touch $@

# Debian's package is unpacked, not installed, so that no daemon starts.
build/prometheus/usr/bin/promtool:
	@mkdir -p build/prometheus
	cd build/prometheus && apt-get download prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb
