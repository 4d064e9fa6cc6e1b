/** A strict RESP reader that shares no code with the server. */
import assert from 'node:assert/strict';
import { SECRET } from './guards.js';

const LINE = /([-+:$*_,~%])([^\r\n]*)\r\n/y;
const INTEGER = /^(0|-?[1-9]\d*)$/;
const DOUBLE = /^-?(inf|\d+(\.\d+)?(e[-+]\d+)?)$/;

/** Splits `bytes` into replies. Throws if one is malformed or has the secret. */
export function splitReplies(bytes: Uint8Array, isResp3: boolean): string[] {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
  assert.ok(!text.includes(SECRET), 'a reply has the secret');
  const replies: string[] = [];
  for (let start = 0, at = 0; at < text.length; start = at) {
    for (let missing = 1; missing > 0; missing--) {
      LINE.lastIndex = at;
      const [line = '', type = '?', rest = ''] = LINE.exec(text) ?? [];
      const isNull = !isResp3 && rest === '-1';
      let isValid = isResp3 || !'_,~%'.includes(type);
      at += line.length;
      if (type === '-' || type === '+') isValid = /^[A-Za-z]/.test(rest);
      else if (type === '_') isValid &&= rest === '';
      else if (type === ',') isValid &&= DOUBLE.test(rest);
      else isValid &&= INTEGER.test(rest) && (type === ':' || isNull || Number(rest) >= 0);
      if (type === '$' && !isNull) {
        at += Number(rest) + 2;
        isValid &&= text.startsWith('\r\n', at - 2);
      } else if ('*~%'.includes(type) && !isNull) missing += Number(rest) * (type === '%' ? 2 : 1);
      if (!isValid)
        assert.fail(`malformed reply ${JSON.stringify(text.slice(start, start + 200))}`);
    }
    replies.push(text.slice(start, at));
  }
  return replies;
}
