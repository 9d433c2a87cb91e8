#!/usr/bin/env bash
# Installs the programs that the make targets need beyond Go: Debian packages system-wide, the rest inside the checkout.
# This is the only script that calls sudo or a package manager. It skips what is already installed. It needs JDK 25,
# Maven 3.10 and Node.js 26, which Debian 12 lacks.
#
# Usage: tools.sh gate|full|all, for what .ci/run needs, what .ci/full needs, or what the manual runs need too.
# tools.sh kubernetes installs only what make kubernetes-test needs, which is too large to include in the others.
# tools.sh runtimes does the same for make test-runtimes, and tools.sh emulators for make test-arm64 and test-windows.
# tools.sh docs installs only the generator for make docs.
set -euo pipefail
cd "$(dirname "$0")/.."
tier=$1

packages=(
	iproute2 # make smoke
	gcc libc6-dev postgresql pgbouncer nginx-light # make test, make test-race
	haproxy openssl python3-redis redis-server     # make test-clients, make smoke
)
[ "$tier" = gate ] || [ "$tier" = runtimes ] || packages+=(
	apache2-bin caddy prometheus chromium curl nftables                   # make e2e, make clients
	e2fsprogs mount util-linux                                            # make faults
	php-cli php-redis ruby ruby-redis-rack ruby-webrick                   # Redis applications
	python3-django python3-django-redis python3-flask-session
	php-illuminate-{cache,container,redis} php-symfony-{cache,lock,rate-limiter,semaphore} php-predis
	dpkg-dev tcl python3-asgiref python3-sqlparse python3-tz              # upstream suites
	wordpress{,-theme-twentytwentyone} mariadb-server php-mysql php-xml   # presets
	wrk gnuplot-nox varnish trafficserver                                 # measurements
	shellcheck systemd debootstrap rpm jq wget                            # packages and deployment
	iptables libdevmapper1.02.1 libseccomp2 ca-certificates               # make compose-test
)
[ "$tier" != all ] || packages+=(python3-django-cacheops python3-limits ruby-activesupport)
[ "$tier" != kubernetes ] ||
	packages=(conntrack containernetworking-plugins iproute2 iptables jq libseccomp2 mount openssl postgresql util-linux)
[ "$tier" != emulators ] || packages=(curl libunwind8 mount qemu-user util-linux)
[ "$tier" != docs ] || packages=(python3-venv)

as_root() {
	echo "+ $*"
	if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

install_debian_packages() {
	local package missing=()
	for package in "${packages[@]}"; do
		[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
	done
	[ ${#missing[@]} -gt 0 ] || return 0
	as_root apt-get update -q
	# The tests start their own servers, so the new ones must neither start now nor at the next boot.
	local before unit
	before=$(enabled_units)
	if [ ! -e /usr/sbin/policy-rc.d ]; then
		trap 'as_root rm /usr/sbin/policy-rc.d' EXIT
		as_root sh -c 'printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d'
	fi
	as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends "${missing[@]}"
	for unit in $(comm -13 <(echo "$before") <(enabled_units)); do
		as_root systemctl disable "$unit"
	done
}

# enabled_units prints the services that start at boot, or nothing if systemd is not running.
enabled_units() {
	[ ! -d /run/systemd/system ] || systemctl list-unit-files --type=service --state=enabled --no-legend | cut -d ' ' -f 1 | sort
}

# mirror prints the URL of the Debian archive that this machine uses.
mirror() {
	# shellcheck disable=SC2016 # apt-get expands it
	apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p
}

# apt_get_from runs apt-get on any release of Debian, with package lists of its own in the current directory.
apt_get_from() { # deb|deb-src RELEASE ARGUMENT…
	mkdir -p lists/partial
	echo "$1 [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) $2 main" >"$2.list"
	local options=(-q -o "Dir::Etc::sourcelist=$PWD/$2.list" -o Dir::Etc::sourceparts=/dev/null -o "Dir::State::lists=$PWD/lists")
	apt-get "${options[@]}" update
	apt-get "${options[@]}" "${@:3}"
}

# unpack_packages unpacks the Debian packages in the current directory, and deletes them.
unpack_packages() {
	for package in *.deb; do
		dpkg-deb --extract "$package" .
		rm "$package"
	done
	touch ./done
}

# fetch_source unpacks the source of a Debian package, for its test suite.
fetch_source() ( # PACKAGE RELEASE
	mkdir -p bin/redis-suites
	cd bin/redis-suites
	[ ! -d "$1" ] || return 0
	apt_get_from deb-src "$2" source --download-only "$1"
	dpkg-source -x "$1"_*.dsc "$1" >/dev/null
)

# unpack_docker unpacks the engine that make compose-test starts if none is running. Installing these packages would
# remove those that conflict with them, such as docker-ce.
unpack_docker() (
	[ ! -e bin/docker/done ] || return 0
	mkdir -p bin/docker
	cd bin/docker
	download=(apt-get download -q docker.io containerd runc busybox-static)
	"${download[@]}" || { as_root apt-get update -q && "${download[@]}"; } # the package lists may be out of date
	unpack_packages
)

# unpack_wine unpacks Wine 10 from Debian 13. Debian 12's Wine lacks bcryptprimitives.dll, which every Go program needs.
unpack_wine() (
	[ ! -e bin/wine/done ] || return 0
	mkdir -p bin/wine
	cd bin/wine
	apt_get_from deb trixie download wine64 libwine libz-mingw-w64 libc6
	unpack_packages
)

bootstrap_debian() {
	[ ! -e bin/debian/done ] || return 0
	as_root rm -rf bin/debian
	as_root debootstrap --variant=minbase --include=systemd-sysv bookworm bin/debian "$(mirror)" >/dev/null
	! mountpoint -q bin/debian/proc || as_root umount bin/debian/proc
	as_root touch bin/debian/done
}

# fetch_quick_starts downloads what the quick starts install besides klatch, because their tests have no network.
fetch_quick_starts() {
	local -x MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}"
	local downloads=$PWD/bin/quickstart
	mvn -B -q -f clients/java deploy -Dmaven.test.skip -DaltDeploymentRepository="bin::file://$downloads/deployed"
	sed -n '/^<project>/,/^<\/project>/p' docs/frameworks/spring-boot.md >"$downloads/pom.xml"
	# The test continues with the page's own test, and with the recipe for the Redis port.
	sed -n '/^<dependency>/,/^<\/dependency>/p' docs/frameworks/spring-boot.md docs/modules/redis.md |
		sed 's/klatch-test/klatch-tomcat/' | sed -i '/<dependencies>/r /dev/stdin' "$downloads/pom.xml"
	install -d "$downloads/src/test/java"
	echo 'class EmptyTest { @org.junit.jupiter.api.Test void empty() {} }' >"$downloads/src/test/java/EmptyTest.java"
	mvn -B -q -f "$downloads" test dependency:help spring-boot:run -Dspring-boot.run.skip
	mvn -B -q dependency:help # outside a project, Maven selects another version of the plugin

	bin/python/bin/python -m pip -q --disable-pip-version-check wheel -w "$downloads/wheels" \
		-c clients/python/requirements-dev.txt cachetools httptools django flask flask-login fastapi uvicorn greenlet redis flit_core
	rm -rf "$downloads/node"
	npm_install "$downloads/node" --cache "$downloads/npm" --install-links express@5 express-session@1 @keyv/redis@5 ./clients/node
}

# fetch_shop_libraries downloads what the shops' Dockerfiles install, because the private Docker engine has no network.
fetch_shop_libraries() {
	local downloads=$PWD/bin/shops
	MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -B -q -f examples/tomcat package
	rm -rf "$downloads/src"
	mkdir -p "$downloads/src"
	cp --parents clients/node/package.json examples/express/{package.json,.npmrc} "$downloads/src"
	npm_install "$downloads/src/examples/express" --cache "$downloads/npm-cache"
	npm config get registry >"$downloads/npm-registry" # part of the cache's keys
	(cd examples/django && ../../bin/python/bin/python -m pip -q --disable-pip-version-check download \
		-d "$downloads/wheels" -c ../../clients/python/requirements-dev.txt -r requirements.txt flit_core)
}

npm_install() { # DIRECTORY [ARGUMENT…]
	echo "+ npm install in $*"
	mkdir -p "$1"
	npm install --loglevel=error --no-audit --no-fund --no-package-lock --ignore-scripts --prefix "$@"
}

# install_python installs the frameworks and tools of clients/python. Debian 12's Python is too old for current Django.
install_python() {
	local requirements=clients/python/requirements-dev.txt pip=(bin/python/bin/python -m pip -q --disable-pip-version-check)
	! cmp -s $requirements bin/python/installed || return 0
	rm -rf bin/python
	if command -v micromamba >/dev/null; then
		micromamba create -qy -p "$PWD/bin/python" -c conda-forge python=3.15 pip
	else
		python3.15 -m venv bin/python
	fi
	"${pip[@]}" install -r $requirements
	install_django_tests bin/python
	cp $requirements bin/python/installed
}

# install_django_tests adds Django's own tests of session engines, which only its source distribution has.
install_django_tests() { # ENVIRONMENT
	local python=$1/bin/python
	"$python" -m pip -q --disable-pip-version-check download --no-deps --no-binary django -d "$1" \
		"django==$("$python" -m django --version)"
	tar -xzf "$1"/[Dd]jango-*.tar.gz -C "$("$python" -c 'import site; print(site.getsitepackages()[0])')" \
		--strip-components=2 --wildcards '*/tests/sessions_tests/*'
}

# install_django_libraries installs the libraries that use Django's cache, apart from the client's own environment.
install_django_libraries() {
	local requirements=test/applications/django-libraries/requirements.txt prefix=bin/django-libraries
	! cmp -s $requirements $prefix/installed || return 0
	bin/python/bin/python -m venv --clear $prefix
	$prefix/bin/python -m pip -q --disable-pip-version-check install -r $requirements
	cp $requirements $prefix/installed
}

# install_oldest_frameworks installs the oldest supported versions, for test/runtimes.sh.
install_oldest_frameworks() {
	local prefix=$PWD/bin/runtimes wanted
	local pypi=(
		Django==5.2 asgiref==3.8.1 cachetools==5.3.0 httptools==0.9.0 h11==0.16.0 redis==8.2.1 django-tenants==4.0.1
		psycopg==3.3.11 channels==4.2.0 gevent==26.9.0 greenlet==3.5.4 opentelemetry-api==1.20.0
		Flask==3.0.0 Werkzeug==3.0.0 Flask-Login==0.6.3 Flask-Session==0.8.0 Flask-WTF==1.3.0 Flask-SocketIO==5.7.3
		fastapi==0.115.3 starlette==0.40.0 anyio==4.2.0 httpx==0.27.2 gunicorn==27.0.1
	)
	local npm=(express@5.0.0 express4@npm:express@4.17.1 express-session@1.18.1 passport@0.6.0)
	wanted="${pypi[*]} ${npm[*]} $(cat clients/node/package.json)"
	[ "$wanted" != "$(cat "$prefix/installed" 2>/dev/null)" ] || return 0
	bin/python/bin/python -m venv --clear "$prefix"
	"$prefix/bin/python" -m pip -q --disable-pip-version-check install "${pypi[@]}"
	install_django_tests "$prefix"
	install -D -m 644 clients/node/package.json "$prefix/checkout/clients/node/package.json"
	npm_install "$prefix/checkout/clients/node" --legacy-peer-deps --save-dev --save-exact "${npm[@]}"
	echo "$wanted" >"$prefix/installed"
}

# install_java_servers installs Tomcat and Spring Boot for test/applications.
install_java_servers() {
	local pom=test/applications/pom.xml
	! cmp -s $pom bin/java/installed || return 0
	rm -rf bin/java
	MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -B -q -f $pom dependency:unpack dependency:copy-dependencies
	mv bin/java/dependency/apache-tomcat-* bin/java/tomcat
	mv bin/java/dependency bin/java/spring
	cp $pom bin/java/installed
}

install_glassfish() {
	local pom=test/applications/glassfish/pom.xml
	! cmp -s $pom bin/glassfish/installed || return 0
	rm -rf bin/glassfish
	MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -B -q -f $pom dependency:copy-dependencies \
		-DoutputDirectory="$PWD/bin/glassfish"
	cp $pom bin/glassfish/installed
}

# install_spring_session installs Spring Session with each server, on Spring Boot 3 and 4. Version 4 has no Undertow.
# The gate needs only the two stacks of the caches' applications.
install_spring_session() {
	local pom=test/applications/spring-session/pom.xml stack server profile
	local stacks=({jetty,webflux,gateway,tomcat}{3,4} undertow3) marker=installed
	if [ "$tier" = gate ]; then
		stacks=(jetty3 webflux3)
		marker=installed-for-gate
	fi
	! cmp -s $pom bin/spring-session/installed || return 0
	! cmp -s $pom bin/spring-session/$marker || return 0
	rm -rf bin/spring-session
	for stack in "${stacks[@]}"; do
		server=${stack%?}
		case $server in
		webflux | gateway) profile=$server ;;
		*) profile=servlet ;;
		esac
		MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -B -q -f $pom -P "boot${stack: -1},$profile" -Dserver="$server" \
			dependency:copy-dependencies -DoutputDirectory="$PWD/bin/spring-session/$stack"
	done
	cp $pom bin/spring-session/$marker
}

# install_opentelemetry installs the SDKs, instrumentations and agent of make traces. They stay out of the applications'
# own libraries, so that all other tests run without them.
install_opentelemetry() {
	local source=test/applications/opentelemetry prefix=$PWD/bin/opentelemetry wanted profile
	local frameworks=clients/python/requirements-dev.txt
	wanted=$(cat $source/* $frameworks)
	[ "$wanted" != "$(cat "$prefix/installed" 2>/dev/null)" ] || return 0
	rm -rf "$prefix"
	install -D -m 644 -t "$prefix/node" $source/{package.json,register.cjs}
	npm_install "$prefix/node"
	bin/python/bin/python -m venv "$prefix/python"
	"$prefix/python/bin/python" -m pip -q --disable-pip-version-check install -r $source/requirements.txt \
		-r <(grep -v ^opentelemetry $frameworks) # the SDK chooses the API's version
	for profile in agent api micrometer{3,4}; do
		MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS-}" mvn -B -q -f $source/pom.xml -P "$profile" \
			dependency:copy-dependencies -DoutputDirectory="$prefix/$profile"
	done
	echo "$wanted" >"$prefix/installed"
}

# install_redis_java installs the libraries of make e2e RUN=RedisJava.
install_redis_java() {
	rm -rf bin/redis-apps/java
	mvn -B -q -f test/redis/apps/scenarios/pom.xml dependency:copy-dependencies -DoutputDirectory="$PWD/bin/redis-apps/java"
}

# install_alternatives installs the session stores and caches that make bench compares the clients with.
install_alternatives() {
	mvn -B -q -f test/bench/testdata/tomcat/pom.xml dependency:copy-dependencies -DoutputDirectory="$PWD/bin/alternatives/java"
	[ -d bin/alternatives/python/redis ] ||
		bin/python/bin/python -m pip -q install --target bin/alternatives/python 'redis[hiredis]==8.2.1' 'psycopg[binary]==3.3.11'
	[ -d bin/alternatives/python/starsessions ] || # without second copies of Django and Starlette
		bin/python/bin/python -m pip -q install --target bin/alternatives/python --no-deps django-redis==7.0.0 starsessions==2.2.1
	npm_install bin/alternatives/node bentocache@1.6.1 ioredis@5.9.2
}

# install_kubernetes installs the programs of the private cluster, and the libraries of the shop that runs on it.
install_kubernetes() {
	unpack_docker # for containerd, runc and BusyBox
	npm_install examples/express
	[ ! -e bin/kubernetes/done ] || return 0
	rm -rf bin/kubernetes
	micromamba create -qy -p "$PWD/bin/kubernetes" -c conda-forge \
		kubernetes-{server,node,client}=1.34 kubernetes-helm etcd coredns
	touch bin/kubernetes/done
}

install_mkdocs() {
	local requirements=docs/site/requirements.txt
	! cmp -s $requirements bin/mkdocs/installed || return 0
	python3 -m venv --clear bin/mkdocs
	bin/mkdocs/bin/python -m pip -q --disable-pip-version-check install -r $requirements
	cp $requirements bin/mkdocs/installed
}

status=0
if command -v apt-get >/dev/null; then
	install_debian_packages
else
	echo "There is no apt-get. Install the equivalents of these Debian packages yourself: ${packages[*]}" >&2
	status=1
fi
if [ "$tier" = kubernetes ]; then
	install_kubernetes
	exit $status
fi
if [ "$tier" = runtimes ]; then
	install_python
	install_oldest_frameworks
	exit $status
fi
if [ "$tier" = docs ]; then
	install_mkdocs
	exit
fi
if [ "$tier" = emulators ]; then
	unpack_wine
	exit $status
fi
npm_install clients/node
install_java_servers
install_spring_session
install_python
[ "$tier" != gate ] || exit $status

rm -rf examples/express/node_modules # npm does not notice that the client has other dependencies
npm_install examples/express
npm_install bin/openapi @redocly/cli@2.101.1 openapi-typescript@7.13.0 openapi-fetch@0.17.0 typescript@5.9.3
npm_install bin/pouchdb pouchdb-server@4 # a CouchDB-compatible server
fetch_quick_starts
fetch_shop_libraries
install_glassfish
install_opentelemetry
install_django_libraries
npm_install bin/keyv @keyv/redis@5.1.6 @redis/client@5.12.5 keyv@5.6.0
npm_install bin/keyv-libraries --legacy-peer-deps keyv@6.3.0 @keyv/redis@6.3.0 @keyv/test-suite@2.1.2 \
	expect@30.5.2 cache-manager@8.0.1 @nestjs/cache-manager@12.0.6 @nestjs/{common,core,platform-express}@12.9.0 \
	reflect-metadata@0.2.2 rxjs@7.8.2
npm_install bin/old-stores express-session@1.19.0 connect-mongo@6.0.0 mongodb@7.10.1 connect-pg-simple@10.0.0 pg@8.23.1 \
	session-file-store@1.5.0
npm_install bin/oauth oidc-provider@9.17.0
npm_install bin/conformance http-cache-tests@0.4.5
install -d bin/redis-apps && cp test/redis/apps/package.json bin/redis-apps
npm_install bin/redis-apps --legacy-peer-deps
npm_install bin/nextjs next@16.5.3 react@19.3.1 react-dom@19.3.1

# Debian 12 lacks Helm, MongoDB and actionlint, and only has Compose v1.
if command -v micromamba >/dev/null; then
	[ -x bin/tools/bin/actionlint ] ||
		micromamba create -qy -p "$PWD/bin/tools" -c conda-forge actionlint docker-compose kubernetes-helm
	[ -x bin/mongodb/bin/mongod ] || micromamba create -qy -p "$PWD/bin/mongodb" -c conda-forge mongodb
	[ -x bin/postgres-18/bin/initdb ] || # make test-postgres
		micromamba create -qy -p "$PWD/bin/postgres-18" -c conda-forge postgresql=18
elif ! hash mongod helm docker-compose actionlint 2>/dev/null; then
	echo "There is no micromamba. Install mongod, helm, actionlint and docker-compose (2 or later) yourself." >&2
	status=1
fi

if command -v apt-get >/dev/null && [ -n "$(mirror)" ]; then
	unpack_docker
	fetch_source redis bookworm
	fetch_source php-redis bookworm
	[ "$tier" != all ] || fetch_source python-django trixie
	bootstrap_debian
else
	echo "No Debian package lists were found (run apt-get update). make e2e, compose-test and packages-test need them." >&2
	status=1
fi
[ "$tier" != all ] || install_alternatives
[ "$tier" != all ] || install_redis_java
exit $status
