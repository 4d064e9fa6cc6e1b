import type { Scenario } from '../scenario.js';
import { CHAIN_SCENARIOS } from './chains.js';
import { CLEANING_SCENARIOS } from './cleaning.js';
import { COMMIT_SCENARIOS } from './commits.js';
import { EXPIRY_SCENARIOS } from './expiry.js';
import { FEED_SCENARIOS } from './feeds.js';
import { KEY_SCENARIOS } from './keys.js';
import { DEATH_SCENARIOS, RECOVERY_SCENARIOS } from './laneRecovery.js';
import { PAGE_SCENARIOS } from './largeValues.js';
import { SHRINK_SCENARIOS } from './shrinking.js';
import { TREE_SCENARIOS } from './trees.js';

export const SCENARIOS: readonly Scenario[] = [
  ...KEY_SCENARIOS,
  ...CHAIN_SCENARIOS,
  ...EXPIRY_SCENARIOS,
  ...CLEANING_SCENARIOS,
  ...PAGE_SCENARIOS,
  ...TREE_SCENARIOS,
  ...FEED_SCENARIOS,
  ...DEATH_SCENARIOS,
  ...RECOVERY_SCENARIOS,
  ...SHRINK_SCENARIOS,
  ...COMMIT_SCENARIOS,
];
