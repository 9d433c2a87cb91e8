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
	$(GO) test -count=1 -run TestSavedValuesOfReleasesOpen ./internal/appcache -args -generate $(RELEASE)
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
# dependencies. With the binary as an argument, pprof omits its absolute path.
.PHONY: profile
profile: build jar bin/applications/caches ## record cmd/klatch/release.pgo, the CPU profile for profile-guided optimization
	$(call need,nginx wrk curl apache2 redis-server bin/alternatives/python,ALL=1)
	dir=$$(mktemp -d) && record() { $(GOENV) test/bench/run.sh "$$@" -profiles $$dir; } && \
		record Express -benchtime 9x -warm-up 5s && record RealPage -benchtime 3x -warm-up 10s && \
		record Calls -benchtime 3x -warm-up 10s -nodes 3 -value-sizes 1000 && record Speed/hits -benchtime 3x && \
		go tool pprof -proto bin/klatch $$dir/*.pprof > cmd/klatch/release.pgo && rm -r $$dir

# The PATH argument shadows the shell's PATH. All text files are searched, since comments and docs mention import paths.
.PHONY: module
module: ## rename the Go module before you publish it (RELEASING.md): make module PATH=example.org/you/klatch
	@test "$(origin PATH)" = "command line" || { echo "use: make module PATH=example.org/you/klatch"; exit 1; }
	@read -r _ name < go.mod; test "$$name" = klatch || { echo "The module is already named $$name."; exit 1; }
	@export PATH=/usr/local/bin:/usr/bin:/bin; grep -rlI klatch . --exclude-dir={.git,bin,klatch-data,node_modules,target} | NEW='$(PATH)' DIRECTORIES="$$(ls -d */ | tr -d / | paste -sd '|' -)" xargs perl -pi -e ' \
		s{(?<![\w./-])klatch(?=/($$ENV{DIRECTORIES})\b)}{$$ENV{NEW}}g; \
		s{^(import |module |require |replace )?(\s*"?)klatch(?="?$$| v0| =>)}{$$1$$2$$ENV{NEW}}; \
		s{^\t(?!return )(\w+|\.) "klatch"$$}{\t$$1 "$$ENV{NEW}"}; \
		s{^go mod edit -require=klatch@v0.*}{go get $$ENV{NEW}}; \
		s{^- The Go module has no public path yet.*\n}{}; \
		s{^klatch has no public module path yet.*}{Create a module and start the program:}'
