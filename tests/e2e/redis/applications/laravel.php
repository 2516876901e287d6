<?php
// Laravel's cache, tags, locks and rate limits. The argument is the server's port.
require __DIR__ . '/expect.php';
require 'Illuminate/Cache/autoload.php';
require 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;

// The prefixes and databases are those of a new project.
$server = ['host' => '127.0.0.1', 'port' => $argv[1]];
$redis = new RedisManager(null, 'phpredis',
    ['options' => ['prefix' => 'laravel_database_'], 'default' => $server, 'cache' => $server + ['database' => 1]]);
$cache = new Repository((new RedisStore($redis, 'laravel_cache', 'cache'))->setLockConnection('default'));

$page = ['body' => implode(',', range(1, 100000))];
expect([$cache->add('page', $page, 900), $cache->add('page', 'other', 900)], [true, false]);
expect($cache->remember('page', 900, fn() => 'missed'), $page);
expect($cache->putMany(['a' => 'one', 'b' => [2]], 900), true);
expect($cache->many(['a', 'b', 'c']), ['a' => 'one', 'b' => [2], 'c' => null]);
expect([$cache->increment('visits', 5), $cache->decrement('visits')], [5, 4]);

[$staff, $guests] = [$cache->tags(['people', 'staff']), $cache->tags(['people', 'guests'])];
$staff->put('ada', 'A', 900);
$staff->forever('bob', 'B');
$guests->put('eve', 'E', 900);
expect([$staff->get('ada'), $staff->get('bob')], ['A', 'B']);
$cache->tags('staff')->flush();
expect([$staff->get('ada'), $staff->get('bob'), $guests->get('eve')], [null, null, 'E']);
expect(array_map(fn($name) => count($redis->connection('cache')->keys("*:$name")), ['ada', 'bob', 'eve']), [0, 0, 1]);

[$mine, $theirs] = [$cache->lock('job', 900), $cache->lock('job', 900)];
expect([$mine->get(), $theirs->get(), $theirs->release(), $mine->release(), $theirs->get()], [true, false, false, true, true]);

$limiter = new RateLimiter($cache);
foreach ([true, true, false] as $allowed) {
    expect($limiter->attempt('login', 2, fn() => true, 900), $allowed);
    expect($redis->throttle('api')->allow(2)->every(900)->block(0)->then(fn() => true, fn() => false), $allowed);
}
$alone = fn($job) => $redis->funnel('report')->limit(1)->releaseAfter(900)->block(0)->then($job, fn() => 'busy');
expect([$alone(fn() => [$alone(fn() => 'ran')]), $alone(fn() => 'ran')], [['busy'], 'ran']);

$cache->flush();
expect([$cache->has('page'), $mine->get()], [false, false]);
echo "passed\n";
