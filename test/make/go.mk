##@ More tests

# Tests that run the go command must see their own module, not the workspace.
TEST_WORKSPACE = $(GOENV) $(WORKSPACE) bin/gotestsum --format-hide-empty-pkg -- -count=1 -p 3 -timeout 20m -exec 'env GOWORK=off'

.PHONY: test-all
test-all: test-integration test-race ## run the next two

# The stores take longest, so they start first.
.PHONY: test-integration
test-integration: bin/go.work bin/gotestsum ## run the fast tests and the integration tests of all Go modules
	@$(TEST_WORKSPACE) ./store/... work

.PHONY: test-race
test-race: bin/go.work bin/gotestsum ## run the race detector (RACE=core: on gossip, the record engine and sessions; RACE=all: on every test)
	@$(GOENV) $(WORKSPACE) test/race.sh $(or $(RACE),product)

.PHONY: test-clusters
test-clusters: bin/go.work bin/gotestsum ## run the fast tests of whole clusters of Go programs
	@$(TEST_WORKSPACE) -short ./test/embedding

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
	@$(GO) test -C test/couchbase -tags e2e -count=1 -parallel 12 -timeout 20m -run '^TestServer$$' -v . | grep --line-buffered --text -v '^=== '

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
