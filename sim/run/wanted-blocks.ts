/**
 * The blocks that a client with an open version wants. Each comes once and in time, with the bytes of that version; and it comes where
 * one of the servers that the client was given had it all the while, and met no fault.
 */
import type { Effect } from "../../kernel/effect.ts";
import { BLOCK_BYTES, type PackedIndex } from "../../kernel/index/packed.ts";
import { pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import type { Content } from "../disk/content.ts";
import { equalWords } from "../digest/pieces.ts";
import { Violation } from "../oracle/violation.ts";

export type WantedBlocks = {
  wanted(block: number, time: number): void;
  given(block: number, given: Extract<Effect, { kind: "block" }>["given"]): void;
  /** A fault has hit a server, or the way to it. */
  disturbed(server: string): void;
  /** Servers may have something else now. */
  changed(): void;
  /** Fails when a block has been wanted since before this time. */
  overdue(time: number): void;
};

/** What a file of the version has there. */
export type BlockBytes = { readonly name: string; readonly offset: number; readonly bytes: Uint8Array };

type Wish = {
  readonly since: number;
  readonly want: BlockBytes | null;
  /** Servers that have met no fault since, and those of them that have had the block in their image. */
  readonly well: Set<string>;
  readonly steady: Set<string>;
};

type Opened = {
  readonly client: string;
  readonly index: PackedIndex;
  /** Null: a server that lies has made it up. */
  readonly content: Content | null;
  readonly servers: readonly string[];
  /** Whether a server can give a block that was wanted at a time. */
  readonly gives: (server: string, want: BlockBytes, since: number) => boolean;
  /** Whether a server keeps the version, replaced by another one. */
  readonly keeps: (server: string) => boolean;
  /** Its deadline is so short that others cannot be tried. */
  readonly isShort: boolean;
};

export function createWantedBlocks(opened: Opened): WantedBlocks {
  const { client, index, content, servers, gives, keeps, isShort } = opened;
  const wishes = new Map<number, Wish>();

  function bytesOf(block: number): BlockBytes | null {
    const { entry, offset, length } = placeOfBlock(index, block);
    const name = pathOf(index, entry).slice(1);
    const own = content?.get(name);
    return own?.kind === "file" ? { name, offset, bytes: own.bytes.subarray(offset, offset + length) } : null;
  }

  function review({ since, want, steady }: Wish): void {
    for (const server of steady) if (want === null || !gives(server, want, since)) steady.delete(server);
  }

  return {
    wanted(block, since) {
      if (wishes.has(block)) return; // it is answered once for all
      const wish = { since, want: bytesOf(block), well: new Set(servers), steady: new Set(servers) };
      wishes.set(block, wish);
      review(wish);
    },
    given(block, given) {
      const wish = wishes.get(block);
      const about = `${client} requested block ${block}`;
      if (wish === undefined)
        throw new Violation("reading_hangs", `${about} once, but received two responses`);
      wishes.delete(block);
      const { want, steady, well } = wish;
      if (given.ok) {
        if (
          want === null ||
          (want.bytes.length === given.value.length && equalWords(want.bytes, given.value))
        )
          return;
        throw new Violation("wrong_reading", `${about} of ${want.name}, but received the wrong content`);
      }
      if (want === null || given.code === "stopped" || (given.code === "deadline" && isShort)) return;
      review(wish); // an upload may have replaced the version meanwhile
      const [server = [...well].find(keeps)] = steady;
      if (server === undefined) return;
      throw new Violation("reading_failed", `${about} and got ${given.code}, although ${server} has it`);
    },
    disturbed(server) {
      for (const { steady, well } of wishes.values()) {
        steady.delete(server);
        well.delete(server);
      }
    },
    changed() {
      for (const wish of wishes.values()) review(wish);
    },
    overdue(time) {
      for (const [block, { since }] of wishes)
        if (since < time)
          throw new Violation("reading_hangs", `${client} is still waiting for block ${block}`);
    },
  };
}

/** Whether a tree has the same bytes at the same place of a file. */
export function hasBytes(content: Content, { name, offset, bytes }: BlockBytes): boolean {
  const own = content.get(name);
  return own?.kind === "file" && equalWords(own.bytes.subarray(offset, offset + BLOCK_BYTES), bytes);
}
