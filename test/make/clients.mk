##@ Tests of the clients and their frameworks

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
	$(MVN) verify -Pglassfish $(ARGS)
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
	$(E2E) -timeout 60m -run 'Test(Scenarios|Cases|Overlaps|SameAsStock|PartialOutage|Refresh|Crawlers|SpringSession|LockWaiters)/$(value RUN)' -skip /^glassfish$$ ./applications $(ARGS)

.PHONY: glassfish-jar
glassfish-jar:
	$(call need,mvn)
	rm -f clients/java/target/{,javax/}klatch-tomcat-*.jar clients/java/glassfish/target/klatch-glassfish-*.jar
	$(MVN) package -Dmaven.test.skip -Pglassfish

# Each folder becomes an unpacked WAR, or a part of one. All get the servlet of the Tomcat application.
bin/applications/glassfish: glassfish-jar
	$(call need,javac bin/glassfish/installed bin/spring-session/jetty3)
	rm -rf $@ && mkdir -p $@ && for name in routes shop extras spring; do \
		source=test/applications/glassfish/$$name; \
		test ! -d $$source/webapp || cp -R $$source/webapp $@/$$name; \
		javac -proc:none -cp 'bin/glassfish/*:clients/java/glassfish/target/classes:clients/java/target/classes:bin/spring-session/jetty3/*' \
			-d $@/$$name/WEB-INF/classes test/applications/tomcat/*.java $$(find $$source -name '*.java') || exit 1; \
	done

.PHONY: glassfish
glassfish: build bin/cbserver bin/applications/glassfish ## run those scenarios on GlassFish, a Faces application in Chromium, and klatch bench sessions (RUN=GlassFishShop: only that)
	$(call need,apache2 chromium)
	$(E2E) -timeout 60m -run '$(if $(RUN),^Test$(value RUN),^Test(Scenarios|Cases|Overlaps|SameAsStock|Crawlers)/^glassfish$$|^TestGlassFish)' -v ./applications $(ARGS)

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
