/**
 * A lower bound on the time to replicate an image to all servers, for any schedule. It follows from three constraints:
 * no link exceeds its capacity, a server can send only blocks that it has, and the number of servers with a block at
 * most doubles per block transfer time.
 *
 * Source: Mundinger, Weber and Weiss 2008 (arXiv cs/0606110) for links of equal speed. The capacity bound counts each
 * uplink only from the earliest time at which its server could have a block.
 */
export type SwarmCapacity = {
  /** Number of blocks in the image. */
  readonly blocks: number;
  /** The client's upload rate, in blocks per second. */
  readonly client: number;
  /** Each server's upload and download rate, in blocks per second. */
  readonly servers: readonly { readonly up: number; readonly down: number }[];
};

/** Returns the minimum replication time in seconds, or 0 if the links have unlimited bandwidth. */
export function minReplicationSeconds({ blocks, client, servers }: SwarmCapacity): number {
  if (servers.length === 0) return 0;
  const fastest = Math.max(client, ...servers.map(({ up }) => up));
  const slowestDown = Math.min(...servers.map(({ down }) => down));
  const source = blocks / client + Math.floor(Math.log2(servers.length)) / fastest;
  const receiver = blocks / slowestDown + 1 / client;
  return Math.max(source, receiver, capacitySeconds({ blocks, client, servers }, fastest));
}

/**
 * Returns the bound imposed by total upload capacity. It assumes the best case, in which the fastest servers get blocks
 * first.
 */
function capacitySeconds({ blocks, client, servers }: SwarmCapacity, fastest: number): number {
  const uploadRates = servers.map(({ up }) => up).toSorted((a, b) => b - a);
  if (client === Infinity) return 0;
  const totalTransfers = servers.length * blocks;
  let rate = client;
  let missed = 0; // blocks not sent because an uplink had no data yet
  for (const [at, up] of uploadRates.entries()) {
    const from = (Math.floor(Math.log2(at + 1)) + 1) / fastest;
    if ((totalTransfers + missed) / rate <= from) break;
    if (up === Infinity) return from;
    rate += up;
    missed += up * from;
  }
  return (totalTransfers + missed) / rate;
}
