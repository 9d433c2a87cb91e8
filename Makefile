# make alone lists the targets.
SHELL := /bin/bash
# What a pipe ends with must not hide that a test has failed.
.SHELLFLAGS := -o pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.0
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@latest
HELM := helm.sh/helm/v3/cmd/helm@v3.22.1

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: run
run: build ## build, start three nodes with two balancers, and play blackjack on them in your browser
	bin/klatch demo

.PHONY: build
build: ## build bin/klatch (PGO=cmd/klatch/release.pgo: optimised as in a release, which takes minutes)
	CGO_ENABLED=0 go build -trimpath -buildvcs=false -pgo=$(or $(PGO),off) -ldflags "-s -w -X main.release=$(VERSION)" -o $(or $(BINARY),bin/klatch) ./cmd/klatch

PREFIX ?= /usr/local

# sudo may not find Go, so it installs what the user has built. A configuration file that exists is kept.
.PHONY: install
install: $(if $(SUDO_USER),,build) ## install the program, manual pages, shell completion and systemd unit (PREFIX=/usr/local, DESTDIR=)
	install -D bin/klatch $(DESTDIR)$(PREFIX)/bin/klatch
	install -d $(addprefix $(DESTDIR)$(PREFIX)/share/,man/man1 bash-completion/completions zsh/site-functions fish/vendor_completions.d)
	bin/klatch manual $(DESTDIR)$(PREFIX)/share/man/man1
	bin/klatch completion bash > $(DESTDIR)$(PREFIX)/share/bash-completion/completions/klatch
	bin/klatch completion zsh > $(DESTDIR)$(PREFIX)/share/zsh/site-functions/_klatch
	bin/klatch completion fish > $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/klatch.fish
	install -d $(DESTDIR)$(PREFIX)/lib/systemd/system
	sed 's|/usr/bin/klatch|$(PREFIX)/bin/klatch|' deploy/package/klatch.service > $(DESTDIR)$(PREFIX)/lib/systemd/system/klatch.service
	test -e $(DESTDIR)/etc/klatch/klatch.yaml || install -D -m 644 deploy/package/klatch.yaml $(DESTDIR)/etc/klatch/klatch.yaml

.PHONY: packages
packages: ## make a .deb and an .rpm for this processor in bin/packages, list what is in them, and check the systemd unit
	deploy/package/build.sh bin/packages linux/$(shell go env GOHOSTARCH)
	dpkg-deb --info bin/packages/*.deb && dpkg-deb --contents bin/packages/*.deb
	sed 's|/usr/bin/klatch|$(CURDIR)/bin/klatch|' deploy/package/klatch.service > bin/packages/klatch.service
	systemd-analyze verify --man=no bin/packages/klatch.service
	systemd-analyze security --offline=true --threshold=20 --no-pager bin/packages/klatch.service | tail -1
	@rm bin/packages/klatch.service && ls -lh bin/packages

.PHONY: release
release: ## make archives and packages for Linux and macOS on amd64 and arm64 in bin/release, with checksums and bills of materials
	PGO=cmd/klatch/release.pgo deploy/package/release.sh bin/release

.PHONY: packages-test
packages-test: ## install the .deb of make packages on a small Debian with systemd, upgrade it, remove it, and show what stays (as root)
	timeout 10m deploy/package/test.sh bin/packages/*.deb

# Else each process with the race detector, of which some tests start many, would sleep for a second before it exits.
test: export GORACE = atexit_sleep_ms=0
.PHONY: test
test: databases ## run the tests of both modules with the race detector (installs PostgreSQL and PgBouncer by apt-get if missing)
	go test -race -timeout 20m ./...
	cd test/couchbase && GORACE="$$GORACE suppressions=$(CURDIR)/test/couchbase/gocb.race" go test -race -timeout 10m -parallel 4 ./...

# The tests start these servers themselves, so the installation does not.
.PHONY: databases
databases:
	@ls /usr/lib/postgresql/*/bin/initdb /usr/sbin/pgbouncer >/dev/null 2>&1 || \
		{ $(call as-root,apt-get update -q) && $(call as-root,RUNLEVEL=1 apt-get install -qy --no-install-recommends postgresql pgbouncer); } || \
		{ echo "The tests need PostgreSQL and PgBouncer. Run as root: apt-get install postgresql pgbouncer"; exit 1; }

# How many clusters the end-to-end tests run at once. They mostly wait, so it may be more than there are processors.
CLUSTERS ?= 4

.PHONY: openapi
openapi: build ## check docs/openapi.yaml, and use a client that is generated from it on a real node (needs Node.js)
	@test -d bin/openapi/node_modules/openapi-fetch || npm install --silent --no-audit --no-fund --ignore-scripts --prefix bin/openapi \
		@redocly/cli@2.83.0 openapi-typescript@7.13.0 openapi-fetch@0.17.0 typescript@5.9.3
	cp test/openapi/client.mts bin/openapi
	cd bin/openapi/node_modules/.bin && ./redocly lint --format stylish --skip-rule operation-4xx-response $(CURDIR)/docs/openapi.yaml && \
		./openapi-typescript $(CURDIR)/docs/openapi.yaml -o ../../schema.d.ts && \
		./tsc --strict --skipLibCheck --module nodenext --target es2022 ../../client.mts
	node test/openapi/run.mjs bin/klatch bin/openapi/client.mjs

.PHONY: e2e
e2e: e2e-tools redis-apps-tools redis-suites-tools openapi ## run the end-to-end tests: real processes, HAProxy, Prometheus, curl and Chromium (installed by apt-get if missing)
	go test -tags e2e -count=1 -timeout 15m -parallel $(CLUSTERS) ./test/e2e/...
	go test -tags e2e -count=1 -timeout 15m -parallel $(CLUSTERS) -run 'S[0-9]+|Agree|HAProxy|Sticky|Operations' -skip TestChaos ./test/e2e -args -couchbase
	test/redis/suites.sh string incr hash expire multi phpredis || test $$? = 75 # there is no mirror with sources

# The release from which make chaos upgrades a cluster.
OLD ?= $(shell git describe --tags --abbrev=0 2>/dev/null || echo HEAD~50)

.PHONY: chaos
chaos: e2e-tools ## let faults loose for long (RUNS=1000 seeds): in memory, planted ones, between network namespaces (as root)
	go test -count=1 -timeout 60m -run '^Test(Chaos|StampsUnderFaults)$$' -v ./internal/node ./internal/document -chaos.runs $(or $(RUNS),1000) | grep -v '^ *\(---\|===\)'
	internal/node/chaos-faults.sh
	rm -rf bin/old && mkdir -p bin/old && git archive $(OLD) | tar -x -C bin/old && (cd bin/old && CGO_ENABLED=0 go build -trimpath -o ../klatch-old ./cmd/klatch) && rm -rf bin/old
	go test -tags e2e -count=1 -timeout 60m -run TestChaos -v ./test/e2e -args -long -old $(CURDIR)/bin/klatch-old

.PHONY: soak
soak: e2e-tools gnuplot ## let random faults happen to a loaded cluster (SOAK=1h), and draw what it needed: docs/soak.svg (installs gnuplot)
	go test -tags e2e -count=1 -timeout 180m -run '^TestSoak$$' -v ./test/e2e -args -soak $(or $(SOAK),1h)
	gnuplot test/e2e/soak.gnuplot

.PHONY: attack
attack: e2e-tools ## attack three nodes behind HAProxy from outside, as strangers would, for longer than make e2e does
	go test -tags e2e -count=1 -timeout 30m -run '^TestAttack$$' -v ./test/e2e -args -long

.PHONY: scaling
scaling: gnuplot ## simulate clusters of 3 to 100 nodes in virtual time: the table and the curves of docs/scaling.md (a quarter of an hour)
	@mkdir -p bin
	go test -count=1 -timeout 180m -run '^TestScaling$$' -v ./internal/netsim -scaling.table $(CURDIR)/bin/scaling.md \
		-scaling.nodes $(or $(NODES),3$(comma)10$(comma)20$(comma)50$(comma)100) -scaling.rates 0,100,1000,10000
	gnuplot internal/netsim/scaling.gnuplot

.PHONY: gnuplot
gnuplot:
	@command -v gnuplot >/dev/null || { $(call as-root,apt-get update -q) && $(call as-root,apt-get install -qy gnuplot-nox); }

.PHONY: propagation
propagation: ## measure the news on loopback: delays to 2, 9 and 29 peers with and without loss, processor time
	go test -count=1 -timeout 30m -run '^$$' -bench 'Propagation|NewsCost' -benchtime 200x ./cluster

.PHONY: gossip-cost
gossip-cost: e2e-tools ## measure what gossip costs three nodes: pairs of runs with and without it (PAIRS=60)
	CGO_ENABLED=0 go build -trimpath -tags nogossip -o bin/klatch-nogossip ./cmd/klatch
	go test -tags e2e,gossipcost -count=1 -timeout 60m -run '^TestGossipCost$$' -v ./test/e2e -pairs $(or $(PAIRS),60)

comma := ,

.PHONY: e2e-tools
e2e-tools: build pouchdb
	@for tool in haproxy curl nft ip chromium prometheus; do command -v $$tool >/dev/null || missing=1; done; test -z "$$missing" || \
		{ $(call as-root,apt-get update -q) && $(call as-root,RUNLEVEL=1 apt-get install -qy haproxy curl nftables iproute2 chromium prometheus); }
	cd test/couchbase && go build -o ../../bin/ ./cmd/...
	go build -tags clockoffset -o bin/klatch-clockoffset ./cmd/klatch

# A server with the interface of CouchDB, for Node.js 20.
.PHONY: pouchdb
pouchdb:
	@test -d bin/pouchdb/node_modules/pouchdb-server || \
		npm install --silent --no-audit --no-fund --ignore-scripts --prefix bin/pouchdb pouchdb-server@4

as-root = $(if $(filter 0,$(shell id -u)),,sudo )env DEBIAN_FRONTEND=noninteractive $(1)

.PHONY: secrets
secrets: ## make the secrets of docker-compose.yml in deploy/secrets; what is there is kept
	@deploy/secrets.sh

.PHONY: kubernetes
kubernetes: ## make deploy/kubernetes/klatch.yaml from the Helm chart, for those who use kubectl alone
	@mkdir -p deploy/kubernetes
	{ echo "# Made from deploy/helm/klatch by: make kubernetes. docs/kubernetes.md says how to use it."; \
		go run $(HELM) template klatch deploy/helm/klatch --set secret=klatch | grep -v '^# Source: '; } > $(or $(MANIFESTS),deploy/kubernetes/klatch.yaml)

.PHONY: deploy-check
deploy-check: ## check compose file, image, HAProxy, Prometheus, scripts, without Docker (tools by apt-get)
	deploy/check.sh

# Debian has no Traefik and no Envoy. If they are in your PATH, add them: BALANCERS="traefik envoy".
BALANCERS ?= haproxy nginx caddy

.PHONY: balancers
balancers: e2e-tools ## kill a node behind each load balancer, sticky and not (BALANCERS="haproxy nginx caddy", which it installs by apt-get)
	@PATH=$$PATH:/usr/sbin command -v nginx >/dev/null && command -v caddy >/dev/null || \
		{ $(call as-root,apt-get update -q) && $(call as-root,RUNLEVEL=1 apt-get install -qy --no-install-recommends nginx-light caddy); }
	PATH=$$PATH:/usr/sbin go test -tags e2e,balancers -count=1 -timeout 15m -run "^TestBalancers$$/($$(tr ' ' '|' <<<'$(strip $(BALANCERS))'))" -v ./test/e2e

.PHONY: sizes
sizes: build ## measure memory, disk and network for sessions (STORE=cluster or sqlite, SESSIONS=10000; as root): docs/operations.md
	@for tool in ab curl nft ip; do command -v $$tool >/dev/null || missing=1; done; test -z "$$missing" || \
		{ $(call as-root,apt-get update -q) && $(call as-root,apt-get install -qy apache2-utils curl nftables iproute2); }
	timeout 30m deploy/sizes.sh $(or $(STORE),cluster) $(or $(SESSIONS),10000)

.PHONY: lint
lint: ## check form, vet, staticcheck, and that the planted faults still fit the code
	@test -z "$$(gofmt -l .)" || { echo "gofmt would change:"; gofmt -l .; exit 1; }
	go vet ./...
	go vet -tags e2e ./test/e2e/...
	go vet -tags clockoffset,nogossip ./internal/node
	go vet -tags e2e,gossipcost,balancers ./test/e2e/...
	go run $(STATICCHECK) -tags e2e ./...
	cd test/couchbase && go vet ./... && go run $(STATICCHECK) ./...
	cd test/redis && go vet ./...
	@for fault in internal/node/testdata/faults/*.patch; do git apply --check "$$fault" || \
		{ echo "$$fault no longer applies: plant the same fault in the new code, and save it with git diff"; exit 1; }; done

.PHONY: vuln
vuln: ## look for known vulnerabilities (needs the Go vulnerability database)
	go run $(GOVULNCHECK) ./...

.PHONY: bench
bench: ## run the benchmarks
	go test -run '^$$' -bench . -benchtime 3s ./...

.PHONY: speed
speed: build speed-tools ## measure hits beside nginx, and reads and saves of sessions (BEFORE=another build to compare with): docs/measurements.md
	@timeout 20m test/speed.sh $(BEFORE) bin/klatch

# The name is not default.pgo, because then each build and test of the program would compile all libraries once more.
.PHONY: profile
profile: build speed-tools ## record cmd/klatch/release.pgo, the profile by which the compiler optimises releases
	dir=$$(mktemp -d) && cp bin/klatch $$dir && PROFILES=$$dir timeout 20m test/speed.sh $$dir/klatch && \
		go tool pprof -proto $$dir/*.pprof > cmd/klatch/release.pgo && rm -r $$dir

.PHONY: speed-tools
speed-tools:
	@for tool in nginx wrk curl; do PATH=$$PATH:/usr/sbin command -v $$tool >/dev/null || missing=1; done; test -z "$$missing" || \
		{ $(call as-root,apt-get update -q) && $(call as-root,RUNLEVEL=1 apt-get install -qy --no-install-recommends nginx-light wrk curl); }

.PHONY: situations
situations: build ## measure sessions on memory, SQLite and a Couchbase test server : docs/measurements.md
	cd test/couchbase && go build -o ../../bin/ ./cmd/cbserver
	@internal/bench/sessions/situations.sh $(ARGS)

.PHONY: peers
peers: ## install the caches that klatch bench cache compares with (by apt-get, without starting them)
	@for program in nginx varnishd traffic_server; do PATH=$$PATH:/usr/sbin command -v $$program >/dev/null || missing=1; done; test -z "$$missing" || \
		{ $(call as-root,apt-get update -q) && $(call as-root,RUNLEVEL=1 apt-get install -qy --no-install-recommends nginx-light varnish trafficserver); }

.PHONY: bench-cache
bench-cache: build peers ## compare klatch with nginx, Varnish and Traffic Server (ARGS="-o csv"): docs/measurements.md
	@bin/klatch bench cache $(ARGS)

.PHONY: bench-proxy
bench-proxy: build pouchdb ## measure proxies that gossip against one alone (ARGS="-o csv"): docs/measurements.md
	@bin/klatch bench proxy $(ARGS)

# Each tool has a limit of time, 47 minutes in all. A tool with errors does not keep the others from running.
.PHONY: reports
reports: build peers pouchdb ## measure with all load tools, and write web pages with charts to docs/reports (three quarters of an hour)
	cd test/couchbase && go build -o ../../bin/ ./cmd/cbserver
	@mkdir -p docs/reports; failed=0; run() { timeout "$$1" "$${@:3}" --report "docs/reports/$$2.html" >/dev/null || failed=1; }; \
		run 12m sessions internal/bench/sessions/situations.sh; \
		run 8m cache bin/klatch bench cache; \
		run 6m proxy bin/klatch bench proxy --clients 10,50,250; \
		run 3m tenants bin/klatch bench tenants; \
		run 9m house bin/klatch bench house; \
		run 9m house-crash bin/klatch bench house --crash; \
		exit $$failed

.PHONY: compare-redis
compare-redis: ## compare sessions on klatch with sessions on Redis, in Go and in Node.js (installs Redis and wrk by apt-get)
	@for tool in redis-server wrk; do command -v $$tool >/dev/null || missing=1; done; test -z "$$missing" || \
		{ $(call as-root,apt-get update -q) && $(call as-root,apt-get install -qy redis-server wrk); }
	@npm install --silent --no-audit --no-fund --no-package-lock --ignore-scripts --prefix test/redis
	@cd test/redis && go run .

.PHONY: compare-caches
compare-caches: ## compare klatch.NewCache with otter, ristretto, groupcache, Olric and Redis: docs/measurements.md (installs Redis by apt-get)
	@command -v redis-server >/dev/null || { $(call as-root,apt-get update -q) && $(call as-root,apt-get install -qy redis-server); }
	@cd test/caches && go run .

.PHONY: redis-suites
redis-suites: build redis-suites-tools ## run the tests of Redis, phpredis, Django and Go libraries on one node (SUITES="hash multi"), and print a table: docs/redis.md
	@test/redis/suites.sh $(SUITES)

.PHONY: redis-suites-tools
redis-suites-tools:
	@command -v dpkg-source >/dev/null && command -v tclsh >/dev/null && php -m | grep -q redis && /usr/bin/python3 -c 'import redis, asgiref, sqlparse, pytz' 2>/dev/null || \
		{ $(call as-root,apt-get update -q) && $(call as-root,apt-get install -qy --no-install-recommends \
			dpkg-dev tcl php-cli php-redis python3-redis python3-asgiref python3-sqlparse python3-tz); }

.PHONY: redis-diff
redis-diff: build redis-apps-tools ## send a million random commands to klatch and to Redis, and compare the answers (COMMANDS=1000000)
	go test -tags e2e -count=1 -timeout 120m -run '^TestKlatchAnswersAsRedis$$' -v ./test/e2e/redis -args -commands $(or $(COMMANDS),1000000) -seed $$(date +%s%N)

.PHONY: compare-stores
compare-stores: databases ## measure sessions on each store of klatch, and with scs on Redis: docs/measurements.md (installs both by apt-get)
	@command -v redis-server >/dev/null || { $(call as-root,apt-get update -q) && $(call as-root,apt-get install -qy redis-server); }
	@cd test/redis && go run . stores

.PHONY: redis-apps
redis-apps: e2e-tools redis-apps-tools ## run applications made for Redis on klatch and on Redis, and print what they lost: docs/redis.md
	go test -tags e2e -count=1 -timeout 10m -run '^TestApplicationsForRedis' -v ./test/e2e -args -long

.PHONY: redis-apps-tools
redis-apps-tools:
	@command -v redis-server >/dev/null && php -m | grep -q redis && /usr/bin/python3 -c 'import django_redis, flask_session' 2>/dev/null && \
		/usr/bin/ruby -r redis-rack -r webrick -e '' 2>/dev/null || \
		{ $(call as-root,apt-get update -q) && $(call as-root,RUNLEVEL=1 apt-get install -qy --no-install-recommends \
			redis-server php-cli php-redis python3-django python3-django-redis python3-flask-session ruby ruby-redis-rack ruby-webrick); }
	@mkdir -p bin/redis-apps
	cp test/redis/apps/{package.json,express.mjs} bin/redis-apps
	npm install --silent --no-audit --no-fund --no-package-lock --ignore-scripts --legacy-peer-deps --prefix bin/redis-apps
	cd test/redis && go build -o ../../bin/redis-apps/ ./apps

.PHONY: conformance
conformance: build ## run the public tests for HTTP caches on one node and on three (needs Node.js and the npm registry): docs/conformance.md
	@mkdir -p bin/conformance
	npm install --silent --no-save --no-audit --no-fund --ignore-scripts --prefix bin/conformance http-cache-tests@0.4.5
	@for run in 1 '1 --cache.share-cookies --cache.error-ttl 1h' 3; do \
		node --no-warnings test/conformance/run.mjs bin/conformance/node_modules/http-cache-tests bin/klatch $$run || exit 1; \
	done

.PHONY: fuzz
fuzz: ## run each fuzz target for a minute (FUZZTIME=1m)
	@for package in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		for target in $$(grep -h -o '^func Fuzz[A-Za-z0-9]*' $$package/*_test.go | cut -c6-); do \
			go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(or $(FUZZTIME),1m) $$package || exit 1; \
		done; \
	done

# The argument hides the shell's own PATH. Comments and documents name packages too, so all text files are searched.
.PHONY: module
module: ## rename the Go module before you publish it: make module PATH=example.org/you/klatch
	@test "$(origin PATH)" = "command line" || { echo "use: make module PATH=example.org/you/klatch"; exit 1; }
	@export PATH=/usr/local/bin:/usr/bin:/bin; grep -rlI klatch . --exclude-dir=.git --exclude-dir=bin --exclude-dir=klatch-data | NEW='$(PATH)' DIRECTORIES="$$(ls -d */ | tr -d / | paste -sd '|')" xargs perl -pi -e ' \
		s{(?<![\w./-])klatch(?=/($$ENV{DIRECTORIES})\b)}{$$ENV{NEW}}g; \
		s{^(import |module |require |replace )?(\s*"?)klatch(?="?$$| v0| =>)}{$$1$$2$$ENV{NEW}}; \
		s{^go mod edit -require=klatch@v0.*}{go get $$ENV{NEW}}; \
		s{^klatch has no public address yet.*? In an empty folder beside this one:}{In an empty folder:}'

.PHONY: clean
clean: ## remove what was built
	rm -rf bin coverage.out
