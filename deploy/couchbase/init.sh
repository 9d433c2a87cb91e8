#!/bin/sh
# Provisions a Couchbase node for klatch through the REST API: cluster, bucket, scope, collection and a least-privilege
# user. The script is idempotent. It creates whatever is missing and resets the user's password and roles.
#
# Environment: COUCHBASE_URL, BUCKET, SCOPE, COLLECTION, STORE_USER, ADMIN_USER, ADMIN_PASSWORD_FILE,
# STORE_PASSWORD_FILE, MEMORY_MB (node quota), BUCKET_MB, REPLICAS, PATIENCE (timeout in seconds).
set -eu

url=${COUCHBASE_URL:-http://couchbase:8091}
bucket=${BUCKET:-klatch}
scope=${SCOPE:-klatch}
collection=${COLLECTION:-records}
store_user=${STORE_USER:-klatch}
admin_user=${ADMIN_USER:-Administrator}
memory_mb=${MEMORY_MB:-512}
bucket_mb=${BUCKET_MB:-256}
replicas=${REPLICAS:-0}
patience=${PATIENCE:-180}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
umask 077

say() { echo "couchbase-init: $*"; }
fail() {
	say "$*" >&2
	exit 1
}

# Pass passwords to curl through files and stdin, because arguments are visible in the process list.
read_secret() { # FILE
	secret=$(cat "$1") || fail "cannot read $1"
	[ -n "$secret" ] || fail "$1 is empty"
	printf '%s' "$secret"
}
read_secret "${ADMIN_PASSWORD_FILE:-/run/secrets/couchbase_admin_password}" >"$work/admin"
read_secret "${STORE_PASSWORD_FILE:-/run/secrets/store_password}" >"$work/store"
login() { # USER FILE: prints a curl config
	printf 'user = "%s:%s"\n' "$1" "$(sed 's/[\\"]/\\&/g' "$2")"
}
login "$admin_user" "$work/admin" >"$work/as-admin"
login "$store_user" "$work/store" >"$work/as-store"

# call METHOD PATH [curl arguments] sets $status (000 if there is no response) and saves the body to $work/answer.
call() {
	method=$1 path=$2
	shift 2
	status=$(curl --silent --max-time 30 --config "$work/as-admin" --output "$work/answer" --write-out '%{http_code}' \
		--request "$method" "$url$path" "$@") || true
}
answer() { cat "$work/answer" 2>/dev/null || true; }

# until_true WHAT COMMAND… retries the command every second until it succeeds.
deadline=$(($(date +%s) + patience))
until_true() {
	what=$1
	shift
	until "$@"; do
		[ "$(date +%s)" -lt "$deadline" ] || fail "$what: not so after ${patience}s; the last answer was $status $(answer)"
		sleep 1
	done
}

listening() {
	call GET /pools
	[ "$status" = 200 ] || [ "$status" = 401 ]
}
# An uninitialized node requires no authentication and has no "default" pool.
cluster_known() {
	call GET /pools/default
	case $status in
	200 | 404) return 0 ;;
	401) fail "the cluster exists and refuses the password of $admin_user: use the one that it was made with" ;;
	*) return 1 ;;
	esac
}
healthy() { # PATH
	call GET "$1"
	[ "$status" = 200 ] && grep -q '"status" *: *"healthy"' "$work/answer"
}
# Right after a configuration change, a node may briefly reject requests with a 5xx status or not respond at all.
made() { # METHOD PATH [curl arguments]: true if created or already present
	call "$@"
	case $status in
	200 | 201 | 202) return 0 ;;
	400) grep -q 'already exists\|already used' "$work/answer" || fail "$2: $(answer)" ;;
	000 | 5??) return 1 ;;
	*) fail "$2: $status $(answer)" ;;
	esac
}

until_true "Couchbase at $url answers" listening
until_true "Couchbase at $url knows whether it has a cluster" cluster_known
if [ "$status" = 404 ]; then
	say "making the cluster"
	until_true "the cluster is made" made POST /clusterInit --data clusterName=klatch --data services=kv \
		--data "memoryQuota=$memory_mb" --data port=SAME \
		--data-urlencode "username=$admin_user" --data-urlencode "password@$work/admin"
fi
until_true "the cluster is healthy" healthy /pools/default

call GET "/pools/default/buckets/$bucket"
if [ "$status" != 200 ]; then
	say "making bucket $bucket"
	until_true "bucket $bucket is made" made POST /pools/default/buckets --data "name=$bucket" --data bucketType=couchbase \
		--data storageBackend=couchstore \
		--data "ramQuota=$bucket_mb" --data "replicaNumber=$replicas" --data evictionPolicy=fullEviction --data flushEnabled=0
fi
until_true "bucket $bucket is healthy" healthy "/pools/default/buckets/$bucket"

scopes=/pools/default/buckets/$bucket/scopes
[ "$scope" = _default ] || until_true "scope $scope is made" made POST "$scopes" --data "name=$scope"
[ "$collection" = _default ] ||
	until_true "collection $collection is made" made POST "$scopes/$scope/collections" --data "name=$collection"

# Collection-level roles require the Enterprise Edition. The Community Edition's narrowest role covers a whole bucket.
call GET /pools
if grep -q '"isEnterprise" *: *true' "$work/answer"; then
	where=[$bucket:$scope:$collection]
	roles=data_reader$where,data_writer$where
else
	roles=bucket_full_access[$bucket]
fi
until_true "user $store_user is made" made PUT "/settings/rbac/users/local/$store_user" \
	--data-urlencode "roles=$roles" --data-urlencode "password@$work/store"

can_log_in() {
	status=$(curl --silent --max-time 30 --config "$work/as-store" --output "$work/answer" --write-out '%{http_code}' \
		"$url/whoami") || true
	[ "$status" = 200 ]
}
until_true "user $store_user can log in" can_log_in

# The data service learns of a user a moment after the REST API, which does not say when. So log in to it.
bytes() { # NUMBER…
	for byte; do printf '%b' "\\0$(printf %o "$byte")"; done
}
header() { # OPCODE KEY-LENGTH BODY-LENGTH: prints a request header of the memcached binary protocol
	bytes 128 "$1" 0 "$2" 0 0 0 0 0 0 $(($3 / 256)) $(($3 % 256)) 0 0 0 0 0 0 0 0 0 0 0 0
}
can_open_bucket() {
	call GET "/pools/default/buckets/$bucket"
	port=$(sed -n 's/.*"direct" *: *\([0-9]*\).*/\1/p' "$work/answer")
	host=$(echo "${url#*://}" | sed 's/:[0-9]*$//')
	printf 'PLAIN\000%s\000' "$store_user" | cat - "$work/store" >"$work/sasl"
	{
		header 33 5 "$(wc -c <"$work/sasl")" # SASL_AUTH
		cat "$work/sasl"
		header 137 ${#bucket} ${#bucket} # SELECT_BUCKET
		printf %s "$bucket"
		header 7 0 0 # QUIT
	} | curl --silent --max-time 5 --noproxy '*' "telnet://$host:$port" | od -An -v -tx1 | tr -d ' \n' >"$work/answer"
	grep -q 8189000000000000 "$work/answer" # SELECT_BUCKET has succeeded
}
case $url in
https://*) ;; # the check would send the password without TLS
*) until_true "the data service accepts user $store_user" can_open_bucket ;;
esac
say "ready: bucket $bucket, collection $scope.$collection, user $store_user with $roles"
