#!/bin/sh
# redis-rb 4.8.0 raises a sentinel's IDONTKNOW, and does not ask the next sentinel, as it does after
# a null. Predis does the opposite, so no reply makes both of them move on.
# Needs Debian's ruby-redis.
#
# Output seen:
#   null: the second sentinel was asked
#   IDONTKNOW: Redis::CommandError
set -eu
seen=$(/usr/bin/ruby <<'END'
require "redis"
require "socket"

def sentinel
  server = TCPServer.new("127.0.0.1", 0)
  Thread.new { server.accept.then { |client| client.readpartial(999) && client.write(yield) } }
  { host: "127.0.0.1", port: server.addr[1] }
end

{ "null" => "*-1\r\n", "IDONTKNOW" => "-IDONTKNOW no master\r\n" }.each do |name, reply|
  asked = false
  sentinels = [sentinel { reply }, sentinel { (asked = true) && "*-1\r\n" }]
  Redis.new(url: "redis://m", sentinels:, reconnect_attempts: 0).ping
rescue Redis::BaseError => error
  puts "#{name}: #{asked ? "the second sentinel was asked" : error.class}"
end
END
)
printf '%s\n' "$seen"
[ "$seen" = 'null: the second sentinel was asked
IDONTKNOW: Redis::CommandError' ]
