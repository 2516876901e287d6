<?php
// PHP's sessions at their defaults, which use the binary protocol and a lock:
// session.php HOST PORT FILE first|after
[, $host, $port, $path, $phase] = $argv;
$checks = 0;

function check($got, $wanted)
{
    global $checks;
    $checks++;
    if ($got !== $wanted) {
        fprintf(STDERR, "check %d: %.200s\n", $checks, var_export($got, true));
        exit(1);
    }
}

function resume($id)
{
    session_id($id);
    check(session_start(), true);
    return $_SESSION;
}

set_error_handler(fn ($number, $text) => check($text, 'no warning'));
ini_set('session.save_handler', 'memcached');
ini_set('session.save_path', "$host:$port");
check((bool) ini_get('memcached.sess_binary_protocol'), true);
$wanted = ['user' => 'anna', 'note' => "\r\nflush_all\r\n", 'large' => file_get_contents($path)];

if ($phase === 'first') {
    foreach (['kept', 'ended'] as $id) {
        check(resume($id), []);
        $_SESSION = $wanted;
        check(session_write_close(), true);
    }
    check(resume('ended'), $wanted);
    check(session_destroy(), true);
}
foreach (['kept' => $wanted, 'ended' => []] as $id => $contents) {
    check(resume($id), $contents);
    check(session_write_close(), true);
}
print "php-session: $checks checks\n";
