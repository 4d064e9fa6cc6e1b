import { systemTimers } from '../../../../src/base/timers.js';
import type { SendRequest } from '../../../../src/pipeline/scan.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import type { Rig } from '../../../support/rig.js';

/** Runs each request on the rig's store, and responds asynchronously. */
export function senderFor(rig: Rig): SendRequest {
  return (request, callback) => {
    systemTimers.soon(() => {
      const [message] = rig.send(request);
      const reader = new ResponseReader();
      reader.reset(message?.bytes ?? new Uint8Array(0));
      reader.next();
      callback(reader);
    });
  };
}
