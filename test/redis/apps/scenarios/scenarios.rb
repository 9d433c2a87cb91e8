# The scenario for the Rails cache store. test/e2e/redis/scenarios_test.go describes the protocol.
require "active_support"
require "active_support/cache/redis_cache_store"

def expect(what, got, want)
  raise "#{what} = #{got.inspect}, want #{want.inspect}" unless got == want
end

def rails(id, *ports)
  a, b = ports.map do |port|
    ActiveSupport::Cache::RedisCacheStore.new(url: "redis://127.0.0.1:#{port}", namespace: id,
      read_timeout: 60, write_timeout: 60, # a failover can take longer than the default of one second
      reconnect_attempts: 0, error_handler: ->(exception:, **) { throw :result, exception })
  end
  expect "fetch", [a.fetch("page", expires_in: 600) { "one" }, b.fetch("page") { "two" }], %w[one one]
  expect "unless_exist", b.write("page", "two", unless_exist: true), false
  a.write_multi({ "users/1" => 1, "users/2" => 2 })
  expect "read_multi", b.read_multi("users/1", "users/2", "users/3"), { "users/1" => 1, "users/2" => 2 }
  expect "increment", [a, b].map { |cache| cache.increment("hits", 1, expires_in: 600) }, [1, 2]
  b.delete_matched("users/*")
  expect "after delete_matched", a.read_multi("users/1", "users/2", "page"), { "page" => "one" }
  a.clear
  expect "after clear", b.exist?("page"), false
end

$stdout.sync = true
$stdin.each_line do |line|
  # The store rescues whatever its error handler raises, so the handler throws.
  error = catch(:result) do
    rails(*line.split)
  rescue => e
    e
  end
  puts error ? "#{error.class}: #{error.message}".tr("\n", " ") : "ok"
end
