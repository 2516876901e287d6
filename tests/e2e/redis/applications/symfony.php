<?php
// Symfony's cache, tags and locks. The arguments are the server's port and its store mode.
require __DIR__ . '/expect.php';
require 'Symfony/Component/Cache/autoload.php';
require 'Symfony/Component/Lock/autoload.php';

use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter};
use Symfony\Component\Lock\{LockFactory, Store\RedisStore};

$redis = RedisAdapter::createConnection("redis://127.0.0.1:$argv[1]");
[$cache, $other] = [new RedisAdapter($redis, 'app'), new RedisAdapter($redis, 'other')];
$page = ['body' => implode(',', range(1, 100000))];
$cache->saveDeferred($cache->getItem('page')->set($page)->expiresAfter(900));
$cache->saveDeferred($cache->getItem('user')->set('ada'));
expect([$cache->commit(), $other->save($other->getItem('page')->set(1))], [true, true]);
expect([$cache->getItem('page')->get(), $redis->ttl('app:page') > 0], [$page, true]);
expect([$cache->hasItem('user'), $cache->deleteItem('user'), $cache->hasItem('user')], [true, true, false]);
expect([$cache->clear(), $redis->keys('*')], [true, ['other:page']]);

// The adapter refuses to write to a server that may evict its tags.
$tagged = new RedisTagAwareAdapter($redis, 'tagged');
$people = ['ada' => 'staff', 'bob' => 'staff', 'eve' => 'guests', 'joe' => 'guests'];
foreach ($people as $name => $group) {
    expect($tagged->save($tagged->getItem($name)->set($name)->tag(['people', $group])), $argv[2] !== 'cache');
}
if ($argv[2] !== 'cache') {
    expect([$tagged->invalidateTags(['staff']), $tagged->deleteItem('joe')], [true, true]);
    expect(array_map(fn($name) => $tagged->getItem($name)->get(), array_keys($people)), [null, null, 'eve', null]);
    expect([$tagged->invalidateTags(['people', 'guests']), $redis->keys('*')], [true, ['other:page']]);
}

$locks = new LockFactory(new RedisStore($redis));
[$mine, $theirs] = [$locks->createLock('job'), $locks->createLock('job')];
expect([$mine->acquire(), $theirs->acquire(), $theirs->acquireRead()], [true, false, false]);
$mine->refresh(9000);
expect([$mine->isAcquired(), $theirs->isAcquired(), $redis->ttl('job') > 300], [true, false, true]);
$mine->release();
expect([$mine->acquireRead(), $theirs->acquireRead(), $theirs->acquire()], [true, true, false]);
$mine->release();
expect($theirs->acquire(), true);
$theirs->release();
expect($redis->exists('job'), 0);
echo "passed\n";
