# Dalli, the client of Rails, which speaks the binary protocol: client.rb HOST PORT FILE first|after
require 'dalli'

host, port, path, phase = ARGV
large = File.binread(path)
$checks = 0

def check(got, wanted)
  $checks += 1
  raise "#{got.inspect[0, 200]}, not #{wanted.inspect[0, 200]}" unless got == wanted
end

client = Dalli::Client.new("#{host}:#{port}", value_max_bytes: 1 << 26, socket_timeout: 60,
                                              compress: false)

if phase == 'first'
  object = { 'list' => [1, 2.5, nil] }
  check(!!client.set('dalli-a', object), true)
  check(client.get('dalli-a'), object)
  check(client.get('dalli-absent'), nil)
  check(!!client.add('dalli-a', 'no'), false)
  client.replace('dalli-absent', 'no') # its result does not tell; get_multi below does
  many = (0...200).to_h { |i| ["dalli-m#{i}", i.to_s * i] }
  client.multi { many.each { |key, value| client.set(key, value) } }
  check(client.get_multi(*many.keys, 'dalli-absent'), many)
  client.set('dalli-raw', 'one', 0, raw: true)
  check(!!client.append('dalli-raw', '+'), true)
  check(!!client.prepend('dalli-raw', '-'), true)
  check(client.get('dalli-raw'), '-one+')
  check(client.incr('dalli-n', 7), nil)
  check(client.incr('dalli-n', 7, 0, 5), 5)
  check(client.incr('dalli-n', 7), 12)
  check(client.decr('dalli-n', 20), 0)
  _, cas = client.get_cas('dalli-a')
  check(!!client.set_cas('dalli-a', 'new', cas), true)
  check(!!client.set_cas('dalli-a', 'late', cas), false)
  client.delete_cas('dalli-a', cas)
  check(client.get('dalli-a'), 'new')
  check(!!client.delete('dalli-a'), true)
  check(client.get('dalli-a'), nil)
  check(!!client.set('dalli-large', large, 0, raw: true), true)
  %w[short touched fetched].each { |name| client.set("dalli-#{name}", name, 50) }
  check(client.touch('dalli-touched', 500), true)
  check(client.gat('dalli-fetched', 500), 'fetched')
  check(client.stats.values.first['curr_items'].to_i > 200, true)
else
  check(client.get('dalli-short'), nil)
  check(client.get('dalli-touched'), 'touched')
  check(client.get('dalli-fetched'), 'fetched')
end
check(client.get('dalli-large').b, large)
puts "dalli: #{$checks} checks"
