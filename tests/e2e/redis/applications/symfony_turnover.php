<?php
// Saves tagged pages, of which a few are read all the time, and then invalidates their tags. The
// arguments are the server's port, the number of this round, and how many pages it saves.
require __DIR__ . '/expect.php';
require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter};

[, $port, $round, $count] = $argv;
$cache = new RedisTagAwareAdapter(RedisAdapter::createConnection("redis://127.0.0.1:$port"));
$save = fn($name, $tags) => expect($cache->save($cache->getItem($name)->set(random_bytes(30000))->tag($tags)), true);
$popular = array_map(fn($n) => "product$n", range(0, 19));
$cached = fn($names) => array_values(array_filter($names, fn($name) => $cache->getItem($name)->isHit()));

// The last round saved these, and the server has been killed since.
expect(count($cached($popular)), $round > 0 ? 20 : 0);
expect($cache->invalidateTags(['products']), true);
expect($cached($popular), []);
foreach ($popular as $name) {
    $save($name, ['products']);
}
$names = array_map(fn($n) => "search$round-$n", range(0, $count - 1));
foreach ($names as $n => $name) {
    $save($name, ['searches', 'topic' . $n % 7]);
    if ($n % 20 === 0) {
        expect($cached($popular), $popular);
    }
}
expect($cache->invalidateTags(array_map(fn($n) => "topic$n", range(0, 3))), true);
foreach ($cached($names) as $name) {
    expect(explode('-', $name)[1] % 7 > 3, true);
}
echo "passed\n";
