# Rails's RedisCacheStore. The argument is the server's port.
require "active_support"
require "active_support/cache/redis_cache_store"

def expect(got, wanted)
  raise "got #{got.inspect[0, 300]}, expected #{wanted.inspect[0, 300]}" unless got == wanted
end

# The default handler turns an error into a miss.
options = {url: "redis://127.0.0.1:#{ARGV[0]}", connect_timeout: 60, read_timeout: 60, write_timeout: 60,
           error_handler: ->(exception:, **) { raise exception }}
cache = ActiveSupport::Cache::RedisCacheStore.new(**options)
shop = ActiveSupport::Cache::RedisCacheStore.new(namespace: "shop", **options)

page = {body: Random.new(1).bytes(3_000_000)}
cache.fetch("page", expires_in: 900) { page }
expect cache.fetch("page") { "missed" }, page
expect cache.write("page", "other", unless_exist: true), false
cache.write_multi({"user/1" => 1, "user/2" => [2]})
expect cache.fetch_multi("user/1", "user/2", "user/3") { "new" }.values, [1, [2], "new"]
expect [cache.increment("visits", 5, expires_in: 900), cache.decrement("visits")], [5, 4]
%w[page visits].each { |key| expect cache.redis.with { |redis| redis.ttl(key) }.between?(1, 900), true }
cache.delete_matched("user/*")
expect cache.read_multi("user/1", "user/2", "user/3", "page").keys, ["page"]

shop.write("page", "cart")
expect shop.read("page"), "cart"
shop.clear
expect [shop.exist?("page"), cache.exist?("page")], [false, true]
cache.clear
expect cache.exist?("page"), false
puts "passed"
