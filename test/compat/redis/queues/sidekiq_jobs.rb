# The jobs, which `sidekiq --require` loads. As a program, it enqueues them and checks the results.
require "sidekiq"
require "sidekiq/api"

# The default gives up after 5 s, which a busy machine can take.
REDIS = { url: ENV.fetch("REDIS_URL"), network_timeout: 120 }
Sidekiq.configure_client { |config| config.redis = REDIS }
Sidekiq.configure_server { |config| config.redis = REDIS }
Sidekiq.options[:poll_interval_average] = 0.1
Redis.silence_deprecations = true

class Double
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.rpush("doubled", 2 * number) }
  end
end

class Delayed
  include Sidekiq::Worker

  def perform
    Sidekiq.redis { |redis| redis.rpush("delayed", Time.now.to_f) }
  end
end

class Flaky
  include Sidekiq::Worker

  def perform
    raise "not yet" if Sidekiq.redis { |redis| redis.incr("attempts") } == 1
  end
end

class Failing
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform
    raise "broken"
  end
end

return unless $PROGRAM_NAME == __FILE__

def check(expected, actual)
  raise "expected #{expected.inspect}, got #{actual.inspect}" unless expected == actual
end

def wait_until
  sleep 0.05 until yield
end

# From its first heartbeat on, the worker waits for both queues with one BRPOP.
wait_until { Sidekiq::ProcessSet.new.any? }
20.times { |n| Double.set(queue: n.even? ? "default" : "mail").perform_async(n) }
due = Time.now.to_f + 0.5
Delayed.perform_at(due)
Flaky.perform_async
Failing.perform_async

wait_until { Sidekiq::DeadSet.new.size == 1 }
check [%w[Failing broken]], Sidekiq::DeadSet.new.map { |job| [job.klass, job["error_message"]] }

# Sidekiq would retry the job by itself only after 15 s.
wait_until { Sidekiq::RetrySet.new.size == 1 }
Sidekiq::RetrySet.new.retry_all

Sidekiq.redis do |redis|
  wait_until { redis.llen("doubled") >= 20 && redis.llen("delayed") > 0 }
  wait_until { redis.get("attempts") == "2" }
  check (0...20).map { |n| 2 * n }, redis.lrange("doubled", 0, -1).map(&:to_i).sort
  check [true], redis.lrange("delayed", 0, -1).map { |time| time.to_f >= due }
end
stats = Sidekiq::Stats.new
check [0, 0, 0, 1], [stats.enqueued, stats.scheduled_size, stats.retry_size, stats.dead_size]
