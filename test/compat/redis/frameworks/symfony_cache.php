<?php
// Symfony's RedisTagAwareAdapter with phpredis.
require __DIR__ . '/check.php';
require_once 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

[$first, $second] = array_map(
    fn ($url) => new RedisTagAwareAdapter(RedisAdapter::createConnection($url), 'app'),
    array_slice($argv, 1),
);
$keys = array_map(fn ($n) => "user.$n", range(0, 99));
$hits = fn ($cache) => count(array_filter([...$cache->getItems($keys)], fn ($item) => $item->isHit()));

foreach ($keys as $n => $key) {
    $first->saveDeferred($first->getItem($key)->set($n)->tag(['users', $n % 2 ? 'odd' : 'even']));
}
check(true, $first->commit());
check(100, $hits($second));
check(7, $second->get('user.7', fn () => 0));

check(true, $second->invalidateTags(['odd']));
check(50, $hits($first));
check(true, $first->deleteItems(['user.0', 'user.2']));
check(48, $hits($second));
check(true, $second->clear());
check(0, $hits($first));
