/** The reason text and the counter for each WebSocket close code. */
import type { CounterName } from '../../pipeline/sharedState.js';
import {
  CLOSE_FRAME_TIMEOUT,
  CLOSE_GOING_AWAY,
  CLOSE_MALFORMED,
  CLOSE_SLOW_READER,
  CLOSE_TEXT,
  CLOSE_TOO_BIG,
  CLOSE_TOO_MANY,
  CLOSE_TOO_MUCH_PIPELINED,
  CLOSE_UNAUTHENTICATED,
} from '../../protocol/wire.js';

/** Requests without a response may or may not have been executed; the client should reconnect. */
export const CLOSE_OUTCOME_UNKNOWN = 1011;

interface CloseInfo {
  readonly reason: string;
  readonly counter?: CounterName;
}

const CLOSE_CODES: Readonly<Record<number, CloseInfo>> = {
  [CLOSE_GOING_AWAY]: { reason: 'the node is shutting down' },
  [CLOSE_TEXT]: { reason: 'text messages are not supported', counter: 'closedText' },
  [CLOSE_TOO_BIG]: { reason: 'the frame exceeds maxFrame', counter: 'closedTooBig' },
  [CLOSE_OUTCOME_UNKNOWN]: { reason: 'some requests got no response; reconnect' },
  [CLOSE_TOO_MANY]: { reason: 'too many connections', counter: 'rejected' },
  [CLOSE_MALFORMED]: { reason: 'malformed frame', counter: 'closedMalformed' },
  [CLOSE_UNAUTHENTICATED]: { reason: 'authentication failed', counter: 'closedUnauthenticated' },
  [CLOSE_FRAME_TIMEOUT]: {
    reason: 'frame timeout',
    counter: 'closedFrameTimeout',
  },
  [CLOSE_TOO_MUCH_PIPELINED]: {
    reason: 'too many pipelined request bytes',
    counter: 'closedPipelined',
  },
  [CLOSE_SLOW_READER]: { reason: 'responses were not read', counter: 'closedSlow' },
};

export function closeReason(closeCode: number): string {
  return CLOSE_CODES[closeCode]?.reason ?? '';
}

export function closeCounter(closeCode: number): CounterName | undefined {
  return CLOSE_CODES[closeCode]?.counter;
}
