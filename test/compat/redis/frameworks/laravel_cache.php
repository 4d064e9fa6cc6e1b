<?php
// Laravel's cache and sessions with phpredis, configured as in a new application.
require __DIR__ . '/check.php';
foreach (['Cache', 'Config', 'Container', 'Redis', 'Session'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

use Illuminate\Cache\CacheManager;
use Illuminate\Config\Repository;
use Illuminate\Container\Container;
use Illuminate\Redis\RedisManager;
use Illuminate\Session\SessionManager;

function application(string $url): Container
{
    $app = new Container();
    $store = ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'default'];
    $app['config'] = new Repository([
        'cache' => ['default' => 'redis', 'prefix' => 'laravel_cache', 'stores' => ['redis' => $store]],
        'session' => ['driver' => 'redis', 'lifetime' => 120, 'cookie' => 'laravel_session'],
    ]);
    $server = ['host' => parse_url($url, PHP_URL_HOST), 'port' => parse_url($url, PHP_URL_PORT)];
    $app['redis'] = new RedisManager($app, 'phpredis', [
        'options' => ['cluster' => 'redis', 'prefix' => 'laravel_database_'],
        'default' => $server + ['database' => '0'],
        'cache' => $server + ['database' => '1'],
    ]);
    $app['cache'] = new CacheManager($app);
    return $app;
}

function session(string $url, ?string $id = null)
{
    $session = (new SessionManager(application($url)))->driver();
    $session->setId($id);
    $session->start();
    return $session;
}

$session = session($argv[1]);
$session->put('user', 7);
$session->save();

[$first, $second] = [application($argv[1])['cache'], application($argv[2])['cache']];
$values = [];
foreach (range(1, 300) as $n) {
    $values["user:$n"] = ['id' => $n];
}
check(true, $first->putMany($values, 600));
check($values, $second->many(array_keys($values)));
check(true, $first->add('count', 1, 600));
check(false, $second->add('count', 5, 600));
check(3, $second->increment('count', 2));

$lock = $first->lock('lock', 600);
check(true, $lock->get());
check(false, $second->lock('lock', 600)->get());
check(true, $lock->release());

$first->tags(['people', 'artists'])->put('ann', 'a', 600);
$first->tags(['people', 'authors'])->forever('bob', 'b');
check('b', $second->tags(['people', 'authors'])->get('bob'));
$second->tags('authors')->flush();
check(null, $first->tags(['people', 'authors'])->get('bob'));
check('a', $first->tags(['people', 'artists'])->get('ann'));

$first->flush();
check(null, $second->get('user:1'));
check(7, session($argv[2], $session->getId())->get('user'));
