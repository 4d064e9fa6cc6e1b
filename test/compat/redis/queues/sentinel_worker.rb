# A job for `sidekiq --require`, which finds its node through Sentinel.
require "sidekiq"

sentinels = ENV.fetch("SENTINEL_PORTS").split(",").map do |port|
  { host: "127.0.0.1", port: port.to_i, password: ENV.fetch("REDIS_PASSWORD") }
end
Sidekiq.configure_server do |config|
  config.redis = { url: "redis://orlop-db2/2", sentinels:, password: ENV.fetch("REDIS_PASSWORD") }
end
Redis.silence_deprecations = true

class Echo
  include Sidekiq::Worker

  def perform(text)
    Sidekiq.redis { |redis| redis.set("sidekiq", text) }
  end
end
