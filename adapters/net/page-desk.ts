/**
 * Queues requests for status pages, so that any number of clients cannot overload the server. A large page takes CPU
 * time to render, and holds memory until it has been read.
 *
 *   requested -> queued -> rendered once for all clients that wait for it -> sent, or timed out
 *
 * After each page we pause in proportion to its rendering time, and no page is rendered while too many bytes are still
 * unsent.
 */
import type { ServerResponse } from "node:http";
import { jsonLine } from "../printable.ts";

/** The pause after a page, as a multiple of its rendering time. Rendering gets at most a third of the CPU time. */
const REST_FACTOR = 2;
/** Maximum total size of pages that are still being sent. Beyond it, the next page waits. */
const PAGE_BYTES_MAX = 16 * 1024 * 1024;
/** Base timeout for a client to read a page. It is extended in proportion to the page's size. */
const READ_MS_MAX = 30_000;
/** The slowest supported link, in bytes per millisecond (256 kbit/s). */
const READ_RATE_MIN = 32;

export type PageDesk = {
  /**
   * Calls `respond` when the page is rendered, which may be at once. It is not called if the client disconnects first.
   */
  request(path: string, reader: ServerResponse, answer: Answer): void;
};
type Answer = (page: Page | null | "failed") => void;
export type Page = { readonly type: string; readonly bytes: Buffer };

/** A status page in a format other than JSON. */
export class TextPage {
  readonly type: string;
  readonly text: string;
  constructor(type: string, text: string) {
    this.type = type;
    this.text = text;
  }
}
type Asked = { readonly response: ServerResponse; readonly respond: Answer };

export type PageDeskOptions = {
  /** Returns a JSON value or a `TextPage` for exactly this request target, or null if there is no such page. */
  readonly page: (path: string) => unknown;
  readonly pageFailed: (path: string, error: unknown) => void;
};

export function createPageDesk({ page, pageFailed }: PageDeskOptions): PageDesk {
  const waiting = new Map<string, Asked[]>();
  let unread = 0;
  let rests = false;

  function make(path: string): Page | null | "failed" {
    try {
      const value = page(path);
      if (value instanceof TextPage) return { type: value.type, bytes: Buffer.from(value.text) };
      return value === null ? null : { type: "application/json", bytes: Buffer.from(jsonLine(value)) };
    } catch (error) {
      // Rendering has no side effects, so a bug in it fails only this request instead of crashing the server.
      pageFailed(path, error);
      return "failed";
    }
  }

  function turn(): void {
    for (const [path, all] of waiting) {
      if (rests || unread >= PAGE_BYTES_MAX) return;
      waiting.delete(path);
      const asked = all.filter(({ response: reader }) => !reader.destroyed);
      if (asked.length === 0) continue;
      const start = performance.now();
      const made = make(path);
      rests = true;
      setTimeout(wake, (performance.now() - start) * REST_FACTOR).unref();
      if (made !== null && made !== "failed") follow(made.bytes.length, asked);
      for (const { respond: answer } of asked) answer(made);
    }
  }

  function wake(): void {
    rests = false;
    turn();
  }

  /** Counts a page's bytes as unsent until the last client that shares them has finished or timed out. */
  function follow(bytes: number, asked: readonly Asked[]): void {
    let readers = asked.length;
    unread += bytes;
    for (const { response: reader } of asked) {
      const cut = setTimeout(() => reader.destroy(), READ_MS_MAX + bytes / READ_RATE_MIN).unref();
      reader.once("close", () => {
        clearTimeout(cut);
        readers -= 1;
        if (readers > 0) return;
        unread -= bytes;
        turn();
      });
    }
  }

  return {
    request(path, reader, answer) {
      const all = waiting.get(path);
      if (all === undefined) waiting.set(path, [{ response: reader, respond: answer }]);
      else all.push({ response: reader, respond: answer });
      turn();
    },
  };
}
