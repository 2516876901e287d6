# Like count.py, with redis-rb.
require "redis"

mode, password, *ports = ARGV
$stdout.sync = true
client = if mode == "sentinel"
           Redis.new(url: "redis://mymaster", password: password,
                     sentinels: ports.map { { host: "127.0.0.1", port: _1.to_i, password: password } })
         else
           Redis.new(cluster: ports.map { "redis://127.0.0.1:#{_1}" }, password: password)
         end
(0...8).cycle do |number|
  puts "redis-rb#{number} #{client.incr("redis-rb#{number}")}"
# redis-rb 4.8 passes on a reset during its connect, which the kill of any server can cause.
rescue Redis::BaseError, Errno::ECONNRESET => e
  warn e
ensure
  sleep 0.02
end
