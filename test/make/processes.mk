##@ Tests that need external programs (Linux; tests with network namespaces need root)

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
faults: $(if $(findstring upgrade,$(PROFILE)),bin/klatch-older) bin/klatch-smalllimits bin/cbserver
faults: ## inject faults into real clusters (PROFILE=lifecycle|bootstrap|chaos|matrix|power|replace|soak|scripts|upgrade SEEDS=0-99 ACTIONS=15 ONLY=partition FROM=COMMIT)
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
