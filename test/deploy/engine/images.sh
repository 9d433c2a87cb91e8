#!/usr/bin/env bash
# Gives the private engine, which cannot pull images, stand-ins made of this machine's programs. Each has the name and
# the user of the official image.
#
# Usage: images.sh DIRECTORY
set -euo pipefail
[ "$PPID" = 1 ] || { echo "This script replaces images, so only private.sh may start it." >&2; exit 1; }
cd "$(dirname "$0")/../../.."
umask 022
root=$1 # the file system of the next image

# add_programs adds BusyBox, and the given programs with their shared libraries.
add_programs() {
	local program
	install -D "$(command -v busybox)" "$root/bin/busybox"
	install -D -m 644 -t "$root/etc" /etc/ld.so.cache # a library may be outside the default directories
	for program in cat dirname grep head httpd sed sh sleep timeout wget; do
		ln -s busybox "$root/bin/$program"
	done
	for program in "$@"; do
		install "$(command -v "$program")" "$root/bin"
		# ldd fails for a static program.
		{ ldd "$root/bin/$program" || true; } | sed -n 's|^[^/]*\(/[^ ]*\).*|\1|p' | xargs -r cp -L --parents -t "$root"
	done
}

# import_image turns the file system into an image, with the tag that the deployment files ask for.
import_image() { # REPOSITORY INSTRUCTION…
	local name base
	name=$(sed -nE "s#^(FROM| +image:) ($1:[^ ]+).*#\2#p" \
		Dockerfile examples/*/Dockerfile docker-compose.yml deploy/couchbase/compose.yml | uniq)
	base=$(tar -c -C "$root" . | docker import -)
	printf '%s\n' "FROM $base" "${@:2}" | docker build --quiet --tag "$name" - >/dev/null
	rm -r "$root"
}

add_programs haproxy
import_image haproxy 'USER 99:99' 'STOPSIGNAL SIGUSR1'

add_programs prometheus
install -d -o 65534 -g 65534 "$root/prometheus"
import_image prom/prometheus 'USER 65534:65534' 'ENTRYPOINT ["prometheus"]' \
	'CMD ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]'

# Without Couchbase, the container of couchbase-init only has to read its passwords.
add_programs
import_image curlimages/curl 'USER 100:101'

# Debian has no Grafana. This web server only shows that the container can read its password and its dashboard.
add_programs
install -d -o 472 "$root/var/lib/grafana" "$root/www/api"
cat >"$root/run.sh" <<'END'
echo ok >/www/api/health
cat "$GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH" >/www/api/search
password=$(cat "$GF_SECURITY_ADMIN_PASSWORD__FILE")
echo "/api/search:admin:$password" >/var/lib/grafana/httpd.conf
exec httpd -f -p 3000 -h /www -c /var/lib/grafana/httpd.conf
END
import_image grafana/grafana 'USER 472:0' 'ENTRYPOINT ["sh", "-e", "/run.sh"]'

# import_host_image imports a nearly empty image, into which runtime.sh mounts this machine's programs and MOUNTS.
import_host_image() { # REPOSITORY MOUNTS INSTRUCTION…
	install -d -m 1777 "$root/tmp"
	ln -s usr/bin usr/lib usr/lib64 "$root"
	import_image "$1" "ENV HOST_MOUNTS=$(printf %s:ro, /usr/{bin,lib*,share} /etc/alternatives)$2" "${@:3}"
}

# The Dockerfile has the same compiler flags as make build, after which it only has to link.
goroot=$(go env GOROOT)
modules=$(go env GOMODCACHE)
cache=$(go env GOCACHE)
mkdir "$root"
cp --parents /etc/ssl/certs/ca-certificates.crt /usr/share/doc/ca-certificates/copyright "$root"
import_host_image golang "$goroot:ro,$modules:ro,$cache:rw" \
	"ENV PATH=$goroot/bin:/usr/bin GOMODCACHE=$modules GOCACHE=$cache GOPROXY=off"

# The shops' package managers read what make tools has downloaded.
downloads=$(realpath bin/shops)
java_home=$(realpath "$(command -v java)")
java_home=${java_home%/bin/java}
maven_home=$(mvn --version | sed -n 's/^Maven home: //p')
java="ENV JAVA_HOME=$java_home JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1"

install -D -m 644 /dev/stdin "$root/settings.xml" <<END
<settings>
  <localRepository>/repository</localRepository>
  <mirrors><mirror><id>host</id><mirrorOf>*</mirrorOf><url>file://$HOME/.m2/repository</url></mirror></mirrors>
</settings>
END
install -D /dev/stdin "$root/usr/local/bin/mvn" <<END
#!/bin/sh
exec $maven_home/bin/mvn --settings /settings.xml "\$@"
END
import_host_image maven "$java_home:ro,$maven_home:ro,$HOME/.m2/repository:ro" "$java"

tomcat=/usr/local/tomcat
install -d "$root$tomcat/webapps"
install -d -m 1777 "$root$tomcat"/{logs,temp,work}
cp -r --no-preserve=mode bin/java/tomcat/{bin,conf,lib} "$root$tomcat"
chmod +x "$root$tomcat"/bin/*.sh
import_host_image tomcat "$java_home:ro" "$java CATALINA_HOME=$tomcat PATH=$tomcat/bin:/usr/bin" \
	"WORKDIR $tomcat" 'CMD ["catalina.sh", "run"]'

node=$(node --print 'path.resolve(process.execPath, "../..")')
import_host_image node "$node:ro,$downloads/npm-cache:rw" "ENV PATH=$node/bin:/usr/bin npm_config_offline=true \
	npm_config_cache=$downloads/npm-cache npm_config_registry=$(cat "$downloads/npm-registry")"

python=$(realpath bin/python/bin/python)
install -d "$root/usr/local/bin"
ln -s "$python" "$root/usr/local/bin/python"
import_host_image python "${python%/bin/*}:ro,$downloads/wheels:ro" "ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=$downloads/wheels"
