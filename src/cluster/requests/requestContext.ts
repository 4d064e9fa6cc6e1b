/** The dependencies that the parts of a thread's coordinator share. */
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { Forwarder } from '../transport/forwarder.js';

/** What it takes to send a request to any owner of a key, including this node. */
export interface ReplicaAccess
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'>,
    Pick<Pipeline, 'callLocal'> {
  readonly forwarder: Forwarder;
}

export interface RequestContext
  extends ReplicaAccess,
    Pick<Pipeline, 'calls' | 'callLocalFrame' | 'whenExecuted'> {
  /** The limit on one session's waiting request bytes. */
  readonly maxWaitingBytes: number;
  /** Executes a frame on this node, bypassing the request stages. */
  readonly submit: (session: Session, frame: Uint8Array) => void;
  readonly deliver: (session: Session, responses: Uint8Array) => void;
  readonly tagJudge: Pick<Pipeline['tagJudge'], 'judge'>;
  /** See `Lane.mayHaveEvicted`. */
  readonly mayHaveEvicted: (key: Uint8Array) => boolean;
}
