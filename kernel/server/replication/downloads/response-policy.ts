/** A server's policy for compressed responses: the expected length of their data, and speed limits for their links. */
import { bytesOfGivenBlocks } from "../../../core/index/blocks/block-batch.ts";
import type { ResponsePolicy } from "../../../rpc/compression.ts";
import type { NodeState, RequestTag } from "../../state/node-state.ts";
import { findDownloadByStage } from "../../state/replication/downloads.ts";

/**
 * Links between zones count as at most this fast, in bytes per millisecond (200 Mbit/s). They are shared and often
 * billed by volume, so their traffic is compressed even if they are fast.
 */
const CROSS_ZONE_SPEED_MAX = 25_000;

export function responsePolicyOf({ downloads, config }: NodeState): ResponsePolicy<RequestTag> {
  return {
    expectedBytes(tag, response) {
      if (tag.kind === "fetch" && tag.purpose.kind === "delta")
        return tag.isLate === true ? null : tag.purpose.bytes;
      if (tag.kind !== "fetch" || tag.purpose.kind !== "blocks") return null;
      const index = findDownloadByStage(downloads, tag.path, tag.stage)?.index ?? null;
      if (index === null) return null;
      return bytesOfGivenBlocks(index, tag.purpose.blocks, "given" in response ? response.given : null);
    },
    speedLimit(tag) {
      const rate = (config.settings.downloadRate ?? Infinity) / 1000;
      if (tag.kind !== "fetch") return rate;
      const neighbour = findDownloadByStage(downloads, tag.path, tag.stage)?.neighbours.all.get(
        tag.purpose.holder,
      );
      return neighbour?.isInOtherZone === true ? Math.min(rate, CROSS_ZONE_SPEED_MAX) : rate;
    },
  };
}
