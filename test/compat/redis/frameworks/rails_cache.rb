# ActiveSupport's RedisCacheStore, on the database of its guide and on that of Rails' templates.
require "active_support"
require "active_support/cache"

def check(expected, actual)
  raise "expected #{expected.inspect}, got #{actual.inspect}" unless expected == actual
end

# By default the store hides errors, and gives up after a second, which a busy machine can take.
def store(url)
  options = { read_timeout: 120, write_timeout: 120 }
  options[:error_handler] = ->(exception:, **) { raise exception }
  ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url, **options)
end

[0, 1].each do |database|
  first, second = ARGV.map { |url| store("#{url}/#{database}") }
  check 1, first.fetch("page", expires_in: 600) { 1 }
  check 1, second.fetch("page") { 2 }
  check false, second.write("page", 3, unless_exist: true)

  values = (0...300).to_h { |n| ["user/#{n}", { id: n }] }
  first.write_multi(values)
  check values, second.read_multi(*values.keys)
  check 100, second.delete_multi(values.keys.first(100))
  check values, first.fetch_multi(*values.keys) { |key| values[key] }
  check values, second.read_multi(*values.keys)

  check 2, first.increment("count", 2, expires_in: 600)
  check 1, second.decrement("count")
  first.delete_matched("user/*")
  check({}, second.read_multi(*values.keys))
  first.clear
  check nil, second.read("page")
end
