/** Sets up range load reporting and automatic splitting on a real node. */
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Config } from '../../config/config.js';
import type { SendRequest } from '../../pipeline/scan.js';
import type { ClusterView } from '../../topology/view.js';
import type { Controller } from '../metadata/controller.js';
import type { AdminRpc } from '../transport/adminRpc.js';
import { RangeReporter } from './rangeReporter.js';
import { RangeSplitter } from './rangeSplitter.js';
import { createSampleBuffer, RequestSampleReader } from './requestSampler.js';

export interface RangeSetupDeps {
  readonly rpc: AdminRpc;
  readonly controller: Controller;
  readonly config: Config;
  readonly runtime: Runtime;
  readonly log: Logger;
  readonly view: ClusterView;
  /** The shared buffer of sampled client requests. */
  readonly sampleBuffer?: SharedArrayBuffer | undefined;
  /** Sends a request to the local store. */
  readonly requestLocal: SendRequest;
  /** The number of keys on this node. */
  readonly items: () => number;
}

export interface RangeServices {
  readonly splitter: RangeSplitter;
  readonly stop: () => void;
}

/** Starts the reporter and the splitter, which acts only while this node is the controller. */
export function startRangeServices(deps: RangeSetupDeps): RangeServices {
  const { controller, config, runtime, sampleBuffer = createSampleBuffer(1) } = deps;
  const { splitBytes, splitRequestsPerSecond, rebalancePercent } = config.cluster;
  const requestSamples = new RequestSampleReader(sampleBuffer);
  const reporter = new RangeReporter({ ...deps, ...runtime, requestSamples });
  const splitting = new RangeSplitter({
    ...deps,
    ...runtime,
    reporter,
    isController: () => controller.isActive,
    propose: (change) => controller.metadata.propose(change),
    maxBytes: splitBytes,
    hotRequestsPerSecond: splitRequestsPerSecond,
    thresholdPercent: rebalancePercent,
  });
  reporter.start();
  splitting.start();
  const stop = (): void => {
    reporter.stop();
    splitting.stop();
  };
  return { splitter: splitting, stop };
}
