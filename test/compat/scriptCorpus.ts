/** Scripts that must get the same reply as from Redis. Each has the key `k` and two arguments. */

/** One script per line. An indented line continues the one before it. */
const lines = (text: TemplateStringsArray): string[] =>
  text.raw.join('').trim().replaceAll('\n  ', ' ').split('\n');

const CONVERSIONS = lines`
return
return {KEYS, ARGV, #ARGV[2]}
return {true, false, 1.9, -1.9, 2^53, 2^62, 1e30, 0/0, type, 'x', nil, 1}
return {{double=1.5}, {double=1/0}, {map={a=1}}, {set={a=1}}, {ok='fine'}, {err='E x'}}
return {verbatim_string={format='txt', string='x'}}
return {ok='a\r\nb'}
return {err='foo'}
return {err=1, ok=2, 3}
return setmetatable({}, {__index=function() error('x') end})
return {10/2, tostring(10/2), tostring(2^53), 1e15 .. '', tonumber('0x10'), _VERSION}
redis.setresp(3) return {true, false}
local r={} for i,n in ipairs{0.1,1e15,1e17,1e20,2^53-1,2^62,1e-7,1/0,1/3,-5} do
  r[i]=redis.call('echo',n) end return r
return redis.call('echo', -tonumber('0'))
redis.call('set', 'k', ARGV[2]) return redis.call('get', 'k')
return {redis.call('set','k',1), redis.call('get','no') == false, redis.call('type','k').ok}
redis.setresp(3) return redis.call('get','no') == nil
redis.call('hset','k','a',1) return redis.call('hgetall','k')
redis.setresp(3) redis.call('hset','k','a',1) return redis.call('hgetall','k')
redis.setresp(3) redis.call('sadd','k','a') return redis.call('smembers','k')
redis.call('zadd','k',1.5,'a') return {redis.call('zscore','k','a'),
  redis.call('zrange','k',0,-1,'withscores')}
redis.setresp(3) redis.call('zadd','k',1.5,'a') return {redis.call('zscore','k','a'),
  redis.call('zrange','k',0,-1,'withscores')}
return {redis.call('lpop','k',2), redis.call('mget','a','b')}
return {#redis.call('TIME'), type(redis.call('time')[1]), redis.call('ping'),
  redis.call('select',0)}
return {redis.sha1hex(''), redis.sha1hex(ARGV[2]), redis.replicate_commands(), redis.LOG_WARNING}
return redis.log(redis.LOG_DEBUG, 'a')
return {redis.REPL_NONE, redis.REPL_AOF, redis.REPL_REPLICA, redis.REPL_SLAVE, redis.REPL_ALL}
for _,flags in ipairs{3, 3.9, -0.5, 'x', 0} do redis.set_repl(flags) end
  return {redis.call('incr','k'), redis.set_repl(redis.REPL_ALL)}
local a,b,c=redis.REDIS_VERSION:match('^(%d+)%.(%d+)%.(%d+)$')
  return redis.REDIS_VERSION_NUM - (a*65536 + b*256 + c)
local r={redis.call('dbsize')} for i,c in ipairs{{'set','k',1}, {'set','k',2}, {'sadd','s',1},
  {'get','no'}, {'rename','k','s'}, {'del','no'}, {'del','s'}} do
  redis.call(unpack(c)) r[i+1]=redis.call('dbsize') end return r
return coroutine.wrap(function() coroutine.yield(redis.call('incr','k')) end)()
local t={3,1,2} table.insert(t,0) table.sort(t) return {t, ('a,b'):gsub(',', ';'),
  loadstring('return 7')()}
return string.format('%d %5x %s %%d %-15d| %+015d %#X %.14d %i %d %x', 2^53, 2^40, 1, 2^33, -2^33,
  2^35+10, 2^33, -1.5, 7, -1)
return ('%d:%5.2f:%q'):format('1800000000000', 1/3, 'a"')
`;

const ERRORS = lines`
return x
x = 1
redis.x = 1
string.rep = nil
rawset(_G, 'x', 1)
setmetatable(_G, {})
getmetatable('').__index = 1
return +
error('a')
error('a', 0)
error({err='X b'})
error({})
error()
error(true)
error(5)
return nil + 1
return redis.call()
return redis.call('nope')
return redis.call('get')
return redis.call('get', {})
return redis.call('multi')
return redis.call('eval', 'return 1', 0)
return redis.call('incrby', 'k', 'x')
return redis.pcall('incrby', 'k', 'x')
return {redis.pcall('nope'), redis.pcall('get').err}
redis.call('lpush', 'k', 1) return redis.call('get', 'k')
return {pcall(redis.call, 'incrby', 'k', 'x')}
return {pcall(error, {err='X y'})}
return {xpcall(function() redis.call('nope') end, type)}
return {redis.error_reply('foo'), redis.error_reply('-foo bar'), redis.error_reply(''),
  redis.error_reply(1)}
return {redis.status_reply('a b'), redis.status_reply()}
return redis.sha1hex()
return redis.setresp(4)
return redis.setresp()
return redis.set_repl()
return redis.set_repl(1, 2)
return redis.set_repl(4)
return redis.set_repl(-1)
return redis.set_repl(0/0)
return redis.call('dbsize', 1)
return redis.log(1)
return redis.log(9, 'a')
return redis.log('a', 'a')
return string.format('%d', 'x')
return table.insert(1, 1)
return loadstring(string.dump(function() end))
`;

const LIBRARIES = lines`
return cjson.encode({1, nil, 3, 'a/\127\1\n"\\', {}, {a=1e15}, 0.1, 2^53, cjson.null, ARGV[2],
  true})
return cjson.encode({[1.5]=1})
return cjson.encode({[100]=1})
return cjson.encode(0/0)
return cjson.encode(type)
return cjson.encode({[true]=1})
return cjson.encode()
return {select(2, xpcall(function() cjson.encode({1, type}) end, cjson.encode)), cjson.encode(2)}
return {cjson.decode(12), pcall(cjson.decode, '1\0x')}
local t={} t[1]=t return cjson.encode(t)
return cjson.encode(cjson.decode(' [1, -2.5e3, "\\u00e9\\ud83d\\ude00\\u0000\\/é", {"a": [null,
  false]}, []] '))
return {cjson.decode('null') == cjson.null, cjson.decode('0x10'), tostring(cjson.decode('-inf'))}
local r={} for i,s in ipairs{'', '{a', '[1,]', '[1 2]', '{"a" 1}', '{"a":1 2', '1 2', '"a', '"\\x"',
  '"\\ud800"', 'tru', '-', '{"a":1,}'} do r[i]=select(2, pcall(cjson.decode, s)) end return r
return cjson.decode(('['):rep(1001))
return {bit.band(255,15,7), bit.bor(1,2^31), bit.bxor(5,1), bit.bnot(0), bit.tobit(2^40+1),
  bit.tobit(2.5), bit.tobit(-1.5)}
return {bit.lshift(1,33), bit.rshift(-1,28), bit.arshift(-256,4), bit.rol(0x12345678,12),
  bit.ror(0x12345678,12), bit.rol(5,0), bit.bswap(0x12345678)}
return {bit.tohex(255), bit.tohex(255,-4), bit.tohex(-1,2), bit.tohex(1,0), bit.tohex(1,20)}
return bit.band('x')
return cmsgpack.pack({}, {a=1}, 1.5, 0.1, 2^40, -2^40, 'x', true, {1,2}, nil, ARGV[2], 1/0, {[2]=1})
return cmsgpack.pack(127, 128, 255, 256, 65535, 65536, 2^32-1, 2^32, -32, -33, -128, -129, -32768,
  -32769, -2^31, -2^31-1)
local t={} for i=1,20 do t[i]=('x'):rep(i*15) end return cmsgpack.pack(t)
local t={} t[1]=t return cmsgpack.pack(t)
return cjson.encode({cmsgpack.unpack(cmsgpack.pack({a={1,-200,2^40,-2^40,0.1,1.5}}, ARGV[2], false,
  ('x'):rep(300)))})
return {unpack({1,2,3}, 2), unpack({1,2,3}, nil, 2)}
return {unpack({1,2,3}, '2', 2.5)}
return unpack({}, 1, 8001)
return unpack({}, 'x')
return unpack(1)
return {redis.pcall('memory'), redis.pcall('memory', 'usage'), redis.pcall('memory', 'x')}
return (function(a, b, ...) return {a, select('#', ...), ...} end)(1, 2, 3, 4)
return cmsgpack.unpack('\146')
return cmsgpack.unpack('\193')
return cmsgpack.pack()
`;

const SEVERAL_LINES = [
  'local function f()\n  return redis.call("nope")\nend\nf()',
  '#!lua\n\nerror("x")',
  '#!lua flags=no-writes,allow-oom\nreturn redis.call("set", "k", 1)',
  '#!lua flags=x\nreturn 1',
  '#!lua a=b\nreturn 1',
  '#!js\nreturn 1',
  '#!lua',
];

export const SCRIPT_CORPUS = [...CONVERSIONS, ...ERRORS, ...LIBRARIES, ...SEVERAL_LINES];
