<?php
// Like count.py, with phpredis. It leaves it to the application to ask Sentinel again after an error.
[, $mode, $password] = $argv;
$ports = array_slice($argv, 3);

function connect(string $mode, string $password, array $ports): Redis|RedisCluster
{
    if ($mode != 'sentinel') {
        return new RedisCluster(null, array_map(fn ($port) => "127.0.0.1:$port", $ports), 20, 20, false, $password);
    }
    $sentinel = new RedisSentinel('127.0.0.1', (int) $ports[array_rand($ports)], 20, null, 0, 20, $password);
    [$host, $port] = $sentinel->getMasterAddrByName('mymaster') ?: throw new RedisException('no master');
    $client = new Redis();
    $client->connect($host, (int) $port);
    $client->auth($password);
    return $client;
}

for ($client = null, $number = 0;; $number = ($number + 1) % 8) {
    try {
        $client ??= connect($mode, $password, $ports);
        $value = $client->incr("phpredis$number") ?: throw new RedisException($client->getLastError());
        echo "phpredis$number $value\n";
    } catch (RedisException | RedisClusterException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
        $client = $mode == 'sentinel' ? null : $client;
    }
    usleep(20000);
}
