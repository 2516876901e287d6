<?php
// PHP's sessions through phpredis, without and with locking. The argument is the server's port.
require __DIR__ . '/expect.php';

$redis = new Redis();
$redis->connect('127.0.0.1', $argv[1]);
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$argv[1]");
foreach ([0, 1] as $locking) {
    ini_set('redis.session.locking_enabled', $locking);
    session_start();
    $key = 'PHPREDIS_SESSION:' . session_id();
    expect([$_SESSION, $redis->exists($key . '_LOCK')], [[], $locking]);
    $_SESSION['user'] = 'ada';
    session_write_close();
    expect([$redis->keys('*'), $redis->get($key), $redis->ttl($key) > 0], [[$key], 'user|s:3:"ada";', true]);

    $_SESSION = [];
    session_start();
    expect($_SESSION, ['user' => 'ada']);
    expect([session_destroy(), $redis->keys('*')], [true, []]);
}
echo "passed\n";
