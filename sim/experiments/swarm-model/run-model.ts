/**
 * Simulates one upload to a healthy cluster with the swarm model. The result has the same form as that of `runSwarm`,
 * which uses the full kernel.
 */
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import {
  type SwarmResult,
  type SwarmOptions,
  fastServerTimes,
  minSwarmSeconds,
  swarmTimeoutMicros,
} from "../performance/replication-time.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { calibrateModel } from "./calibration.ts";
import { simulateBlockTransfer } from "./swarm-model.ts";

export function runSwarmModel(
  options: SwarmOptions,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): SwarmResult {
  const calibration = calibrateModel(options, protocol, crypto);
  const leastSeconds = minSwarmSeconds(options);
  const { client, servers, across, ...run } = simulateBlockTransfer(
    calibration,
    options,
    swarmTimeoutMicros(leastSeconds),
  );
  const up = servers.map((each) => each.up.bytes);
  const blocks = Math.ceil(options.bytes / FILE_CHUNK_BYTES);
  const { zones = 1 } = options;
  return {
    blocks,
    crossings: zones > 1 ? across / blocks / (zones - 1) : null,
    done: run.done,
    seconds: run.took === null ? null : run.took / SECOND,
    leastSeconds,
    fast: fastServerTimes(
      options,
      servers.filter(({ up }) => up.bitsPerSecond === options.bitsPerSecond).map(({ doneAt }) => doneAt),
    ),
    traffic: {
      total: up.reduce((sum, bytes) => sum + bytes, client.bytes),
      clients: client.bytes,
      upMost: Math.max(...up),
      downMost: Math.max(...servers.map((each) => each.down.bytes)),
    },
    events: run.events,
    work: servers.reduce((sum, { processor }) => sum + (processor?.spent() ?? 0), 0),
  };
}
