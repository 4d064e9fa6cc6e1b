import type { Quota } from '../../src/base/databases.js';
import { seededRandom } from '../../src/base/random.js';
import type { WorkLimits } from '../../src/base/workBudget.js';
import { LAZY_CALL_RUNNER } from '../../src/node/commandRunner.js';
import type { LogLink, TierLink } from '../../src/pipeline/executor.js';
import type { Pipeline } from '../../src/pipeline/pipeline.js';
import { RequestRecorder } from '../../src/pipeline/requestStats/recorder.js';
import { Session } from '../../src/pipeline/sessions/session.js';
import { SharedState, type ThreadCounters } from '../../src/pipeline/sharedState.js';
import { dotSource } from '../../src/pipeline/siblings/register.js';
import { RequestReader } from '../../src/protocol/requestReader.js';
import { CLIENT } from '../../src/security/principal.js';
import { convertToJson } from '../../src/server/http/contentTypes.js';
import { buildPipeline } from '../../src/server/stages.js';
import { ClientWaiters } from '../../src/services/blocking/clientWaiters.js';
import type { StoreLane } from '../../src/store/lane.js';
import { Store } from '../../src/store/store.js';
import { ClusterView } from '../../src/topology/view.js';
import { type DecodedResponse, decodeResponses } from '../e2e/support/rawSocket.js';
import { localScripts } from './localScripts.js';
import { ManualTimers } from './manualTimers.js';
import { HASH_KEY } from './rig.js';

const MIB = 1024 * 1024;
/** The threshold of the slow log. */
export const SLOW_MS = 10;

/** A session that records its responses and can simulate backpressure. */
export class RecordingSession extends Session {
  readonly responses: DecodedResponse[] = [];
  readonly closeCodes: number[] = [];
  overflowed = 0;
  resumeCalls = 0;
  /** Messages accepted before it reports backpressure, which lasts until the test raises this. */
  capacity = Number.POSITIVE_INFINITY;

  override get isBackpressured(): boolean {
    return this.capacity <= 0;
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    this.responses.push(...decodeResponses(Uint8Array.from(responses)));
    if (closeCode !== 0) this.closeCodes.push(closeCode);
    return --this.capacity <= 0;
  }

  override resumeIfWritable(): void {
    this.resumeCalls++;
  }

  override overflow(): void {
    this.overflowed++;
  }
}

/** A single-node pipeline over a real store, with manual timers. */
export class PipelineHarness {
  readonly timers = new ManualTimers();
  readonly shared = SharedState.create(1);
  readonly recorder = new RequestRecorder({
    convertToJson,
    table: this.shared.requests(0),
    clock: this.timers,
    random: seededRandom(1),
    slowlogThresholdMs: SLOW_MS,
    nextSlowLogId: () => this.shared.nextSlowLogId(),
  });
  readonly slowLog = this.recorder.slowLog;
  readonly view = new ClusterView();
  readonly store: Store;
  readonly lane: StoreLane;
  readonly counters: ThreadCounters;
  readonly pipeline: Pipeline;
  readonly waits: ClientWaiters;
  readonly failures: unknown[] = [];
  /** The refusals within calls: rule, command, user and address. */
  readonly refusals: string[] = [];
  /** The messages of scripts, as channel and payload. Each channel has 7 subscribers. */
  readonly messages: string[] = [];
  canPublish = true;

  constructor(
    arenas = 1,
    maxPipelinedBytes = 64 * MIB,
    maxValueBytes = MIB,
    log: LogLink | undefined = undefined,
    reader: TierLink['reader'] | undefined = undefined,
    quotas: readonly Quota[] | undefined = undefined,
    work: WorkLimits | undefined = undefined,
    hasEvents = false,
  ) {
    const memoryBytes = arenas * 64 * MIB;
    const feedBytes = (log ?? quotas) && 4 * MIB;
    const tier = reader && { minValueBytes: 256, stubs: 1000 };
    const options = { memoryBytes, arenas, maxValueBytes, tier, feedBytes, quotas, hasEvents };
    this.store = Store.create({ ...options, lanes: 2, hashKey: HASH_KEY });
    this.lane = this.store.openLane(0);
    this.counters = this.shared.counters(0);
    const { lane, timers, counters } = this;
    const runtime = { clock: timers, timers, random: seededRandom(2) };
    const guard = (work: () => void): void => work();
    this.waits = new ClientWaiters({
      ...runtime,
      lane,
      view: this.view,
      forwarder: undefined,
      guard,
    });
    const canPublish = (): boolean => this.canPublish;
    this.pipeline = buildPipeline({
      scriptCache: localScripts(),
      callRunner: LAZY_CALL_RUNNER,
      waitQueues: this.waits.queues,
      view: this.view,
      store: this.store,
      nextDot: dotSource(this.store.runId, SharedState.create(1)),
      lane,
      timers,
      counters,
      clock: timers,
      recorder: this.recorder,
      maxPipelinedBytes,
      work,
      log,
      tier: reader && { reader },
      recordRefusal: (rule, { user, address }, action) =>
        this.refusals.push(`${rule} ${action} ${user} ${address}`),
      publisher: {
        get canPublish() {
          return canPublish();
        },
        mayHaveOnNode: (channel) => !Buffer.from(channel).includes('unheard'),
        countOnNode: async () => 7,
        post: (requests) => {
          for (const request = new RequestReader(Buffer.concat(requests)); request.next(); )
            this.messages.push(
              [request.key(), request.value()].map((it) => Buffer.from(it)).join(' '),
            );
        },
      },
      onFailure: (error) => this.failures.push(error),
    });
  }

  /** Opens a new session. */
  session(principal = CLIENT): RecordingSession {
    const session = new RecordingSession(principal);
    session.protocol = 'websocket';
    this.pipeline.open(session);
    return session;
  }
}

/** The value or the status of each response so far, in the order of the request ids. */
export function takeResults({ responses }: RecordingSession): (string | number)[] {
  const sorted = responses.splice(0).sort((a, b) => a.id - b.id);
  return sorted.map(({ status, hasValue, body }) => (hasValue ? `${Buffer.from(body)}` : status));
}
