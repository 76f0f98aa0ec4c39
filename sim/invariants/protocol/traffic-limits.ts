/** A server contacts only listed addresses, and stays within its limits. Rates are measured on its own clock. */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";
import { Violation, type ViolationCode } from "../violation.ts";
import { hasTrueMessages } from "./preconditions.ts";

/** A leaky bucket. */
type Bucket = { level: number; at: number };

const PACKET_BYTES_MAX = 1_400;
/** A voter that has just returned may be needed for a majority, so its backoff is the shortest. */
const VOTER_REDIAL_MS = 200;
/** The documented burst, as a fraction of the bytes per second. One message may exceed it. */
const BURST = 0.4;
const BULK_TYPES = /^Get(Index|IndexAt|Blocks?|Anchors|PieceSums|Pieces)$/;
/** A server stops reserving bandwidth for a response when its request times out, which takes at least this long. */
const LATE_RESPONSE_MS = 3_000;

export const limitedTraffic: InvariantFactory = ({ model }) => {
  const trafficOf = perProcess(() => ({
    listed: new Set<string>(),
    contacted: new Set<string>(),
    dialling: new Map<number, string>(),
    failedAt: new Map<string, number>(),
    requestedAt: new Map<string, number>(),
    buckets: new Map<string, Bucket>(),
    largest: 0,
  }));
  return {
    onStep(host, { event, effects, received, sent }) {
      if ((event.kind === "datagram" && effects.length === 0) || !model.servers.has(host.name)) return;
      const { now, config, votes, connections } = host.inspect() as NodeState;
      const [traffic, { limits, settings }, isVoting] = [trafficOf(host), config, votes.directories.size > 0];
      const { listed, contacted, dialling, failedAt, requestedAt } = traffic;
      function fail(code: ViolationCode, detail: string): never {
        throw new Violation(code, `${host.name} ${detail}`);
      }
      function fill(name: string, amount: number, perSecond: number): number {
        const bucket = getOrCreate(traffic.buckets, `${name} ${perSecond}`, () => ({ level: 0, at: 0 }));
        bucket.level = Math.max(0, bucket.level - ((now.mono - bucket.at) * perSecond) / 1_000) + amount;
        bucket.at = now.mono;
        return bucket.level;
      }

      if (event.kind === "peers_resolved") for (const { address } of event.peers) listed.add(address);
      if (event.kind === "conn_closed") failedAt.set(dialling.get(event.conn) ?? "", now.mono);
      // A response counts once it is decompressed, and is discarded if its connection closes first.
      if (event.kind === "conn_closed" && connections.decompression.waiting.size > 0)
        traffic.buckets.delete(`downloadRate ${settings.downloadRate}`);
      if ("conn" in event) dialling.delete(event.conn);
      for (const effect of effects) {
        if (effect.kind === "send_datagram" && !contacted.has(effect.to)) {
          if (!listed.has(effect.to)) fail("wrong_address", `sent a datagram to the unlisted ${effect.to}`);
          // Only the list of directories may be larger, and only after its digest has been sent.
          if (effect.bytes.length > PACKET_BYTES_MAX)
            fail("too_many", `sent a datagram of ${effect.bytes.length} bytes`);
          contacted.add(effect.to);
        }
        if (effect.kind !== "dial") continue;
        const { conn, address } = effect;
        dialling.set(conn, address);
        if (!listed.has(address) && !isVoting) fail("wrong_address", `dialled the unlisted ${address}`);
        if (
          now.mono - (failedAt.get(address) ?? -Infinity) <
          Math.min(limits.retryMs, isVoting ? VOTER_REDIAL_MS : 1_000)
        )
          fail("too_many", `redialled ${address} without a backoff`);
        if (fill("dials", 1, limits.dialsPerSecond) > 2 * limits.dialsPerSecond)
          fail("too_many", "exceeded its dial rate");
      }
      for (const { kind, type, conn, id } of sent) {
        const link = kind === "request" ? connections.conns.get(conn) : undefined;
        if (link === undefined) continue;
        if (link.calls.size > limits.requestsPerConnMax)
          fail("too_many", `has ${link.calls.size} requests on one connection`);
        if (link.side === "dialled" && type !== "Vote" && !listed.has(link.address))
          fail("wrong_address", `sent ${type} to the unlisted ${link.address}`);
        if (settings.downloadRate !== null && !type.startsWith("GetIndex"))
          requestedAt.set(`${conn} ${id}`, now.mono);
      }
      if ((settings.uploadRate ?? settings.downloadRate) === null) return;
      const key = received?.kind === "response" ? `${received.conn} ${received.id}` : "";
      const isAwaited =
        now.mono - (requestedAt.get(key) ?? 0) < Math.min(LATE_RESPONSE_MS, limits.requestMs) &&
        requestedAt.delete(key);
      for (const frame of isAwaited && received !== null ? [received, ...sent] : sent) {
        const name = frame === received ? "downloadRate" : "uploadRate";
        const [rate, data] = [settings[name], cborFieldOf(frame.body, "data")];
        if (rate === null || !(data instanceof Uint8Array) || !BULK_TYPES.test(frame.type)) continue;
        traffic.largest = Math.max(traffic.largest, data.length);
        // A download rounds its allowance up to whole blocks.
        const burst = rate * BURST + traffic.largest + (frame === received ? model.largestBlockBytes() : 0);
        if (fill(name, data.length, rate) > burst && hasTrueMessages(model))
          fail("too_fast", `exceeded its ${name} of ${rate} bytes per second`);
      }
    },
  };
};
