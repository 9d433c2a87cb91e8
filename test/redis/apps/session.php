<?php
// The test application on native PHP sessions. Usage: REDIS=PORT php -S 127.0.0.1:PORT session.php
// /locked enables the Redis extension's session locking; /plain does not.
[, $kind, $action] = explode('/', parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH));

ini_set('display_errors', '0');
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', 'tcp://127.0.0.1:' . getenv('REDIS') . '?prefix=php:');
ini_set('redis.session.locking_enabled', $kind === 'locked' ? '1' : '0');
ini_set('redis.session.lock_expire', '5');
ini_set('redis.session.lock_retries', '500');
ini_set('redis.session.lock_wait_time', '20000');

function check(bool $done): void
{
    if (!$done) {
        http_response_code(500);
        exit;
    }
}

check(session_start());
$name = $_GET['name'] ?? '';
$answer = '';
switch ($action) {
    case 'login':
        check(session_regenerate_id(true));
        $_SESSION['user'] = $_GET['user'];
        break;
    case 'count':
        usleep(1000 * (int) $_GET['work']);
        $answer = $_SESSION[$name] = ($_SESSION[$name] ?? 0) + 1;
        break;
    case 'look':
        $answer = ($_SESSION[$name] ?? 0) . ' ' . ($_SESSION['user'] ?? '');
        break;
    case 'logout':
        check(session_destroy());
        exit;
}
// session_write_close returns true even if saving fails.
set_error_handler(fn($level, $message) => check(!str_contains($message, 'Failed to write session data')), E_WARNING);
session_write_close();
echo $answer;
