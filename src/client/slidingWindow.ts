/**
 * The sliding window of `rateLimit`: a script that keeps a log of the admitted calls in one string.
 * The calls in one 32nd of the window share an entry, which has the time of the last of them. So a
 * key has at most 33 entries whatever the limit, and a call counts for at least a whole window.
 *
 *   value   "\0w" | total cost f64 | entries, oldest first
 *   entry   the node's time in ms f64 | cost f64
 *
 * A refused call is not logged, or a caller that keeps trying would never be admitted again.
 */
import type { Key } from '../protocol/apiTypes.js';
import type { Request } from '../protocol/request.js';
import { callRequest } from './calls/redisCall.js';

/**
 * Replies with the cost that was in the window before this call, and `resetMs`. It replaces a
 * counter, such as that of a fixed window, and no other value. It has no comments because it is
 * sent with each call: its hash would need a second round trip on a node that lacks it.
 */
const SCRIPT = String.raw`
local limit, window, cost = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local log = redis.call('GET', KEYS[1])
if not log or tonumber(log) then log = '\0w' .. struct.pack('<d', 0) end
if log:sub(1, 2) ~= '\0w' or #log % 16 ~= 10 then
  return redis.error_reply('WRONGTYPE the key holds a value that is no rate limit')
end
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local used, at = struct.unpack('<d', log, 3)
while at < #log do
  local ms, spent = struct.unpack('<dd', log, at)
  if ms + window > now then break end
  used, at = used - spent, at + 16
end
log = log:sub(at)
local excess = used + cost - limit
if excess <= 0 and cost > 0 then
  local last, spent = now, 0
  if #log > 0 then last, spent = struct.unpack('<dd', log, #log - 15) end
  if math.floor(last * 32 / window) < math.floor(now * 32 / window) then spent = 0
  else log = log:sub(1, -17) end
  log = log .. struct.pack('<dd', math.max(last, now), spent + cost)
  redis.call('SET', KEYS[1], '\0w' .. struct.pack('<d', used + cost) .. log, 'PX', ARGV[2])
end
for at = 1, #log, 16 do
  local ms, spent = struct.unpack('<dd', log, at)
  excess = excess - spent
  if excess <= 0 then return {used, math.min(window, ms + window - now)} end
end
return {used, window}`;

export function slidingRequest(key: Key, limit: number, windowMs: number, cost: number): Request {
  return callRequest(key, [['EVAL', SCRIPT, 1, key, limit, windowMs, cost]]);
}
