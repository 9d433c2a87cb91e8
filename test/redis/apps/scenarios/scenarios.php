<?php
// Scenarios for Laravel, Symfony and phpredis. test/e2e/redis/scenarios_test.go describes the protocol.
// Usage: php scenarios.php SCENARIO phpredis|predis

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter};
use Symfony\Component\Lock\{LockFactory, Store};
use Symfony\Component\RateLimiter\{RateLimiterFactory, Storage\CacheStorage};
use Symfony\Component\Semaphore;

foreach (['Illuminate/Cache', 'Illuminate/Container', 'Illuminate/Redis', 'Predis', 'Symfony/Component/Cache',
    'Symfony/Component/Lock', 'Symfony/Component/RateLimiter', 'Symfony/Component/Semaphore'] as $package) {
    require_once "$package/autoload.php";
}
ini_set('display_errors', 'stderr');
[, $scenario, $library] = $argv;

function expect(string $what, $got, $want): void
{
    if ($got !== $want) {
        throw new Exception(sprintf('%s = %s, want %s', $what, json_encode($got), json_encode($want)));
    }
}

function connect(int $port)
{
    global $library;
    if ($library == 'predis') {
        return new Predis\Client("tcp://127.0.0.1:$port");
    }
    $redis = new Redis();
    $redis->connect('127.0.0.1', $port);
    return $redis;
}

function laravel(string $id, int ...$ports): void
{
    global $library;
    [$a, $b] = array_map(fn ($port) => new Repository(new RedisStore(
        new RedisManager(null, $library, ['default' => ['host' => '127.0.0.1', 'port' => $port]]), $id)), $ports);
    $a->putMany(['x' => 'one', 'y' => 'two'], 600);
    expect('many', $b->many(['x', 'y', 'z']), ['x' => 'one', 'y' => 'two', 'z' => null]);
    expect('add', [$b->add('x', 'other', 600), $b->add('z', 'three', 600)], [false, true]);

    $a->tags(['people', 'artists'])->put('john', 'John', 600);
    $a->tags(['people', 'authors'])->forever('anne', 'Anne');
    $read = fn ($c) => [$c->tags(['people', 'artists'])->get('john'), $c->tags(['people', 'authors'])->get('anne')];
    expect('tagged values', $read($b), ['John', 'Anne']);
    // A flush also changes the tag's namespace, which would hide a value that it failed to delete.
    $anne = $a->tags(['people', 'authors'])->taggedItemKey('anne');
    expect('stored value', $a->get($anne), 'Anne');
    $b->tags('authors')->flush();
    expect('values after the flush', [...$read($a), $a->get($anne)], ['John', null, null]);

    [$first, $second] = [$a->lock('job', 600), $b->lock('job', 600)];
    expect('lock', [$first->get(), $second->get(), $second->release(), $first->release(), $second->get()],
        [true, false, false, true, true]);
    $attempt = fn ($c) => (new RateLimiter($c))->attempt('login', 2, fn () => true, 600);
    expect('limiter', array_map($attempt, [$a, $b, $a]), [true, true, false]);
}

// pool makes a Symfony cache pool throw the errors that it would otherwise only log.
function pool($pool)
{
    $pool->setLogger(new class extends Psr\Log\AbstractLogger {
        public function log($level, $message, array $context = []): void
        {
            if ($level == 'warning') {
                throw $context['exception'] ?? new Exception($message);
            }
        }
    });
    return $pool;
}

function symfony_cache(string $id, int ...$ports): void
{
    $clients = array_map('connect', $ports);
    [$a, $b] = array_map(fn ($client) => pool(new RedisTagAwareAdapter($client, "$id-tags", 600)), $clients);
    foreach (['john' => ['people', 'artists'], 'anne' => ['people', 'authors']] as $key => $tags) {
        expect('save', $a->save($a->getItem($key)->set($key)->tag($tags)), true);
    }
    $read = fn ($pool) => [$pool->getItem('john')->get(), $pool->getItem('anne')->get()];
    expect('tagged values', $read($b), ['john', 'anne']);
    expect('invalidateTags', $b->invalidateTags(['authors']), true);
    expect('values after invalidateTags', $read($a), ['john', null]);
    // deleteItem does not log a broken connection, so it gets a second try.
    expect('deleteItem', [$a->deleteItem('john') || $a->deleteItem('john'), ...$read($b)], [true, null, null]);

    [$a, $b] = array_map(fn ($client) => pool(new RedisAdapter($client, "$id-plain", 600)), $clients);
    $other = pool(new RedisAdapter($clients[0], "$id-other", 600));
    $other->save($other->getItem('kept')->set(1));
    $keys = array_map(fn ($i) => "key$i", range(1, 30));
    foreach ($a->getItems($keys) as $item) {
        $a->saveDeferred($item->set(1));
    }
    $hits = fn ($pool) => count(array_filter([...$pool->getItems($keys)], fn ($item) => $item->isHit()));
    expect('commit, hits', [$a->commit(), $hits($b)], [true, 30]);
    expect('clear, hits, other pool', [$b->clear(), $hits($a), $other->hasItem('kept')], [true, 0, true]);
}

function symfony_lock(string $id, int ...$ports): void
{
    $clients = array_map('connect', $ports);
    $factories = array_map(fn ($client) => new LockFactory(new Store\RedisStore($client)), $clients);
    [$a, $b] = array_map(fn ($factory) => $factory->createLock($id, 600, false), $factories);
    expect('acquire', [$a->acquire(), $b->acquire(), $b->acquireRead()], [true, false, false]);
    $a->refresh();
    expect('isAcquired', [$a->isAcquired(), $b->isAcquired()], [true, false]);
    $a->release();
    expect('shared lock', [$b->acquireRead(), $a->acquireRead(), $a->acquire()], [true, true, false]);
    $b->release();
    expect('promotion', $a->acquire(), true);
    $a->release();

    foreach (['fixed_window', 'sliding_window', 'token_bucket'] as $policy) {
        $config = ['id' => $id, 'policy' => $policy, 'limit' => 2] +
            ($policy == 'token_bucket' ? ['rate' => ['interval' => '1 hour']] : ['interval' => '1 hour']);
        $consume = fn ($i) => (new RateLimiterFactory($config, new CacheStorage(pool(new RedisAdapter($clients[$i]))),
            $factories[$i]))->create($policy)->consume()->isAccepted();
        expect($policy, array_map($consume, [0, 1, 0]), [true, true, false]);
    }
}

function symfony_semaphore(string $id, int ...$ports): void
{
    $create = fn ($port, $weight) => (new Semaphore\SemaphoreFactory(new Semaphore\Store\RedisStore(connect($port))))
        ->createSemaphore($id, 3, $weight);
    [$a, $b, $c] = array_map($create, [...$ports, $ports[0]], [2, 1, 1]);
    expect('acquire', [$a->acquire(), $b->acquire(), $c->acquire()], [true, true, false]);
    $a->refresh();
    $b->release();
    expect('acquire after release', [$c->acquire(), $b->acquire()], [true, false]);
    $a->release();
    $c->release();
}

function scan(string $id, int ...$ports): void
{
    [$a, $b] = array_map('connect', $ports);
    $keys = array_map(fn ($i) => "$id:$i", range(100, 199));
    expect('mSet', $a->mSet(array_fill_keys($keys, 1)), true);
    $b->setOption(Redis::OPT_SCAN, Redis::SCAN_RETRY);
    [$cursor, $found] = [null, []];
    while ($page = $b->scan($cursor, "$id:*")) {
        array_push($found, ...$page);
    }
    sort($found);
    expect('keys', array_values(array_unique($found)), $keys);
    expect('del', $a->del($keys), 100);
}

// wordpress flushes a group as the Redis Object Cache plugin does: one script scans with a numeric cursor, and deletes
// keys that it has not declared.
function wordpress(string $id, int ...$ports): void
{
    [$a, $b] = array_map('connect', $ports);
    $posts = array_map(fn ($i) => "$id:posts:$i", range(1, 30));
    expect('mSet', $a->mSet(array_fill_keys([...$posts, "$id:users:1"], 1)), true);
    $deleted = $b->eval("
        local cursor, deleted = 0, 0
        repeat
            local page = redis.call('SCAN', cursor, 'MATCH', '$id:posts:*')
            for _, key in pairs(page[2]) do deleted = deleted + redis.call('del', key) end
            cursor = tonumber(page[1])
        until cursor == 0
        return deleted");
    expect('flush, error', [$deleted, $b->getLastError()], [30, null]);
    expect('remaining keys', [$a->exists($posts), $a->del("$id:users:1")], [0, 1]);
}

while ($line = fgets(STDIN)) {
    try {
        $scenario(...explode(' ', trim($line)));
        echo "ok\n";
    } catch (Throwable $error) {
        for (; $error; $error = $error->getPrevious()) {
            echo get_class($error), ': ', strtr($error->getMessage(), "\n", ' '), '; ';
        }
        echo "\n";
    }
}
