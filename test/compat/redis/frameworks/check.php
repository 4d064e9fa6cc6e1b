<?php
// These libraries report many failures only as warnings.
set_error_handler(
    fn ($level, $message, $file, $line) => throw new ErrorException($message, 0, $level, $file, $line),
    E_ALL & ~E_DEPRECATED,
);

function check(mixed $expected, mixed $actual): void
{
    if ($expected !== $actual) {
        throw new Exception('expected ' . json_encode($expected) . ', got ' . json_encode($actual));
    }
}
