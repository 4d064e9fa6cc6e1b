<?php
// The Redis transport of Symfony Messenger, which uses a consumer group.
require __DIR__ . '/check.php';
require_once 'Symfony/Component/Messenger/autoload.php';
require_once 'Symfony/Component/Messenger/Bridge/Redis/autoload.php';

use Symfony\Component\Messenger\Bridge\Redis\Transport\Connection;

$options = ['delete_after_ack' => true, 'claim_interval' => 0];
$first = Connection::fromDsn("$argv[1]/messages/group/first", $options);
$second = Connection::fromDsn("$argv[2]/messages/group/second", $options);
$bodyOf = fn ($message) => json_decode($message['data']['message'], true)['body'];

$first->setup();
check(null, $second->get());
foreach (['a', 'b', 'c'] as $body) {
    $first->add($body, []);
}
[$a, $b] = [$first->get(), $second->get()];
check(['a', 'b'], [$bodyOf($a), $bodyOf($b)]);
$second->ack($b['id']);
$second->reject($second->get()['id']);
check(null, $second->get());

// The first consumer never acknowledges its message, so another claims it.
$third = Connection::fromDsn("$argv[2]/messages/group/third", $options + ['redeliver_timeout' => 0]);
check('a', $bodyOf($third->get()));
$third->ack($a['id']);

$first->add('later', [], 50);
while (($delayed = $second->get()) === null);
check('later', $bodyOf($delayed));
$second->ack($delayed['id']);
check(null, $third->get());
$first->cleanup();
