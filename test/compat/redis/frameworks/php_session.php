<?php
// Counts 20 requests in one session of phpredis, and prints the count that each one saw.
require __DIR__ . '/check.php';

ini_set('session.save_handler', 'redis');
ini_set('session.save_path', str_replace('redis://', 'tcp://', $argv[1]));
ini_set('redis.session.locking_enabled', '1');
ini_set('redis.session.lock_retries', '-1');

$counts = [];
foreach (range(1, 20) as $_) {
    session_id('shared');
    check(true, session_start());
    $counts[] = $_SESSION['count'] = ($_SESSION['count'] ?? 0) + 1;
    check(true, session_write_close());
}
echo json_encode($counts);
