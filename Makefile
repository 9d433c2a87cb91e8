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

.PHONY: docs
docs: ## build the manual as a site in bin/site, and check its links (SERVE=1: show it at http://127.0.0.1:8000)
	$(call need,bin/mkdocs/installed,DOCS=1)
	bin/mkdocs/bin/python -B -m mkdocs $(if $(SERVE),serve,build)

.PHONY: clean
clean: ## remove bin, including the programs installed by make tools
	rm -rf bin coverage.out

##@ More tests

# A workspace of all modules lets one command test them in parallel, and compile each package once.
WORKSPACE := GOWORK=$(CURDIR)/bin/go.work

bin/go.work: Makefile $(MODULES:=go.mod)
	@rm -f $@ && mkdir -p bin
	@$(WORKSPACE) go work init $(abspath $(MODULES))

# Tests that run the go command must see their own module, not the workspace.
TEST_WORKSPACE = $(GOENV) $(WORKSPACE) bin/gotestsum --format-hide-empty-pkg -- -count=1 -p 3 -timeout 20m -exec 'env GOWORK=off'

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

.PHONY: test-all
test-all: test-integration test-race ## run the next two

# The stores take longest, so they start first.
.PHONY: test-integration
test-integration: bin/go.work bin/gotestsum ## run the fast tests and the integration tests of all Go modules
	@$(TEST_WORKSPACE) ./store/... work

.PHONY: test-race
test-race: bin/go.work bin/gotestsum ## run the race detector (RACE=core: on gossip, the record engine and sessions; RACE=all: on every test)
	@$(GOENV) $(WORKSPACE) test/race.sh $(or $(RACE),product)

.PHONY: test-stores
test-stores: bin/go.work bin/gotestsum ## run the whole conformance suite on every store; Couchbase is simulated
	@$(TEST_WORKSPACE) -run '^TestConformance' ./store/... ./test/couchbase

.PHONY: test-aging
test-aging: bin/go.work ## run sixty days of traffic in virtual time on every store; Couchbase is simulated
	@$(WORKSPACE) $(GO) test -tags e2e -count=1 -timeout 30m -v -run '^TestSixtyDays$$' \
		./internal/testkit/aging ./store/{sqlite,etcd,embedded,postgres} ./test/couchbase

.PHONY: test-compat
test-compat: bin/go.work bin/gotestsum ## check that the formats and names of all releases are unchanged
	@$(TEST_WORKSPACE) -short ./test/compat

SEED ?= 1
RUNS ?= 40
SIMULATE = $(TEST_WORKSPACE) -timeout 24h

.PHONY: simulate
simulate: bin/go.work bin/gotestsum ## run the simulated faults and the models with more seeds (SEED=1 RUNS=40)
	@status=0; \
	$(SIMULATE) -run '^TestChaos$$' ./internal/node ./module/redis -chaos.seed $(SEED) -chaos.runs $(RUNS) || status=1; \
	$(SIMULATE) -run '^TestHistory$$' ./module/redis -chaos.seed $(SEED) -history.runs $(RUNS) || status=1; \
	$(SIMULATE) -run '^TestHistories' ./internal/appcache -history.seed $(SEED) -history.runs $(RUNS) || status=1; \
	$(SIMULATE) ./internal/record ./internal/sessiondb/modeltest -model.seed $(SEED) -model.runs $$((25 * $(RUNS))) || status=1; \
	exit $$status

# The tests mostly wait for records to expire, so many run in parallel.
.PHONY: test-couchbase
test-couchbase: ## test the driver and sessions on your own server (COUCHBASE=couchbase://HOST/BUCKET): docs/operations/couchbase.md
	@test -n "$$COUCHBASE" || { echo "use: make test-couchbase COUCHBASE=couchbase://HOST/BUCKET (or COUCHBASE=simulated)"; \
		echo "Set KLATCH_STORE_USER and KLATCH_STORE_PASSWORD first. See docs/operations/couchbase.md#testing-your-server."; exit 1; }
	@$(GO) test -C test/couchbase -tags e2e -count=1 -parallel 12 -timeout 20m -run '^TestServer$$' -v . | grep --line-buffered -v '^=== '

.PHONY: fuzz
fuzz: ## run each fuzz target (FUZZTIME=1m)
	@packages=$$($(GO) list ./...) && for package in $$packages; do \
		targets=$$($(GO) test -list '^Fuzz' $$package | sed -n '/^Fuzz/p') || exit 1; \
		for target in $$targets; do \
			$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(or $(FUZZTIME),1m) $$package || exit 1; \
		done; \
	done

.PHONY: vuln
vuln: ## check the dependencies against the Go vulnerability database
	$(GOENV) deploy/package/vuln.sh

##@ Tests that need external programs (Linux; tests with network namespaces need root)

.PHONY: tools
tools: ## install what the other targets need beyond Go; uses sudo (for subsets, see docs/contributing/testing.md)
	test/tools.sh $(if $(ALL),all,$(if $(GATE),gate,$(if $(KUBERNETES),kubernetes,$(if $(RUNTIMES),runtimes,$(if $(EMULATORS),emulators,$(if $(DOCS),docs,full))))))

# How many clusters the end-to-end tests run in parallel. They are mostly idle, so this may exceed the CPU count.
CLUSTERS ?= 6
E2E = $(GO) test -C test -tags e2e -count=1 -parallel $(CLUSTERS)

# Programs that tests start. Depending on build makes their rules always run; Go's cache decides what to compile.
bin/klatch-%: build
	$(GO) build -tags $* -ldflags "-s -w" -o $@ ./cmd/klatch

bin/cbserver: build
	$(GO) build -C test/couchbase -o ../../$@ ./cmd/$(@F)

bin/redis-apps/apps: build
	$(GO) build -C test/redis -o ../../$(@D)/ ./apps/...
	cp test/redis/apps/express.mjs $(@D)

# The tests of the quick starts and of the page on installation use the packages.
NEEDS_DIST = $(if $(RUN),$(findstring QuickStart,$(value RUN))$(findstring Install,$(value RUN)),all)

# RUN also selects from the long tests, which have the build tag manual. It runs only the packages that have a matching
# test, since the others would reject that test's flags in ARGS. Each package keeps two cores busy, so they run in turn.
.PHONY: e2e
e2e: bin/klatch-clockoffset bin/cbserver bin/redis-apps/apps $(if $(NEEDS_DIST),dist) ## test real processes (RUN=TestChurn ARGS="-churn 1m": selected tests, including manual ones)
ifdef RUN
	@packages=; for package in $$($(GO) list -C test -tags e2e,manual ./e2e/...); do \
		tests=$$($(E2E) -tags e2e,manual -list '$(firstword $(subst /, ,$(value RUN)))' $$package) || exit 1; \
		[[ $$tests != Test* ]] || packages="$$packages $$package"; \
	done; \
	test -n "$$packages" || { echo 'No test in test/e2e matches $(value RUN).'; exit 1; }; \
	$(E2E) -p 1 -tags e2e,manual -timeout 3h -run '$(value RUN)' -v $$packages $(ARGS)
else
	$(call need,haproxy nginx apache2 caddy curl chromium prometheus redis-server php ruby node bin/pouchdb/node_modules bin/redis-apps/node_modules)
	$(call need,varnishd tclsh ip nft java /usr/bin/flask $(patsubst %,bin/%/node_modules,conformance keyv openapi) bin/redis-suites/php-redis)
	$(call need,mvn clients/node/node_modules bin/python/installed)
	$(E2E) -p 1 -timeout 15m ./e2e/... $(ARGS)
endif

.PHONY: test-postgres
test-postgres: ## test the PostgreSQL driver on the newest supported server; the other tests use the oldest
	$(call need,pgbouncer bin/postgres-18)
	PATH="$(CURDIR)/bin/postgres-18/bin:$$PATH" $(GO) test -count=1 ./store/postgres

EMULATE = $(CURDIR)/test/emulate.sh
CORE := ./cluster ./proto ./internal/{record,sessiondb,document,cache,platform} ./session ./store/{memory,sqlite}
# QEMU refuses to start a process in new namespaces, in which these tests mount their disks.
NEED_NAMESPACES := ^Test(Put|Open)Reports(FullDisk|ReadOnlyFile)$$

.PHONY: test-arm64
test-arm64: build ## run the demo and the fast tests of the core for arm64, under QEMU
	$(call need,qemu-aarch64 unshare,EMULATORS=1)
	GOARCH=arm64 $(MAKE) build BINARY=bin/arm64/klatch
	$(E2E) -exec '$(EMULATE) arm64' -short -parallel 1 -run '^TestDemo' ./e2e
	GOARCH=arm64 $(GO) test -exec '$(EMULATE) arm64' -count=1 -short -timeout 30m -skip '$(NEED_NAMESPACES)' $(CORE)

.PHONY: test-windows
test-windows: ## run the Go quick start and the SQLite driver's fast tests for Windows, under Wine
	$(call need,curl unshare bin/wine/done,EMULATORS=1)
	GOOS=windows $(GO) build .
	$(E2E) -exec '$(EMULATE) windows' -tags e2e,manual -run 'OnWindows$$' ./e2e/docs
	GOOS=windows $(GO) test -exec '$(EMULATE) windows' -count=1 -short -p 1 ./store/sqlite ./internal/platform{,/atomicfile}

bin/applications/go: build
	$(GO) build -C test -ldflags "-s -w" -o ../$@ ./applications/go

# Only OAuth.java and Remote.java need klatch's classes, for their locked blocks.
bin/applications/java: $(wildcard test/applications/*/*.java) | jar
	$(call need,javac bin/java/installed)
	rm -rf $@ && javac -proc:none -cp 'bin/java/spring/*:clients/java/target/classes' -d $@ $^

# WebFlux and the gateway. They are compiled against Spring Boot 3, and also run on 4.
bin/applications/reactive: $(wildcard test/applications/spring-session/reactive/*.java) \
		$(addprefix test/applications/,tomcat/Exchange.java tomcat/Remote.java spring/Provider.java) | jar
	$(call need,javac bin/spring-session/installed)
	rm -rf $@ && javac -proc:none -d $@ $^ \
		-cp 'bin/spring-session/webflux3/*:bin/spring-session/gateway3/*:clients/java/target/classes'

# The applications of TestCaches and of the caches' benchmarks, which use only Spring's own interfaces.
bin/applications/caches: $(wildcard test/applications/spring-session/caches/*.java)
	$(call need,javac bin/spring-session/webflux3)
	rm -rf $@ && javac -proc:none -cp 'bin/spring-session/webflux3/*' -d $@ $^

# Short runs of Maven take less CPU time without the optimizing compiler.
MAVEN = MAVEN_OPTS="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC $$MAVEN_OPTS" mvn -B -q
MVN = $(MAVEN) -f clients/java
PYTHON = cd clients/python && ../../bin/python/bin/python -m
PACKAGING := ../server/wheel_backend.py ../../deploy/package/servers.py

# Maven would leave the jars of earlier versions, and the tests expect one.
.PHONY: jar
jar:
	$(call need,mvn)
	rm -f clients/java/target/{,javax/}klatch-tomcat-*.jar
	$(MVN) package -Dmaven.test.skip

.PHONY: test-clients
test-clients: build ## lint and type-check the Java, Node.js and Python clients, and run their unit tests
	$(call need,mvn node redis-server clients/node/node_modules bin/python/installed)
	$(MVN) verify $(ARGS)
	$(MVN)/testing verify
	cd clients/node && npm run --silent lint && npm test
	$(PYTHON) ruff format --check --config pyproject.toml . ../../test/applications ../../examples/django $(PACKAGING)
	$(PYTHON) ruff check --config pyproject.toml . ../../test/applications ../../examples/django $(PACKAGING)
	$(PYTHON) mypy
	$(PYTHON) mypy $(PACKAGING)
	$(PYTHON) unittest

.PHONY: test-keyv
test-keyv: build ## run the Node.js cache under Keyv's own tests, cache-manager and NestJS, beside Redis
	$(call need,redis-server node clients/node/node_modules bin/keyv/node_modules bin/keyv-libraries/node_modules)
	node --test clients/node/test/libraries/keyv.test.js

.PHONY: test-django-cache
test-django-cache: build ## run Django's own tests of cache backends on klatch's
	$(call need,bin/python/installed)
	rm -rf bin/django-tests && mkdir bin/django-tests
	tar -xzf bin/python/[Dd]jango-*.tar.gz -C bin/django-tests --strip-components=2 --wildcards '*/tests/cache/*'
	export PYTHONPATH=$(CURDIR)/bin/django-tests && $(PYTHON) unittest tests.cache.django_suite

.PHONY: test-django-libraries
test-django-libraries: build ## run libraries, hot keys and outages on Django's cache, beside Redis (ARGS=test_faults)
	$(call need,redis-server bin/django-libraries/installed)
	cd test/applications/django-libraries && $(CURDIR)/bin/django-libraries/bin/python -m unittest $(ARGS)

.PHONY: test-java
test-java: build ## run all tests of the Java client, on Tomcat 9, 10.1 and 11 and Spring Boot 2.7, 3 and 4 (ARGS=-Dsequences=1000)
	$(call need,mvn)
	$(MVN) verify -DexcludedGroups=none -Pboot4 $(ARGS)
	$(MVN) verify -DexcludedGroups=none -Pjavax $(ARGS)

.PHONY: test-runtimes
test-runtimes: build ## run the clients' tests on the oldest supported Express, Django, Flask, FastAPI and Tomcat (RUN=django: only those)
	@test -e bin/runtimes/installed || { echo "First run: make tools RUNTIMES=1"; exit 1; }
	test/runtimes.sh '$(value RUN)'

.PHONY: frameworks
frameworks: build jar bin/applications/java ## run applications on Mojarra, Vaadin, Shiro, Struts and Web Flow, and a Spring Boot WAR (RUN=WAR: only that)
	$(call need,apache2 bin/java/installed bin/spring-session/installed)
	$(MVN) package -Dmaven.test.skip -Pjavax
	rm -rf bin/frameworks && $(MAVEN) -f test/applications/frameworks process-classes
	$(E2E) -timeout 20m -run 'TestFrameworks$(value RUN)' ./applications $(ARGS)

.PHONY: clients
clients: jar bin/cbserver bin/applications/go bin/applications/java bin/applications/reactive ## run one suite of scenarios on an application of each framework (RUN=django/sticky: only those)
	$(call need,apache2 caddy haproxy node redis-server clients/node/node_modules bin/oauth/node_modules bin/python/installed)
	$(E2E) -timeout 60m -run 'Test(Scenarios|Cases|Overlaps|SameAsStock|PartialOutage|Refresh|Crawlers|SpringSession|LockWaiters)/$(value RUN)' ./applications $(ARGS)

.PHONY: shops
shops: build jar ## test the example shops for Tomcat, Express and Django (RUN=express: only that)
	$(call need,chromium haproxy mvn node examples/express/node_modules bin/java/installed bin/python/installed)
	$(MVN) install -Dmaven.test.skip
	rm -rf examples/tomcat/target && $(MAVEN) -f examples/tomcat spotless:check package
	cp -R clients/node/lib examples/express/node_modules/connect-klatch # npm does not notice changes within a version
	$(E2E) -timeout 10m -run 'TestShops/$(value RUN)' ./applications $(ARGS)

.PHONY: availability
availability: jar bin/applications/go bin/applications/java bin/applications/reactive ## break and replace nodes under the applications of all frameworks (RUN=postgres/Sidecar: only those)
	$(call need,haproxy ip unshare node clients/node/node_modules bin/python/installed)
	$(E2E) -timeout 15m -run 'TestAvailability/$(value RUN)' -v ./applications $(ARGS)

.PHONY: caches
caches: build jar bin/applications/caches ## check that the clients' caches return no invalidated value, through races and faults (RUN=express/History SEED=1)
	$(call need,ip nft node clients/node/node_modules bin/python/installed)
	$(E2E) -timeout 3h -run 'TestCaches/$(value RUN)' -v ./applications -caches.seed $(SEED) $(ARGS)

.PHONY: traces
traces: jar bin/applications/go bin/applications/java bin/applications/reactive ## follow a trace from each framework's save to the store, with OpenTelemetry (RUN=flask: only those)
	$(call need,node clients/node/node_modules bin/python/installed bin/opentelemetry/installed)
	$(E2E) -timeout 20m -run 'TestTraces/$(value RUN)' ./applications $(ARGS)

.PHONY: recovery
recovery: build jar bin/applications/java ## overload a node through Express, Django and Tomcat, which must let it recover (RUN=django/Pause: only that)
	$(call need,node clients/node/node_modules bin/python/installed)
	$(E2E) -timeout 25m -run 'TestRecovery/$(value RUN)' -v ./applications $(ARGS)

.PHONY: test-run
test-run: build bin/cbserver ## deploy, scale and kill containers that use klatch run, on PostgreSQL and simulated Couchbase (RUN=Copy: only that)
	$(call need,ip bin/python/installed)
	$(E2E) -timeout 20m -run 'Test.*$(value RUN)' -v ./run $(ARGS)

.PHONY: smoke
smoke: build jar bin/applications/java bin/applications/caches ## kill a node behind HAProxy, and try each client's sessions and cache, a Redis client, the proxy and klatch run
	$(call need,haproxy ip node clients/node/node_modules bin/python/installed)
	$(E2E) -p 1 -run '^TestSmoke' -v ./e2e ./applications ./run $(ARGS) | grep --line-buffered -v '^=== '

# The commit that the upgrade tests start from. By default, it is that of the latest release's fixtures.
FROM ?= $(shell cat "$$(ls test/compat/testdata/*/commit | sort -V | tail -n 1)")
FROM_COMMIT = $(shell git rev-parse --quiet --verify --short '$(FROM)^{commit}')

.PHONY: bin/older
bin/older:
	@test -n '$(FROM_COMMIT)' || { echo 'FROM=$(FROM) is not a commit of this clone.'; exit 1; }
	rm -rf $@ && mkdir -p $@ && git archive $(FROM_COMMIT) | tar -x -C $@

# Without GOWORK=off, Go would find bin/go.work.
bin/klatch-older: build bin/older
	GOWORK=off $(GO) build -C bin/older -ldflags "-s -w -X main.release=older-$(FROM_COMMIT)" -o ../$(@F) ./cmd/klatch

# The older applications run on this tree's frameworks, so that only klatch changes.
.PHONY: upgrade
upgrade: bin/klatch-older jar bin/applications/java bin/applications/caches ## upgrade the nodes and then the three clients under load, and roll back (FROM=COMMIT RUN=Caches/django)
	$(call need,haproxy ip node clients/node/node_modules bin/python/installed)
	mkdir bin/older/bin && ln -s $(CURDIR)/bin/java bin/older/bin/ && ln -s $(CURDIR)/clients/node/node_modules bin/older/clients/node/
	$(MAKE) -C bin/older jar bin/applications/java
	$(E2E) -timeout 40m -run '^TestUpgrade$(value RUN)' -v ./applications $(ARGS)

# The driver limits its own parallelism, and bounds each of its waits.
.PHONY: faults
faults: $(if $(findstring upgrade,$(PROFILE)),bin/klatch-older) bin/klatch-smalllimits bin/cbserver ## inject faults into real clusters (PROFILE=lifecycle|bootstrap|chaos|matrix|power|replace|soak|scripts|upgrade SEEDS=0-99 ACTIONS=15 ONLY=partition FROM=COMMIT)
	$(if $(filter-out lifecycle bootstrap chaos matrix power replace soak scripts upgrade,$(subst |, ,$(PROFILE))),$(error PROFILE must be lifecycle, bootstrap, chaos, matrix, power, replace, soak, scripts or upgrade))
	$(call need,haproxy curl php nft ip fsfreeze mkfs.ext4 $(if $(filter soak,$(PROFILE)),gnuplot))
	$(GO) build -C test -ldflags "-s -w" -o ../bin/lifecycle-application ./lifecycle/application
	$(GO) test -C test -tags e2e -count=1 -parallel 64 -timeout 0 -v -run '(?i)^Test($(or $(PROFILE),lifecycle)|Curve)' \
		./lifecycle $(ARGS) -seeds $(or $(SEEDS),0) -actions $(or $(ACTIONS),15) -only '$(ONLY)'
ifeq ($(PROFILE),soak)
	gnuplot test/lifecycle/soak.gnuplot
endif

.PHONY: mutants
mutants: ## inject known bugs one at a time, and check that the fault drivers find each (RUN=no-handover)
	@$(GOENV) test/mutants.sh '$(RUN)'

##@ Benchmarks (results in docs/reference/benchmarks.md)

.PHONY: bench
bench: $(if $(NAME),build) $(if $(filter Cost% CacheStalls% CacheWrites%,$(NAME)),bin/cbserver) $(if $(filter Fleet%,$(NAME)),bin/applications/go) $(if $(filter Tomcat% Losses%,$(NAME)),jar bin/applications/java) $(if $(filter ApplicationCaches% RealPage% Calls%,$(NAME)),jar bin/applications/caches) $(if $(filter SpringSession% AddedLatency%,$(NAME)),jar bin/applications/java bin/applications/reactive) ## run a benchmark, or list them (NAME=Speed ARGS="-benchtime 5x" BEFORE=another/klatch)
	@$(GOENV) test/bench/run.sh '$(NAME)' $(ARGS) $(if $(BEFORE),-before $(abspath $(BEFORE)))

##@ Packaging and deployment

# Under sudo, Go may not be in PATH, so install the binary the user already built. An existing config file is kept.
.PHONY: install
install: $(if $(SUDO_USER),,build) ## install the binary, manual pages, shell completion and systemd unit (PREFIX, DESTDIR)
	install -D bin/klatch $(DESTDIR)$(PREFIX)/bin/klatch
	install -d $(addprefix $(DESTDIR)$(PREFIX)/share/,man/man1 bash-completion/completions zsh/site-functions fish/vendor_completions.d)
	bin/klatch manual $(DESTDIR)$(PREFIX)/share/man/man1
	bin/klatch completion bash > $(DESTDIR)$(PREFIX)/share/bash-completion/completions/klatch
	bin/klatch completion zsh > $(DESTDIR)$(PREFIX)/share/zsh/site-functions/_klatch
	bin/klatch completion fish > $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/klatch.fish
	install -d $(DESTDIR)$(PREFIX)/lib/systemd/system
	sed 's|/usr/bin/klatch|$(PREFIX)/bin/klatch|' deploy/package/klatch.service > $(DESTDIR)$(PREFIX)/lib/systemd/system/klatch.service
	test -e $(DESTDIR)/etc/klatch/klatch.yaml || install -D -m 644 deploy/package/klatch.yaml $(DESTDIR)/etc/klatch/klatch.yaml

.PHONY: deploy-check
deploy-check: build ## check the Compose files, Helm chart, alert rules and systemd unit without running them
	$(call need,actionlint docker-compose helm shellcheck promtool haproxy systemd-analyze)
	$(GOENV) deploy/check.sh

# A stack that starts keeps a core busy, and fails its health checks with less. So -parallel keeps its default: one per core.
.PHONY: compose-test
compose-test: ## test docker compose up, on your Docker engine or, as root, on a private one (RUN=Shop/TLS: only that)
	$(call need,chromium)
	$(GO) test -C test -tags e2e -count=1 -timeout 30m -exec "$(CURDIR)/test/deploy/engine/run.sh" \
		-run '^TestStack$$/$(value RUN)' -v ./deploy | grep --line-buffered -v '^=== '

bin/go-shop/shop: build
	$(GO) build -C examples -ldflags "-s -w" -o ../$@ ./shop

# Only an argument selects the user's cluster. A variable in the environment may be meant for something else.
OWN_CLUSTER = $(findstring command line,$(origin CONTEXT))

.PHONY: kubernetes-test
kubernetes-test: bin/go-shop/shop ## follow the Kubernetes guide under load, as root on a private cluster (CONTEXT=current REGISTRY=…: on yours; RUN=GitOps: only that)
	@test -z "$(OWN_CLUSTER)" || [[ "$(CONTEXT)" = current && -n "$(REGISTRY)" ]] || \
		{ echo "use: make kubernetes-test CONTEXT=current REGISTRY=registry.example"; exit 1; }
	$(E2E) -parallel 2 -timeout 30m $(if $(OWN_CLUSTER),,-exec "$(CURDIR)/test/deploy/kubernetes/cluster/run.sh") \
		-run '$(value RUN)' -v ./deploy/kubernetes -current-context

.PHONY: kubernetes
kubernetes: ## generate the manifests in deploy/kubernetes from the Helm chart
	$(call need,helm)
	deploy/kubernetes/generate.sh deploy/kubernetes

.PHONY: packages
packages: ## build a .deb and an .rpm for this architecture in bin/packages
	$(GOENV) deploy/package/build.sh bin/packages linux/$(shell go env GOHOSTARCH)
	! command -v dpkg-deb >/dev/null || { dpkg-deb --info bin/packages/*.deb && dpkg-deb --contents bin/packages/*.deb >/dev/null; }
	@ls -lh bin/packages

.PHONY: packages-test
packages-test: packages ## install the .deb on a minimal Debian with systemd, crash its node, upgrade and remove it (as root)
	timeout 10m deploy/package/test.sh bin/packages/*.deb

.PHONY: fixtures
fixtures: ## write the stores, messages and names that later releases must accept to test/compat/testdata (RELEASE=1.2.3)
	@[[ "$(RELEASE)" =~ ^[0-9]+\.[0-9]+\.[0-9]+$$ ]] || { echo "use: make fixtures RELEASE=1.2.3"; exit 1; }
	@test -z "$$(git tag -l v$(RELEASE))" || { echo "v$(RELEASE) is tagged, so its fixtures must not change."; exit 1; }
	@test -z "$$(git status --porcelain -- ':!test/compat/testdata')" || { echo "Commit your changes first: the fixtures record their commit."; exit 1; }
	CI=true $(GO) test -C test -count=1 ./compat -args -generate $(RELEASE)
	git rev-parse HEAD > test/compat/testdata/$(RELEASE)/commit

.PHONY: dist
dist: build ## build only the packages for pip, npm and Maven, for this machine and from the working tree, in bin/dist
	$(call need,bin/python/installed mvn npm)
	rm -rf bin/dist bin/dist-program && mkdir bin/dist bin/dist-program && cp bin/klatch bin/dist-program
	$(GOENV) deploy/package/licenses.sh ./cmd/klatch > bin/dist-program/libraries
	deploy/package/clients.sh bin/dist "$$(go env GOHOSTOS)/$$(go env GOHOSTARCH)=bin/dist-program"

ALL_PLATFORMS := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.PHONY: release
release: ## build archives and packages for Linux, macOS, pip, npm and Maven in bin/release (PLATFORMS=linux/amd64)
	$(call need,bin/python/installed jq mvn npm)
	$(GOENV) PGO=$(or $(PGO),cmd/klatch/release.pgo) deploy/package/release.sh bin/release $(or $(PLATFORMS),$(ALL_PLATFORMS))

# The profile is not named default.pgo, because every build and test of the binary would then recompile all
# dependencies.
.PHONY: profile
profile: build ## record cmd/klatch/release.pgo, the CPU profile for profile-guided optimization
	$(call need,nginx wrk curl)
	dir=$$(mktemp -d) && $(GOENV) test/bench/run.sh Speed -profiles $$dir && \
		go tool pprof -proto $$dir/*.pprof > cmd/klatch/release.pgo && rm -r $$dir

# The PATH argument shadows the shell's PATH. All text files are searched, since comments and docs mention import paths.
.PHONY: module
module: ## rename the Go module before you publish it (RELEASING.md): make module PATH=example.org/you/klatch
	@test "$(origin PATH)" = "command line" || { echo "use: make module PATH=example.org/you/klatch"; exit 1; }
	@read -r _ name < go.mod; test "$$name" = klatch || { echo "The module is already named $$name."; exit 1; }
	@export PATH=/usr/local/bin:/usr/bin:/bin; grep -rlI klatch . --exclude-dir={.git,bin,klatch-data,node_modules,target} | NEW='$(PATH)' DIRECTORIES="$$(ls -d */ | tr -d / | paste -sd '|' -)" xargs perl -pi -e ' \
		s{(?<![\w./-])klatch(?=/($$ENV{DIRECTORIES})\b)}{$$ENV{NEW}}g; \
		s{^(import |module |require |replace )?(\s*"?)klatch(?="?$$| v0| =>)}{$$1$$2$$ENV{NEW}}; \
		s{^\t(?!return )(\w+) "klatch"$$}{\t$$1 "$$ENV{NEW}"}; \
		s{^go mod edit -require=klatch@v0.*}{go get $$ENV{NEW}}; \
		s{^- The Go module has no public path yet.*\n}{}; \
		s{^klatch has no public module path yet.*}{Create a module and start the program:}'
