#!/bin/bash
# Runs the test suites of Redis and its client libraries against one klatch node and prints a summary. It exits 1 if the
# failures differ from those listed in suites.txt. Each suite has a timeout. Logs go to bin/redis-suites.
# Usage: suites.sh [SUITE...]
set -u
cd "$(dirname "$0")/../.."
klatch=$PWD/bin/klatch dir=$PWD/bin/redis-suites list=$PWD/test/redis/suites.txt port=${PORT:-27380}
mkdir -p "$dir" && cd "$dir" || exit 1

redis='string incr hash set zset list expire keyspace multi scan protocol scripting pubsub tracking quit other'
modules='github.com/alexedwards/scs/redisstore@v0.0.0-20251002162104-209de6e426de github.com/boj/redistore@v1.4.1 github.com/bsm/redislock@v0.9.4'
[ $# -gt 0 ] || set -- $redis phpredis django redisstore redistore redislock

# require exits unless make tools has unpacked the Debian source package.
require() { # PACKAGE
	[ -d "$1" ] || { echo "The source of $1 is missing. To fetch it, run: make tools ALL=1" >&2; exit 1; }
}

# Each function below runs a suite and prints one line per test: ok, err or skip, followed by the name.

run_redis() { # SUITE
	require redis
	# The test runner calls FUNCTION FLUSH before each file and aborts if it is unsupported. CONFIG SET mostly selects
	# Redis's in-memory encodings, which are irrelevant here.
	sed -i 's/^    r function flush$/    catch {r function flush}/; s/^\( *\)r config set \$param \$val$/\1catch {r config set $param $val}/' redis/tests/support/server.tcl
	sed -i 's/^    \(\[srv \$level "client"\] {\*}\$args\)$/    if {[string match -nocase "config set *" $args]} {catch {\1}} else {\1}/' redis/tests/test_helper.tcl
	# These tests run both as scripts and as functions. klatch does not support functions.
	sed -i 's/^foreach is_eval {0 1} {/foreach is_eval {1} {/' redis/tests/unit/scripting.tcl
	local unit=unit/$1 skip=()
	# klatch has no blocking commands, and their tests would wait for clients to block.
	case $1 in list | zset) skip=(--skiptest '/B(L|R|Z)M?(POP|MOVE)|[Bb]lock|BLOCK') ;; esac
	# These would wait forever: for CLIENT REPLY, for events other than del, expired and set, for Redis's settings that
	# force evictions, and for invalidations of the keys that a script declares but does not read.
	case $1 in
	pubsub) skip=(--skiptest '/Keyspace notifications: (we receive|we can|we are|general|.* events test|new key)|CLIENT REPLY') ;;
	tracking) skip=(--skiptest '/client reply off|BLMOVE|eviction|evacuate|only occurs for scripts') ;;
	esac
	[ -e "redis/tests/$unit.tcl" ] || unit=unit/type/$1
	(cd redis && timeout 300 tclsh tests/test_helper.tcl --host 127.0.0.1 --port "$port" --ignore-encoding --ignore-digest --durable --single "$unit" \
		"${skip[@]}" --tags '-needs:repl -needs:debug -needs:config-maxmemory -needs:config-resetstat -needs:save -needs:reset -needs:pfdebug -slow') 2>&1 |
		sed 's/\x1b\[[0-9;]*m//g' >"$1.log"
	sed -n 's/^\[ok\]: \(.*\) ([0-9]* ms)$/ok \1/p; s/^\[err\]: \(.*\) in tests\/unit.*/err \1/p; t; s/^\[err\]/err/p; s/^\[\(ignore\|skip\)\]: /skip /p' "$1.log"
	grep -q 'The End' "$1.log" || echo 'err (all tests run)'
	[ "$1" != pubsub ] || echo 'config set notify-keyspace-events ""' >"/dev/tcp/127.0.0.1/$port"
}

run_phpredis() {
	require php-redis
	(cd php-redis/redis-5*/tests && sed -i 's/^error_reporting(.*/error_reporting(E_ALL \& ~E_DEPRECATED);/' TestRedis.php &&
		TEST_PHP_ARGS='-d display_errors=0' timeout 300 php -d error_reporting=0 TestRedis.php --nocolors --class Redis --host 127.0.0.1 --port "$port" --test testSession_) >phpredis.log 2>&1
	sed -n 's/^\(test[A-Za-z_]*\) *\[PASSED\]/ok \1/p; s/^\(test[A-Za-z_]*\) *\[FAILED\]/err \1/p; s/^\(test[A-Za-z_]*\) *\[SKIPPED\]/skip \1/p' phpredis.log
	grep -q '^\(All tests passed\|Assertion failed\|Uncaught\)' phpredis.log || echo 'err (all tests run)'
}

run_django() {
	require python-django
	cat >klatch_settings.py <<-END
		from test_sqlite import *
		CACHES = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": "redis://127.0.0.1:$port"}}
	END
	(cd python-django/tests && PYTHONPATH=$dir:$dir/python-django timeout 300 /usr/bin/python3 runtests.py -v 2 --parallel=1 --settings=klatch_settings cache.tests.RedisCacheTests) >django.log 2>&1
	sed -n 's/^\(.*\) \.\.\. ok$/ok \1/p; s/^\(.*\) \.\.\. \(FAIL\|ERROR\)$/err \1/p; s/^\(.*\) \.\.\. skipped.*/skip \1/p' django.log
	grep -q '^Ran ' django.log || echo 'err (all tests run)'
}

run_module() { # NAME
	local module
	module=$(tr ' ' '\n' <<<"$modules" | grep "/$1@")
	rm -rf "$1" && cp -r "$(cd / && go mod download -json "$module" | sed -n 's/.*"Dir": "\(.*\)",/\1/p')" "$1" && chmod -R u+w "$1"
	sed -i "s/:6379/:$port/" "$1"/*_test.go
	(cd "$1" && SCS_REDIS_TEST_DSN=127.0.0.1:$port REDIS_PORT=$port GOFLAGS=-mod=mod timeout 300 go test -count=1 -run '^Test' -v .) >"$1.log" 2>&1
	sed -n 's/^--- PASS: \(.*\) (.*/ok \1/p; s/^--- FAIL: \(.*\) (.*/err \1/p; s/^--- SKIP: \(.*\) (.*/skip \1/p' "$1.log"
	grep -q '^\(ok\|--- FAIL\)' "$1.log" || echo 'err (all tests run)'
}

run() { # SUITE
	case " $redis " in *" $1 "*) run_redis "$1" && return ;; esac
	case $1 in phpredis | django) "run_$1" ;; *) run_module "$1" ;; esac
}

# unexpected prints a suite's unexpected failures and unexpected passes. Test names are not unique.
unexpected() { # SUITE
	local failed
	failed=$(sed -n 's/^err //p' "$1.results" | sort -u)
	comm -23 <(echo "$failed") <(sed -n "s/^$1?\?: //p" "$list" | sort) | sed '/^$/d; s/^/fails: /'
	comm -13 <(echo "$failed") <(sed -n "s/^$1: //p" "$list" | sort) | grep -Fxf <(sed -n 's/^ok //p' "$1.results") | sed 's/^/passes, but is in suites.txt: /'
}

work=$(mktemp -d)
(cd "$work" && exec "$klatch" serve --http 127.0.0.1:0 --admin 127.0.0.1:0 --gossip 127.0.0.1:0 --store memory: --redis-maxmemory 0 --redis "127.0.0.1:$port") >"node-$port.log" 2>&1 &
node=$!
trap 'kill $node; wait $node; rm -rf "$work"' EXIT
for _ in $(seq 100); do (: <"/dev/tcp/127.0.0.1/$port") 2>/dev/null && break; sleep 0.1; done

count() { grep -c "^$1 " "$suite.results"; }
printf '%-12s %7s %7s %7s %7s\n' suite passed failed skipped seconds
status=0
for suite; do
	SECONDS=0
	run "$suite" >"$suite.results"
	wrong=$(unexpected "$suite")
	if [ -n "$wrong" ]; then # some tests are timing-sensitive and can flake on a busy machine
		run "$suite" >"$suite.results"
		wrong=$(comm -12 <(sort <<<"$wrong") <(unexpected "$suite" | sort))
	fi
	[ "$(count ok)" -gt 0 ] || wrong+="${wrong:+$'\n'}no test passed: see $dir/$suite.log"
	printf '%-12s %7s %7s %7s %7s\n' "$suite" "$(count ok)" "$(count err)" "$(count skip)" "$SECONDS"
	[ -z "$wrong" ] || { sed 's/^/  /' <<<"$wrong"; status=1; }
done
exit $status
