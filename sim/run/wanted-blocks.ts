/**
 * Checks the block requests of a client that keeps a version open.
 *
 * Each request gets one timely result, with the bytes of that version. It must succeed if one of the client's servers
 * had the block throughout and suffered no fault.
 */
import type { Effect } from "../../kernel/effect.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../kernel/index/packed.ts";
import { pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import type { Content } from "../disk/content.ts";
import { equalWords } from "../digest/pieces.ts";
import { Violation } from "../oracle/violation.ts";

export type WantedBlocks = {
  onRequest(block: number, time: number): void;
  onResult(block: number, given: Extract<Effect, { kind: "block" }>["given"]): void;
  /** Records that a fault has hit a server or the link to it. */
  disturbed(server: string): void;
  /** Re-evaluates the pending requests, because the servers' contents may have changed. */
  changed(): void;
  /** Fails if a block that was requested before `time` is still pending. */
  checkOverdue(time: number): void;
};

/** The expected bytes of a block, with its file name and offset. */
export type BlockBytes = { readonly name: string; readonly offset: number; readonly bytes: Uint8Array };

type Wish = {
  readonly since: number;
  readonly expected: BlockBytes | null;
  /**
   * Servers that have had no fault since the request, and (in `steady`) those among them that have also had the block
   * throughout.
   */
  readonly healthy: Set<string>;
  readonly steady: Set<string>;
};

type Opened = {
  readonly client: string;
  readonly index: PackedIndex;
  /** The uploaded content, or null if a Byzantine server invented the image. */
  readonly content: Content | null;
  readonly servers: readonly string[];
  /** Returns true if a server has been able to supply the block ever since `since`. */
  readonly canSupply: (server: string, want: BlockBytes, since: number) => boolean;
  /** Returns true if a server still has the open version as a retained version. */
  readonly retainsVersion: (server: string) => boolean;
  /** True if the deadline is too short for the client to try other servers. */
  readonly isDeadlineShort: boolean;
};

export function createWantedBlocks(opened: Opened): WantedBlocks {
  const { client, index, content, servers, canSupply: gives, retainsVersion: keeps, isDeadlineShort: isShort } = opened;
  const wishes = new Map<number, Wish>();

  function bytesOf(block: number): BlockBytes | null {
    const { entry, offset, length } = placeOfBlock(index, block);
    const name = pathOf(index, entry).slice(1);
    const own = content?.get(name);
    return own?.kind === "file" ? { name, offset, bytes: own.bytes.subarray(offset, offset + length) } : null;
  }

  function review({ since, expected: want, steady }: Wish): void {
    for (const server of steady) if (want === null || !gives(server, want, since)) steady.delete(server);
  }

  return {
    onRequest(block, since) {
      if (wishes.has(block)) return; // concurrent requests for one block share a single result
      const wish = { since, expected: bytesOf(block), healthy: new Set(servers), steady: new Set(servers) };
      wishes.set(block, wish);
      review(wish);
    },
    onResult(block, given) {
      const wish = wishes.get(block);
      const about = `${client} requested block ${block}`;
      if (wish === undefined)
        throw new Violation("reading_hangs", `${about} once, but received two responses`);
      wishes.delete(block);
      const { expected: want, steady, healthy: well } = wish;
      if (given.ok) {
        if (
          want === null ||
          (want.bytes.length === given.value.length && equalWords(want.bytes, given.value))
        )
          return;
        throw new Violation("wrong_reading", `${about} of ${want.name}, but received the wrong content`);
      }
      if (want === null || given.code === "stopped" || (given.code === "deadline" && isShort)) return;
      review(wish); // an upload may have replaced the version in the meantime
      const [server = [...well].find(keeps)] = steady;
      if (server === undefined) return;
      throw new Violation("reading_failed", `${about} and got ${given.code}, although ${server} has it`);
    },
    disturbed(server) {
      for (const { steady, healthy: well } of wishes.values()) {
        steady.delete(server);
        well.delete(server);
      }
    },
    changed() {
      for (const wish of wishes.values()) review(wish);
    },
    checkOverdue(time) {
      for (const [block, { since }] of wishes)
        if (since < time)
          throw new Violation("reading_hangs", `${client} is still waiting for block ${block}`);
    },
  };
}

/** Returns true if the content has the same bytes at the same file and offset. */
export function hasBytes(content: Content, { name, offset, bytes }: BlockBytes): boolean {
  const own = content.get(name);
  return own?.kind === "file" && equalWords(own.bytes.subarray(offset, offset + BLOCK_BYTES), bytes);
}
