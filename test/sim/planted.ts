/**
 * Known bugs, planted to prove that the simulator detects them (mutation testing). Each one patches
 * a compiled file as it is loaded, or a source file of the core, which is then compiled again. So
 * production code needs no test hooks.
 */
import { packageFile } from '../../src/base/packageRoot.js';

/** `find` must occur exactly once in `file`, and is replaced with `replace`. */
export interface Patch {
  /** Under `dist/`, unless it is in `assembly/`. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Bug extends Patch {
  readonly description: string;
  /** Removes a second check that would hide the bug. */
  readonly also?: Patch;
  /** The scenario that detects it. Defaults to `membership`. */
  readonly scenario?: string;
  /** The first seed to try, for a rare bug that no earlier seed detects. */
  readonly from?: number;
}

export const patchesOf = (bug: Bug): Patch[] => (bug.also ? [bug, bug.also] : [bug]);
export const isInCore = ({ file }: Patch): boolean => file.startsWith('assembly/');

export function pathOf(patch: Patch): string {
  return isInCore(patch) ? packageFile(patch.file) : packageFile('dist', patch.file);
}

export const PLANTED: Readonly<Record<string, Bug>> = {
  'recent-writes-ignored': {
    file: 'src/cluster/requests/delivery/recentWrites.js',
    find: 'keys?.some(isWritten) ?? true',
    replace: 'false',
    description: 'a read uses a copy that lacks a write which the failed master has acknowledged',
    scenario: 'crash',
  },
  'missed-writes-ignored': {
    file: 'src/cluster/requests/routing/failoverRouting.js',
    find: 'health.onMissedWrite(master, executor.id)',
    replace: 'void 0',
    description: 'a master that returns gets requests before the writes that it has missed',
    scenario: 'crash',
  },
  'renewal-not-compacted': {
    file: 'src/persistence/compaction/compact.js',
    find: ', encodeRecord(renewalOfResponse(key, version, response))',
    replace: '',
    description: 'compaction keeps a renewed value with the expiry of its put',
    scenario: 'renewals',
  },
  'renewal-of-any-put': {
    file: 'src/persistence/recovery/renewalIndex.js',
    find: 'name[BASE - HASHES] = baseLow;',
    replace: 'baseLow = baseHigh = 0;',
    description: 'recovery renews every value that a key has had',
    scenario: 'renewals',
  },
  'no-read-notices': {
    file: 'src/cluster/repair/readNotifier.js',
    find: 'peer.unansweredBytes > MAX_UNANSWERED_BYTES',
    replace: 'true',
    description: 'owners do not learn which keys are read at another',
    scenario: 'full',
  },
  'deposed-writes-ignored': {
    file: 'src/cluster/masters/masterHandover.js',
    find: 'catchUpGate.onMissedWritesOf(id)',
    replace: 'void 0',
    description: 'a successor starts without the writes that a broken link has kept from it',
    scenario: 'links',
  },
  'probes-unpadded': {
    file: 'src/cluster/transport/controlLink.js',
    find: 'new Uint8Array(PADDING_BYTES)',
    replace: 'new Uint8Array(0)',
    description: 'a link that loses only large packets counts as working',
    scenario: 'links',
  },
  'lease-too-long': {
    file: 'src/cluster/masters/masterLease.js',
    find: 'Math.floor(startMs) + LEASE_MS',
    replace: 'Math.floor(startMs) + 2 * LEASE_MS',
    description: 'a master uses its lease for twice as long as the grantors wait',
    scenario: 'queue',
    from: 5,
  },
  'durable-without-quorum': {
    file: 'src/cluster/durable/master.js',
    find: 'follower.linked.has(partition) && follower.awaitedRound > round',
    replace: 'follower.linked.has(partition)',
    description: 'a durable write is acknowledged once it has been sent',
    scenario: 'queue',
  },
  'takeover-from-too-few': {
    file: 'src/topology/replicaSets.js',
    find: 'owners.filter(counts).length >= majority',
    replace: 'owners.filter(counts).length >= majority - 1',
    description: 'a successor goes on with the answers of less than a majority of the owners',
    scenario: 'queue',
    from: 27,
  },
  'emptied-owner-counts': {
    file: 'src/topology/replicaSets.js',
    find: '&& isComplete(id)',
    replace: '',
    description: 'an owner that has lost its data counts towards the majority of a takeover',
    scenario: 'queue',
  },
  'older-directory-counts': {
    file: 'src/cluster/durable/stampExchange.js',
    find: 'run === seen.run && count >= seen.count',
    replace: 'true',
    description: 'a node that starts from a snapshot of its directory counts as complete',
    scenario: 'damage',
  },
  'snapshot-of-a-run-counts': {
    file: 'src/cluster/durable/stampExchange.js',
    find: ' && count >= seen.count',
    replace: '',
    description: 'only a later start shows that a data directory is a snapshot',
    scenario: 'damage',
  },
  'fork-never-ends': {
    file: 'src/cluster/metadata/metadataService.js',
    find: 'this.#forkedVersion === version - 1',
    replace: 'true',
    description: 'two topologies of one version, after a member has forgotten its vote, both stay',
    from: 16,
    scenario: 'damage',
  },
  'damaged-end-counts': {
    file: 'src/persistence/recovery/open.js',
    find: 'tail === "invalid" ||',
    replace: '',
    also: {
      file: 'src/persistence/format/tornWrite.js',
      find: 'isSameBoot &&',
      replace: 'false &&',
    },
    description: 'damage at the end of a log counts as a torn write that has lost nothing',
    scenario: 'damage',
  },
  'salvage-keeps-halves': {
    file: 'src/persistence/recovery/batchFilter.js',
    find: 'isDropped && ',
    replace: 'false && ',
    description: 'a salvage keeps the rest of a transaction that is partly lost',
    scenario: 'damage',
  },
  'no-refutation': {
    file: 'src/cluster/membership/memberList.js',
    find: 'this.#setIncarnation(record.incarnation + 1);',
    replace: '',
    description: 'a node does not refute suspicions about itself',
  },
  'old-incarnation-accepted': {
    file: 'src/cluster/membership/memberList.js',
    find: 'if (record.incarnation < known.incarnation)',
    replace: 'if (false)',
    description: 'an update with an older incarnation replaces a newer one',
  },
  'no-rejoin': {
    file: 'src/cluster/membership/joiner.js',
    find: 'filter(({ state }) => state === "dead")',
    replace: 'filter(() => false)',
    description: 'nodes never try to reconnect to dead members',
  },
  'join-once': {
    file: 'src/cluster/membership/joiner.js',
    find: 'attempt.rounds <= FAST_RETRY_ROUNDS || attempt.rounds % SLOW_RETRY_ROUNDS === 0',
    replace: 'attempt.rounds <= 1',
    description: 'each address in the join list is tried only once',
  },
  'left-is-dead': {
    file: 'src/cluster/membership/gossip.js',
    find: 'updateSelf({ state: "left" })',
    replace: "updateSelf({ state: 'dead' })",
    description: 'a leaving node announces itself as dead',
  },
  'refutation-too-low': {
    file: 'src/cluster/membership/memberList.js',
    find: 'this.#setIncarnation(record.incarnation + 1);',
    replace: 'this.#setIncarnation(record.incarnation);',
    description: 'a refutation does not increase the incarnation',
  },
  'suspect-forever': {
    file: 'src/cluster/membership/gossip.js',
    find: 'this.#applyUpdate({\n\t\t\t...member,\n\t\t\tstate: "dead",',
    replace: 'void ({',
    description: 'a suspect is never declared dead',
  },
  'no-replay-window': {
    file: 'src/cluster/transport/encryptedChannel.js',
    find: 'if (!session.admit(counter))',
    replace: 'if (false)',
    description: 'replayed datagrams are accepted',
  },
  'wrong-receiver-accepted': {
    file: 'src/cluster/transport/encryptedChannel.js',
    find: 'session === undefined || to !== this.#deps.bootId',
    replace: 'session === undefined',
    description: 'a datagram addressed to another node is accepted',
  },
  'unverified-peer-accepted': {
    file: 'src/cluster/transport/encryptedChannel.js',
    find: 'const session = this.#sessions.get(from);',
    replace:
      'if (!this.#sessions.has(from)) this.#sessions.set(from, new ReplayWindow(counter - 1));' +
      'to = this.#deps.bootId; const session = this.#sessions.get(from);',
    description: 'an unknown boot id is accepted without a liveness challenge',
  },
  'request-handled-twice': {
    file: 'src/cluster/membership/udpRpc.js',
    find: 'inbound.reassembler.complete && !inbound.handled',
    replace: 'inbound.reassembler.complete',
    description: 'a retransmitted request is handled again',
  },
  'fragments-unordered': {
    file: 'src/cluster/membership/fragmentation.js',
    find: 'this.#parts[part] = Uint8Array.from(bytes);',
    replace: 'this.#parts[this.#parts.indexOf(undefined)] = Uint8Array.from(bytes);',
    description: 'fragments are reassembled in arrival order',
  },
  'bootstrap-by-majority': {
    file: 'src/cluster/metadata/consensus.js',
    find: 'voters.every((id) => responders.has(id))',
    replace: 'isMajority(responders, voters)',
    description: 'a majority of the discovered nodes bootstraps a cluster',
    scenario: 'bootstrap',
  },
  'bootstrap-with-lost-members': {
    file: 'src/cluster/metadata/consensus.js',
    find: '!hasLostMajority(found, promisers)',
    replace: 'true',
    description: 'a first topology is chosen although its members have lost their state',
    scenario: 'bootstrap',
  },
  'bootstrap-without-delay': {
    file: 'src/cluster/metadata/bootstrapGate.js',
    find: 'this.#stableTicks < ticks',
    replace: 'false',
    description: 'nodes bootstrap before discovery has had time to list the others',
    scenario: 'bootstrap',
  },
  'bootstrap-beside-cluster': {
    file: 'src/cluster/metadata/bootstrapGate.js',
    find: 'this.#clusterNodes.size > 0',
    replace: 'live.some(({ id }) => this.#clusterNodes.has(id))',
    description: 'nodes forget an existing cluster when they lose sight of it',
    scenario: 'bootstrap',
  },
  'seeds-bootstrap-beside-cluster': {
    file: 'src/cluster/metadata/bootstrapGate.js',
    find: 'this.#clusterNodes.size > 0',
    replace: 'this.#clusterNodes.size > 0 && bootstrap.expect !== undefined',
    description: 'a majority of a seed list bootstraps although a seed reports a cluster',
    scenario: 'operator',
  },
  'silent-seed-ignored': {
    file: 'src/cluster/metadata/bootstrapGate.js',
    find: 'silent.length === 0',
    replace: 'silent.length === 0 || expect === undefined',
    description: 'new seeds bootstrap while the old node restarts',
    scenario: 'operator',
  },
  'strong-keys-abandoned': {
    file: 'src/cluster/metadata/controller.js',
    find: '(!isAlone || holdsStrongKeys?.() === true)',
    replace: '!isAlone',
    description: 'a single node joins another cluster although it has strong keys',
    scenario: 'operator',
  },
  'unconfirmed-cluster-serves': {
    file: 'src/strong/keyspace.js',
    find: '&& !this.#deps.mayBeInOtherCluster?.()',
    replace: '',
    description: 'a restarted node without seeds serves strong keys before it hears from others',
    scenario: 'operator',
  },
  'tokens-from-generation': {
    file: 'src/strong/stateMachine.js',
    find: 'Math.max(this.#wallMs, operation.wallMs)',
    replace: 'this.#wallMs',
    description: 'fencing tokens do not follow the clock',
    scenario: 'operator',
  },
  'migration-committed-early': {
    file: 'src/cluster/rebalance/rebalancer.js',
    find: 'return report?.complete === true && view.isAlive(id);',
    replace: 'return true;',
    description: 'a migration is committed before its data has arrived',
    scenario: 'rebalance',
  },
  'new-owners-only': {
    file: 'src/topology/view.js',
    find: '[this.#previous, this.#target]',
    replace: '[this.#target]',
    description: 'during a migration, writes go only to the new owners',
    scenario: 'rebalance',
  },
  'streamed-from-one': {
    file: 'src/cluster/rebalance/streamPlan.js',
    find: 'if (!hasLiveSource && (',
    replace: 'if (streamed.size > 0 || (',
    description: 'streaming from one old owner is considered enough',
    scenario: 'rebalance',
  },
  'ring-from-gossip': {
    file: 'src/topology/view.js',
    find: 'return this.#layouts().map((owners) => owners.of(owners.partitionOf(key)));',
    replace:
      'return this.#layouts().map((owners) =>' +
      ' owners.of(owners.partitionOf(key)).filter(({ id }) => this.isAlive(id)));',
    description: 'nodes that gossip considers dead lose their ownership',
    scenario: 'rebalance',
  },
  'acknowledged-early': {
    scenario: 'replication',
    file: 'src/cluster/requests/quorum/writeAcks.js',
    find: 'unmet.push(expectation.write.id);',
    replace: ';',
    description: 'a quorum write is acknowledged before the replicas have it',
  },
  'minority-quorum': {
    scenario: 'replication',
    file: 'src/cluster/replication/consistencyLevel.js',
    find: 'Math.floor(group.length / 2) + 1',
    replace: 'Math.floor(group.length / 2)',
    description: 'a minority counts as a quorum',
  },
  'first-response-wins': {
    scenario: 'replication',
    file: 'src/cluster/requests/quorum/quorumRead.js',
    find: 'return resolveVersions(this.#trusted()).newest;',
    replace: 'return this.#replicas[0];',
    description: 'a quorum read returns the first response instead of the newest',
  },
  'no-tombstone': {
    scenario: 'replication',
    file: 'src/cluster/replication/replicatedWrite.js',
    find: 'isRemoval ? FLAG_TOMBSTONE : 0',
    replace: '0',
    description: 'a delete is replicated as an empty value',
  },
  'wall-clock-version': {
    scenario: 'replication',
    file: 'src/cluster/replication/replicatedWrite.js',
    find: 'copyView(view, at + REQUEST_HEADER_BYTES, record.view,',
    replace: 'view.setBigUint64(at + REQUEST_HEADER_BYTES, BigInt(nowMs) << 22n, true,',
    description: 'a write is replicated with the send time as its version',
  },
  'no-resend': {
    scenario: 'replication',
    file: 'src/cluster/replication/sender.js',
    find: 'this.#outbox.rewind();',
    replace: '',
    description: 'writes lost with a connection are not resent',
  },
  'progress-advanced-early': {
    scenario: 'replication',
    file: 'src/cluster/replication/sender.js',
    find: 'if (this.idle) {',
    replace: 'if (true) {',
    description: 'replication progress advances past unsent writes',
  },
  'tickets-ignored': {
    scenario: 'edits',
    file: 'src/cluster/replication/ticketOrder.js',
    find: 'cursor.ticket = feed.ticket();',
    replace: 'cursor.ticket = 0;',
    description: 'edits are replicated feed by feed',
  },
  'acknowledged-on-behind': {
    scenario: 'edits',
    file: 'src/cluster/replication/wholeValues.js',
    find: 'behind.edits.push({\n\t\t\tversion,\n\t\t\tdone\n\t\t});',
    replace: 'behind.edits.push({ version, done() {} }); done();',
    description: 'an edit that gets BEHIND is acknowledged before the replica has the value',
  },
  'behind-ignored': {
    scenario: 'replication',
    file: 'src/cluster/replication/sender.js',
    find: 'status !== STATUS.BEHIND',
    replace: 'true',
    description: 'a replica that cannot apply an edit does not get the whole value',
  },
  'nothing-forgotten': {
    scenario: 'replaced',
    from: 11,
    file: 'src/cluster/repair/forgetting.js',
    find: 'gap.untilMs === 0',
    replace: 'true',
    description: 'a node keeps the keys whose newer writes were lost and evicted',
  },
  'watermark-lost-in-compaction': {
    scenario: 'replaced',
    file: 'src/persistence/wal/manifestEdit.js',
    find: 'evicted > 0n',
    replace: 'false',
    description: 'a restarted node takes back a value whose successor it had evicted',
  },
  'lost-renewal-removes-nothing': {
    scenario: 'replaced',
    file: 'src/cluster/replication/wholeValues.js',
    find: 'editVersion - 1n',
    replace: '1n',
    description: 'a node keeps its old value if the new one was renewed, and is gone at its sender',
  },
  'missed-write-unlogged': {
    scenario: 'replaced',
    file: 'assembly/commands/missedWrite.ts',
    find: 'if (present == 0 || isWithheld(present)) return true;',
    replace: 'if (present == 0) return false;',
    description: 'a restart brings back an evicted value that a conditional write has missed',
  },
  'backlog-dropped': {
    scenario: 'replaced',
    from: 15,
    file: 'src/cluster/remote/backlog.js',
    find: 'deps.hints &&',
    replace: 'undefined &&',
    also: {
      file: 'src/cluster/remote/remoteCluster.js',
      find: 'gap.lostUntilMs === 0',
      replace: 'true',
    },
    description: 'a region keeps its old values after another has restarted with a backlog',
  },
  'refusal-keeps-old-value': {
    scenario: 'replaced',
    file: 'src/cluster/replication/refusedWrites.js',
    find: 'version === 0n',
    replace: 'true',
    description: 'a region that cannot hold a value keeps the one before it',
  },
  'nearest-owner-by-default': {
    scenario: 'replaced',
    file: 'src/pipeline/sessions/limits.js',
    find: 'routing !== "nearest"',
    replace: 'false',
    description: 'a read through another node misses an acknowledged write',
  },
  'quorum-write-on-any-owner': {
    scenario: 'replaced',
    file: 'src/cluster/requests/coordinator.js',
    find: 'choosesOwners && (!isRead(opcode) ||',
    replace: 'choosesOwners && (!isRead(opcode) && isLevelOne(arguments[1].level) ||',
    description: 'two owners give one version to two values',
  },
  'clear-overtaken': {
    scenario: 'replaced',
    file: 'src/cluster/requests/coordinatedClear.js',
    find: 'clear.aheadMs + leadMs',
    replace: 'clear.aheadMs',
    also: {
      file: 'src/cluster/requests/coordinatedClear.js',
      find: 'if (!isOvertaken)',
      replace: 'if (true)',
    },
    description: 'an edit carries the old elements of a list across a clear',
  },
  'touches-counted': {
    scenario: 'replaced',
    file: 'assembly/memory/version.ts',
    find: 'return max<u64>(version + 1, place);',
    replace: 'return version + 1;',
    description: 'two earlier renewals win over a later expiry',
  },
  'unanswered-write-repeated': {
    scenario: 'replaced',
    from: 6,
    file: 'src/cluster/requests/forwarding/lostResponse.js',
    find: '!isUnsent && !calls.isRepeatable(request)',
    replace: 'false',
    description: 'a write is sent again after another client has replaced it',
  },
  'restarted-node-serves': {
    scenario: 'replaced',
    file: 'src/cluster/requests/routing/cacheRouting.js',
    find: 'isForMaster && !isCutOff(view)',
    replace: 'false',
    description: 'a node that has just started serves its old copies',
  },
  'thawed-master-serves': {
    scenario: 'replaced',
    file: 'src/cluster/requests/routing/cacheRouting.js',
    find: 'mayActAsMaster(view, progress, key) ? LOCAL',
    replace: 'isRead(opcode) || mayActAsMaster(view, progress, key) ? LOCAL',
    description: 'a master that was frozen serves reads without a lease',
  },
  'lost-hint': {
    scenario: 'replication',
    file: 'src/cluster/replication/hints/hintBuffer.js',
    find: 'queue.set(hint.key, hint);',
    replace: '',
    description: 'hints are dropped',
  },
  'old-hint': {
    scenario: 'replication',
    file: 'src/cluster/replication/hints/hintBuffer.js',
    find: 'existing.version >= hint.version',
    replace: 'existing.version <= hint.version',
    description: 'the older of two hints for a key is kept',
  },
  'partial-fan-out': {
    scenario: 'replication',
    file: 'src/cluster/replication/fanOut.js',
    find: 'new Route(ids.flatMap(',
    replace: 'new Route(ids.slice(0, 2).flatMap(',
    description: 'a write is not replicated to all owners',
  },
  'token-ignored': {
    scenario: 'replication',
    file: 'src/cluster/requests/coordinator.js',
    find: 'this.readYourWrites.hold(session, tokenState, resolved)',
    replace: 'false',
    description: 'reads do not wait for the read-your-writes token',
  },
  'generation-ignored': {
    scenario: 'replication',
    file: 'src/cluster/requests/quorum/writeAcks.js',
    find: 'progress.peers.generation(row) === generations.get(id)',
    replace: 'true',
    description: 'writes dropped from the stream count as acknowledged',
  },
  'recovery-skipped': {
    scenario: 'replication',
    file: 'src/cluster/repair/rejoin/repairRecord.js',
    find: 'if (healthy > group.length - majority)',
    replace: 'if (true)',
    description: 'a wiped node serves quorum reads immediately',
  },
  'recovered-from-one': {
    scenario: 'replication',
    file: 'src/cluster/repair/rejoin/repairRecord.js',
    find: 'if (healthy > group.length - majority)',
    replace: 'if (healthy > 0)',
    description: 'a wiped node finishes recovery after repairing from only one owner',
  },
  'rejected-write-applied': {
    scenario: 'replication',
    file: 'src/cluster/requests/dispatcher.js',
    find: 'if (!isRead && !this.#conditions.isWritable(owners, level))',
    replace:
      'if (!isRead && !this.#conditions.isWritable(owners, level))' +
      'this.#deps.submit(request.session, request.bytes);' +
      'if (!isRead && !this.#conditions.isWritable(owners, level))',
    description: 'a write is reported as rejected but still applied',
  },
  'future-write-accepted': {
    scenario: 'replication',
    from: 15,
    file: 'src/cluster/replication/clockMonitor.js',
    find: 'at + REQUEST_HEADER_BYTES) > limitMs',
    replace: 'at + REQUEST_HEADER_BYTES) > Infinity',
    description: 'writes with future timestamps are accepted',
  },
  'watermark-confirmed-early': {
    scenario: 'replication',
    file: 'src/cluster/requests/delivery/delivery.js',
    find: 'row === undefined ? -1 : this.#deps.progress.peers.ackedRound(row)',
    replace: 'this.#deps.progress.round + 1',
    description: 'a watermark check succeeds for writes that were never sent',
  },
  'merge-by-arrival': {
    scenario: 'replication',
    file: 'src/cluster/requests/coordinator.js',
    find: 'if (this.#isBeforeJoin() && !session.isPeer)',
    replace:
      'const bytes = new DataView(frame.buffer, frame.byteOffset, frame.length);' +
      'for (let at = 0; session.isPeer && at < frame.length; at += bytes.getUint32(at, true)) {' +
      'if (bytes.getUint8(at + 8) !== 0x15) continue;' +
      'const version = (BigInt(this.#deps.clock.nowMs()) << 22n) | BigInt(at);' +
      'bytes.setBigUint64(at + 20, version, true); }' +
      'if (this.#isBeforeJoin() && !session.isPeer)',
    description: 'conflicts are resolved by arrival order instead of version',
  },
  'streamed-too-early': {
    scenario: 'stale',
    file: 'src/cluster/rebalance/rebalancer.js',
    find: 'report.version === topology.version',
    replace: 'true',
    also: {
      file: 'src/cluster/repair/repairHandler.js',
      find: 'request.topologyVersion !== version',
      replace: 'false',
    },
    description: 'a node streams from a source that has not learned the new topology',
  },
  'stale-write-counted': {
    scenario: 'stale',
    file: 'src/cluster/requests/fenceCheck.js',
    find: 'epoch < topology.epoch',
    replace: 'false',
    description: 'an owner with a stale topology is not told that it is stale',
  },
  'stale-reads': {
    scenario: 'stale',
    file: 'src/cluster/requests/coordinator.js',
    find: 'if (isOutdated)',
    replace: 'if (false)',
    description: 'a replica serves reads sent under an older topology',
  },
  'removed-before-handoff': {
    scenario: 'handover',
    from: 8,
    file: 'src/cluster/metadata/decommission.js',
    find: 'if (weight > 0)',
    replace: 'if (false)',
    description: 'a leaving node is removed before it has handed over its data',
  },
  'join-acknowledged-early': {
    scenario: 'siblings',
    file: 'src/pipeline/siblings/siblingWriter.js',
    find: 'const client = isReplicated',
    replace:
      'if (write.request.opcode !== OP_SET) { finish(STATUS.OK); finish = () => {}; }' +
      'const client = isReplicated',
    description: 'a MERGE of siblings is acknowledged before its join is stored',
  },
  'dot-by-node-name': {
    scenario: 'siblings',
    file: 'src/server/serverThread.js',
    find: 'dotSource((clusterState?.progress ?? store).runId, this.#deps.sharedState)',
    replace: "() => dotSource(Buffer.from(view.self).toString('hex'), this.#deps.sharedState)()",
    description: "a dot carries the node's name instead of its run id",
  },
  'siblings-read-unjoined': {
    scenario: 'siblings',
    file: 'src/cluster/replication/siblingReplicas.js',
    find: 'if (others.length === 0)',
    replace: 'if (true)',
    description: 'a quorum read returns only the siblings with the highest version',
  },
  'chain-acknowledged-early': {
    scenario: 'handover',
    from: 4,
    file: 'src/cluster/requests/routing/cacheRouting.js',
    find: 'routed.includes(id)',
    replace: 'id === view.self',
    description: 'the head of a chain acknowledges a write before the tail has it',
  },
  'relayed-write-resent': {
    scenario: 'relay',
    file: 'src/cluster/requests/forwarding/relay.js',
    find: 'this.#reject(request, STATUS.OUTCOME_UNKNOWN)',
    replace: 'this.#fail(request)',
    description: 'a relayed write without a response is sent again',
  },
  'relayed-without-locks': {
    scenario: 'relay',
    file: 'src/cluster/requests/forwarding/relay.js',
    find: 'return dispatcher.mustWait(session, keyHash, isRead(opcode));',
    replace: 'return false;',
    description: 'a request is relayed ahead of an earlier one that waits in the dispatcher',
  },
  'overtaken-request-retried': {
    scenario: 'relay',
    file: 'src/cluster/requests/forwarding/retryOrder.js',
    find: 'written.add(key)',
    replace: 'void 0',
    description: 'a relayed request is retried after a later write of its key has run',
  },
  'master-without-handover': {
    scenario: 'handover',
    file: 'src/cluster/masters/masterHandover.js',
    find: '&& this.hasDeliveredTo(id))',
    replace: ')',
    description: "a key's master changes before the writes of the previous one have arrived",
  },
  'dead-master-resumes': {
    scenario: 'handover',
    file: 'src/cluster/masters/roleState.js',
    find: '...view.inSyncPeerIds,\n\t\t...stopping',
    replace: '...stopping',
    description: 'a restored node resumes as master without the last writes of its successor',
  },
  'old-term-committed': {
    scenario: 'strong-cases',
    file: 'src/strong/raft/leader.js',
    find: 'if (log.termAt(majorityIndex) === term)',
    replace: 'if (true)',
    description: 'an entry of an earlier term is committed by counting its replicas',
  },
  'change-before-commit': {
    scenario: 'strong-cases',
    file: 'src/strong/raft/raft.js',
    find: '|| !this.#leader?.hasCommittedInTerm',
    replace: '',
    description: 'a leader changes the membership before it has committed an entry',
  },
  'configuration-on-commit': {
    scenario: 'strong-cases',
    file: 'src/strong/raft/raft.js',
    find: 'this.#votes.add(from);\n\t\tconst { voters } = this.#log.configuration;',
    replace:
      'this.#votes.add(from); const { voters } = ' +
      'this.#log.snapshotInfoAt(this.#commitIndex || 1).configuration;',
    description: 'a candidate counts votes by its last committed configuration',
  },
  'read-before-commit': {
    scenario: 'strong-cases',
    file: 'src/strong/raft/leader.js',
    find: '|| !this.hasCommittedInTerm',
    replace: '',
    description: 'a leader confirms reads before it has committed an entry',
  },
  'read-without-quorum': {
    scenario: 'strong-cases',
    file: 'src/strong/raft/leader.js',
    find: 'id === from || peer.readRound >= round',
    replace: 'true',
    description: 'a leader confirms reads without hearing from a majority',
  },
  'accepted-before-sync': {
    scenario: 'strong-cases',
    file: 'src/strong/raft/raft.js',
    find: 'this.#sendAfterSync(leaderId,',
    replace: '(leaderId === this.id ? this.#sendAfterSync : this.send).call(this, leaderId,',
    description: 'a follower acknowledges entries before they are durable',
  },
  'raft-id-without-instance': {
    scenario: 'strong-cases',
    file: 'src/topology/shards.js',
    // biome-ignore lint/suspicious/noTemplateCurlyInString: it is source text
    find: '/${instanceId}',
    replace: '/',
    description: 'a node that has lost its state keeps its Raft id',
  },
  'missing-raft-file-ignored': {
    scenario: 'strong-cases',
    file: 'src/strong/openRaftStorage.js',
    find: 'names.includes(CLUSTER_RAFT_FILE) ||',
    replace: 'true ||',
    description: 'a node without its Raft file keeps its instance id',
  },
  'raft-file-cut-at-damage': {
    scenario: 'strong-cases',
    file: 'src/strong/storage.js',
    find: '!hasBlockAfter(file, validBytes)',
    replace: 'true',
    description: 'a Raft file is cut at any invalid block',
  },
  'shard-generation-ignored': {
    scenario: 'strong-cases',
    file: 'src/strong/raftGroups.js',
    find: 'replica?.generation !== generation',
    replace: 'replica === undefined',
    description: 'a replica accepts the messages of another generation',
  },
  'cluster-ignored': {
    scenario: 'strong-cases',
    file: 'src/strong/raftGroups.js',
    find: '|| sender.cluster !== this.#topology?.cluster',
    replace: '',
    description: 'a node accepts the Raft messages of another cluster',
  },
  'removed-replica-forgotten': {
    scenario: 'strong-cases',
    file: 'src/strong/raftGroups.js',
    find: '&& saved.id === id',
    replace: '&& saved.id === id && this.wantedIn(shard).includes(id)',
    description: 'a replica that was removed from its group drops its state',
  },
  'proposal-by-index': {
    scenario: 'strong-cases',
    file: 'src/strong/replica.js',
    find: 'proposal.term === term &&',
    replace: '',
    description: 'a proposal is matched by its index alone',
  },
  'forwarded-write-resent': {
    scenario: 'strong-cases',
    file: 'src/strong/keyspace.js',
    find: '!wasRefused && request.mayBeApplied',
    replace: 'false',
    description: 'a forwarded write without a response is sent again',
  },
  'quota-on-apply': {
    scenario: 'strong-cases',
    file: 'src/strong/replica.js',
    find: 'data.length > 0 ? this.#machine.apply',
    replace:
      'data.length > 0 && this.#machine.bytes <= this.#deps.quotaBytes ? this.#machine.apply',
    description: 'a replica skips the entries that exceed its own quota',
  },
  'quota-before-applying': {
    scenario: 'strong-cases',
    file: 'src/strong/replica.js',
    find: 'this.raft.log.termAt(this.#appliedIndex) !== this.raft.term',
    replace: 'false',
    description: 'a new leader checks the quota before it has applied earlier entries',
  },
  'quota-on-deletes': {
    scenario: 'strong-cases',
    file: 'src/strong/replica.js',
    find: 'growthBytes > 0 &&',
    replace: '',
    description: 'deletes and renewals are refused over the quota',
  },
  'cluster-time-from-wall-clock': {
    scenario: 'strong-cases',
    file: 'src/strong/replica.js',
    find: 'this.#deps.clock.monotonicMs() + this.#clockOffsetMs()',
    replace: 'this.#deps.clock.nowMs()',
    description: 'entries carry the wall clock of their leader',
  },
  'ready-before-voting': {
    scenario: 'strong-cases',
    file: 'src/strong/raftGroups.js',
    find: 'this.#setCatchingUp(this.#members.size > 1);',
    replace: '',
    description: 'a node is ready before it votes in its Raft groups',
  },
  'stop-without-leaving': {
    scenario: 'strong-cases',
    file: 'src/strong/raftGroups.js',
    find: 'losesState ? "leaving" : "stopping"',
    replace: "'stopping'",
    description: 'a node without a disk stops as a voter',
  },
  'decommission-before-raft': {
    scenario: 'strong-cases',
    file: 'src/cluster/metadata/decommission.js',
    find: 'isRaftVoter()',
    replace: 'false',
    description: 'a node is decommissioned while Raft groups need its vote',
  },
};
