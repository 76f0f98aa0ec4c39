/**
 * Queues requests for status pages, so that any number of clients cannot overload the server. A large page takes CPU
 * time to render, and holds memory until it has been read.
 *
 *   requested -> queued -> rendered once for all clients that wait for it -> sent, or timed out
 *
 * After each page we pause in proportion to its rendering time, and no page is rendered while too many bytes are still
 * unsent. The copies that multiplexed connections need count as unsent bytes too.
 */
import { jsonLine } from "../../process/io/terminal-escaping.ts";

/**
 * After rendering a page, we pause for this multiple of the time that it took. Rendering therefore uses at most a third
 * of the CPU time.
 */
const PAUSE_FACTOR = 2;
/** Maximum total size of pages that are still being sent. Beyond it, the next page waits. */
const UNSENT_BYTES_MAX = 16 * 1024 * 1024;
/** The part of it that copies may use. A client that is refused a copy falls back to HTTP, which must still have capacity. */
const COPIED_BYTES_MAX = UNSENT_BYTES_MAX / 2;
/** Base timeout for a client to read a page. It is extended in proportion to the page's size. */
const READ_TIMEOUT_MS = 30_000;
/** The slowest supported link, in bytes per millisecond (256 kbit/s). */
const BYTES_PER_MS_MIN = 32;

/** The receiver of a page, such as an HTTP response. It emits `close` once it has been sent or destroyed. */
export type PageSink = {
  readonly destroyed: boolean;
  destroy(): unknown;
  once(event: "close", listener: () => void): unknown;
};

export type PageQueue = {
  /**
   * Calls `respond` when the page is rendered, which may be at once. It is not called if the client disconnects first.
   */
  request(path: string, response: PageSink, respond: PageCallback): void;
  /** Charges a copy of a page to the budget until `response` closes or times out. Returns false if it does not fit. */
  reserveCopy(bytes: number, response: PageSink): boolean;
};
type PageCallback = (page: RenderedPage | null | "failed") => void;
export type RenderedPage = { readonly type: string; readonly bytes: Buffer };

/** A status page in a format other than JSON. */
export class TextPage {
  readonly type: string;
  readonly text: string;
  constructor(type: string, text: string) {
    this.type = type;
    this.text = text;
  }
}
type QueuedPageRequest = { readonly response: PageSink; readonly respond: PageCallback };

export type PageQueueOptions = {
  /**
   * Returns the status page for this exact URL path and query, as a JSON value or a `TextPage`. Returns null if there
   * is no such page.
   */
  readonly page: (path: string) => unknown;
  readonly pageFailed: (path: string, error: unknown) => void;
};

export function createPageQueue({ page, pageFailed }: PageQueueOptions): PageQueue {
  const waiting = new Map<string, QueuedPageRequest[]>();
  let unsentBytes = 0;
  let copiedBytes = 0;
  let isPaused = false;

  function render(path: string): RenderedPage | null | "failed" {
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

  function processQueue(): void {
    for (const [path, all] of waiting) {
      if (isPaused || unsentBytes >= UNSENT_BYTES_MAX) return;
      waiting.delete(path);
      const requests = all.filter(({ response }) => !response.destroyed);
      if (requests.length === 0) continue;
      const start = performance.now();
      const rendered = render(path);
      isPaused = true;
      setTimeout(endPause, (performance.now() - start) * PAUSE_FACTOR).unref();
      if (rendered !== null && rendered !== "failed") trackUnsent(rendered.bytes.length, requests);
      for (const { respond } of requests) respond(rendered);
    }
  }

  function endPause(): void {
    isPaused = false;
    processQueue();
  }

  /**
   * Counts a page's size against `UNSENT_BYTES_MAX` until every client that requested it has finished reading or timed
   * out.
   */
  function trackUnsent(bytes: number, requests: readonly { readonly response: PageSink }[]): void {
    let readers = requests.length;
    unsentBytes += bytes;
    for (const { response } of requests) {
      const timer = setTimeout(() => response.destroy(), READ_TIMEOUT_MS + bytes / BYTES_PER_MS_MIN).unref();
      response.once("close", () => {
        clearTimeout(timer);
        readers -= 1;
        if (readers > 0) return;
        unsentBytes -= bytes;
        processQueue();
      });
    }
  }

  return {
    request(path, response, respond) {
      const all = waiting.get(path);
      if (all === undefined) waiting.set(path, [{ response, respond }]);
      else all.push({ response, respond });
      processQueue();
    },
    reserveCopy(bytes, response) {
      const fits = copiedBytes + bytes <= COPIED_BYTES_MAX && unsentBytes + bytes <= UNSENT_BYTES_MAX;
      const charged = fits ? bytes : 0;
      copiedBytes += charged;
      response.once("close", () => (copiedBytes -= charged));
      // A refusal must be read in time too, because a relay keeps its page until then.
      trackUnsent(charged, [{ response }]);
      return charged === bytes;
    },
  };
}
