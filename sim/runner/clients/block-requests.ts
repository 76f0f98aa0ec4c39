/**
 * Checks the block requests of a client that keeps a version open.
 *
 * Each request gets one timely result, with the bytes of that version. It must succeed if one of the client's servers
 * had the block throughout and suffered no fault.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import { pathOf, locateBlock } from "../../../kernel/core/index/accessors.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import { equalBytesFast } from "../../world/determinism/byte-interning.ts";
import { Violation } from "../../invariants/violation.ts";

export type BlockRequestChecker = {
  onRequest(block: number, time: number): void;
  onResult(block: number, result: Extract<Effect, { kind: "block" }>["given"]): void;
  /** Records that a fault has hit a server or the link to it. */
  disturbed(server: string): void;
  /** Re-evaluates the pending requests, because the servers' contents may have changed. */
  changed(): void;
  /** Fails if a block that was requested before `time` is still pending. */
  checkOverdue(time: number): void;
};

/** The expected bytes of a block, with its file name and offset. */
export type ExpectedBlock = { readonly name: string; readonly offset: number; readonly bytes: Uint8Array };

type PendingBlockRequest = {
  readonly since: number;
  readonly expected: ExpectedBlock | null;
  /**
   * Servers that have had no fault since the request, and (in `steady`) those among them that have also had the block
   * throughout.
   */
  readonly healthy: Set<string>;
  readonly steady: Set<string>;
};

type OpenVersion = {
  readonly client: string;
  readonly index: PackedIndex;
  /** The uploaded content, or null if a Byzantine server invented the image. */
  readonly content: Content | null;
  readonly servers: readonly string[];
  /** Returns true if a server has been able to supply the block ever since `since`. */
  readonly canSupply: (server: string, expected: ExpectedBlock, since: number) => boolean;
  /** Returns true if a server still retains the replaced version that the client is reading. */
  readonly retainsVersion: (server: string) => boolean;
  /** Returns true if the client may still have been backing off from a server at `since`, after failed dials. */
  readonly wasInBackoff: (server: string, since: number) => boolean;
  /** True if the deadline is too short for the client to try other servers. */
  readonly isDeadlineShort: boolean;
};

export function createBlockRequestChecker(opened: OpenVersion): BlockRequestChecker {
  const { client, index, content, servers, canSupply, retainsVersion, wasInBackoff, isDeadlineShort } =
    opened;
  const pending = new Map<number, PendingBlockRequest>();

  function bytesOf(block: number): ExpectedBlock | null {
    const { entry, offset, length } = locateBlock(index, block);
    const name = pathOf(index, entry).slice(1);
    const own = content?.get(name);
    return own?.kind === "file" ? { name, offset, bytes: own.bytes.subarray(offset, offset + length) } : null;
  }

  function dropUnsteadyServers({ since, expected, steady }: PendingBlockRequest): void {
    for (const server of steady)
      if (expected === null || !canSupply(server, expected, since)) steady.delete(server);
  }

  return {
    onRequest(block, since) {
      if (pending.has(block)) return; // concurrent requests for one block share a single result
      const request = {
        since,
        expected: bytesOf(block),
        healthy: new Set(servers),
        steady: new Set(servers),
      };
      pending.set(block, request);
      dropUnsteadyServers(request);
    },
    onResult(block, result) {
      const request = pending.get(block);
      const about = `${client} requested block ${block}`;
      if (request === undefined)
        throw new Violation("reading_hangs", `${about} once, but received two responses`);
      pending.delete(block);
      const { expected, steady, healthy } = request;
      if (result.ok) {
        if (
          expected === null ||
          (expected.bytes.length === result.value.length && equalBytesFast(expected.bytes, result.value))
        )
          return;
        throw new Violation("wrong_reading", `${about} of ${expected.name}, but received the wrong content`);
      }
      if (expected === null || result.code === "stopped" || (result.code === "deadline" && isDeadlineShort))
        return;
      dropUnsteadyServers(request); // an upload may have replaced the version in the meantime
      const server = [...steady, ...[...healthy].filter(retainsVersion)].find(
        (each) => result.code !== "gone" || !wasInBackoff(each, request.since),
      );
      if (server === undefined) return;
      throw new Violation("reading_failed", `${about} and got ${result.code}, although ${server} has it`);
    },
    disturbed(server) {
      for (const { steady, healthy } of pending.values()) {
        steady.delete(server);
        healthy.delete(server);
      }
    },
    changed() {
      for (const request of pending.values()) dropUnsteadyServers(request);
    },
    checkOverdue(time) {
      for (const [block, { since }] of pending)
        if (since < time)
          throw new Violation("reading_hangs", `${client} is still waiting for block ${block}`);
    },
  };
}

/** Returns true if the content has the same bytes at the same file and offset. */
export function containsBlock(content: Content, { name, offset, bytes }: ExpectedBlock): boolean {
  const own = content.get(name);
  return own?.kind === "file" && equalBytesFast(own.bytes.subarray(offset, offset + BLOCK_BYTES), bytes);
}
