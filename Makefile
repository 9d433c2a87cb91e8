# "make" lists the everyday targets, and "make targets" all of them. Only "make tools" installs anything outside bin.
# Other targets report what is missing.
# The redirection forces make 4.2 to use a shell; otherwise it looks for an executable named "command".
SHELL := $(or $(shell command -v bash 2>/dev/null),/bin/sh)
# Fail a pipeline if any of its commands fails.
.SHELLFLAGS := -o pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell deploy/package/version.sh)
PREFIX ?= /usr/local

export PATH := $(CURDIR)/bin/tools/bin:$(PATH):/usr/sbin:/sbin

# The compiler is faster if it collects garbage less often. The limit is for SQLite, by far the largest package.
TOOLEXEC := '-toolexec=env GOGC=1600 GOMEMLIMIT=2GiB'

# Everything except the race-enabled tests uses the same build settings, so the dependencies are compiled once.
# make vet runs go vet. The linker strips debug information, so the compiler need not generate it.
GOENV := CGO_ENABLED=0 GOFLAGS="$(TOOLEXEC) $$GOFLAGS -trimpath -buildvcs=false -vet=off -gcflags=all=-dwarf=false"
GO := $(GOENV) go
MODULES := $(dir $(wildcard go.mod examples/go.mod session/*/go.mod test/go.mod test/*/go.mod))

# $(call need,…) fails the target unless the programs are in PATH. An argument with a slash is a path that must exist.
# An optional second argument is the variable with which make tools installs them.
need = @missing=; for tool in $(1); do \
		case $$tool in */*) test -e $$tool;; *) command -v $$tool >/dev/null;; esac || missing="$$missing $$tool"; \
	done; test -z "$$missing" || { echo "make $@ needs:$$missing"; echo "To install them, run: make tools"$(if $(2), $(2)); exit 1; }

##@ Basics

.PHONY: help
help:
	@$(MAKE) --silent targets | grep -E '^  make (run|build|test|lint|test-clients|docs|tools|clean|targets) '

.PHONY: targets
targets: ## list all targets
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: run
run: build ## start the demo: three nodes, load balancers, and a casino to play in your browser
	@bin/klatch demo

.PHONY: build
build: ## build bin/klatch (PGO=cmd/klatch/release.pgo optimizes it like a release)
	@echo "Building $(or $(BINARY),bin/klatch). The first build downloads and compiles all dependencies: 3 to 6 minutes on two cores. Later builds take seconds."
	@$(GO) build -pgo=$(or $(PGO),off) -ldflags "-s -w -X main.release=$(VERSION)" -o $(or $(BINARY),bin/klatch) ./cmd/klatch

# gotestsum prints a line per package, and repeats the failures at the end.
# "go tool" would ignore the build settings, and so compile the standard library a second time.
bin/gotestsum: test/go.mod
	@GOWORK=off GOOS= GOARCH= $(GO) build -C test -ldflags "-s -w" -o ../$@ gotest.tools/gotestsum

# The tests have small heaps, so a higher GOGC saves a tenth of their CPU time.
.PHONY: test
test: ## run the fast tests, and list what was skipped
	@echo "Compiling and running the tests. The first run takes 6 to 12 minutes on two cores, and prints nothing for the first half. Later runs repeat only what has changed."
	@$(MAKE) --silent bin/gotestsum
	@GOGC=400 $(GOENV) bin/gotestsum --format-hide-empty-pkg --hide-summary=skipped --jsonfile bin/test.json -- -short -p 4 ./...
	@grep -o 'NOT TESTED: [^\\]*' bin/test.json | sort | uniq -c

# A workspace of all modules lets one command test them in parallel, and compile each package once.
WORKSPACE := GOWORK=$(CURDIR)/bin/go.work

bin/go.work: Makefile $(MODULES:=go.mod)
	@rm -f $@ && mkdir -p bin
	@$(WORKSPACE) go work init $(abspath $(MODULES))

# The workspace hides a requirement that only one module lacks, so each module is also loaded by itself.
.PHONY: vet
vet: bin/go.work ## run gofmt and go vet on all Go modules
	@files=$$(git ls-files -co --exclude-standard '*.go' | grep -vxFf <(git ls-files --deleted) | xargs gofmt -l) || exit 1; \
	test -z "$$files" || { echo "Run: gofmt -w" $$files; exit 1; }
	$(WORKSPACE) $(GO) vet -tags e2e,manual,lint work
	@for module in $(MODULES); do GOWORK=off $(GO) list -C $$module -test -deps -tags e2e,manual,lint ./... >/dev/null || exit 1; done

bin/golangci-lint:
	@echo "Building golangci-lint, which takes a few minutes."
	@GOBIN=$(CURDIR)/bin $(GO) install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0

# Each checkout has its own cache. The linter's cached findings have absolute paths, so those of another checkout would
# escape the exclusions in .golangci.yml. The last steps type-check for other platforms, and check that the bugs for
# make mutants still apply.
.PHONY: lint
lint: vet bin/golangci-lint ## run gofmt, go vet and golangci-lint
	GOLANGCI_LINT_CACHE=$(CURDIR)/bin/lint-cache $(GOENV) $(WORKSPACE) bin/golangci-lint run $(MODULES:=...)
	$(WORKSPACE) $(GO) test -tags lint -count=1 -run TestOtherBuildsTypeCheck ./test/module
	@for fault in {internal/appcache,internal/node,test/lifecycle,test/applications}/testdata/faults/*.patch; do git apply --check "$$fault" || \
		{ echo "$$fault no longer applies: inject the same bug into the new code, and save it with git diff"; exit 1; }; done

.PHONY: tools
tools: ## install what the other targets need beyond Go; uses sudo (for subsets, see docs/contributing/testing.md)
	test/tools.sh $(if $(ALL),all,$(if $(GATE),gate,$(if $(KUBERNETES),kubernetes,$(if $(RUNTIMES),runtimes,$(if $(EMULATORS),emulators,$(if $(DOCS),docs,full))))))

.PHONY: docs
docs: ## build the manual as a site in bin/site, and check its links (SERVE=1: show it at http://127.0.0.1:8000)
	$(call need,bin/mkdocs/installed,DOCS=1)
	bin/mkdocs/bin/python -B -m mkdocs $(if $(SERVE),serve,build)

.PHONY: clean
clean: ## remove bin, including the programs installed by make tools
	rm -rf bin coverage.out

# The longer suites, the benchmarks and the packaging. Their recipes run in this directory too.
include test/make/go.mk test/make/processes.mk test/make/clients.mk test/make/bench.mk deploy/deploy.mk
