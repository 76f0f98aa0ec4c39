/**
 * Simulates one upload to a healthy cluster with the swarm model. The result has the same form as that of `runSwarm`,
 * which uses the full kernel.
 */
import type { Crypto } from "../digest/crypto.ts";
import { PIECE_BYTES } from "../disk/file-bytes.ts";
import type { Cast } from "../run/participants.ts";
import { type Swarm, type SwarmOptions, fastOf, leastOf, patienceOf } from "../measure/swarm.ts";
import { SECOND } from "../world/timeline.ts";
import { measure } from "./measured.ts";
import { runBlocks } from "./swarm-model.ts";

export function runModel(options: SwarmOptions, cast: Cast, crypto: Crypto): Swarm {
  const measured = measure(options, cast, crypto);
  const leastSeconds = leastOf(options);
  const { client, servers, across, ...run } = runBlocks(measured, options, patienceOf(leastSeconds));
  const up = servers.map((each) => each.up.bytes);
  const blocks = Math.ceil(options.bytes / PIECE_BYTES);
  const { zones = 1 } = options;
  return {
    blocks,
    crossings: zones > 1 ? across / blocks / (zones - 1) : null,
    done: run.done,
    seconds: run.took === null ? null : run.took / SECOND,
    leastSeconds,
    fast: fastOf(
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
