import { PassThrough } from "node:stream";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { createPageQueue, TextPage } from "../../../../../adapters/net/http/page-queue.ts";
import { createStreamPageServer } from "../../../../../adapters/net/http/stream-pages.ts";

const MIB = 1024 * 1024;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Every page has the same size. A client reads a response only when the test calls its `read`. */
function createServer(bytes = MIB) {
  const body = "x".repeat(bytes);
  const queue = createPageQueue({ page: () => new TextPage("text/plain", body), pageFailed() {} });
  const serve = createStreamPageServer({
    authorise: (_socket, _proof, target, done) => done({ target }),
    queueOf: () => queue,
    relay: { machine: "m", forward: (_keys, _url, reply) => (reply({ status: 200, body }), () => {}) },
  });
  function get(target, socket = new PassThrough()) {
    const client = { socket, status: null, read: null };
    serve(socket, null, target, ({ status }, read) => Object.assign(client, { status, read }));
    return client;
  }
  return { queue, get };
}

const settle = (ms = 100) => vi.advanceTimersByTimeAsync(ms);

describe.each(["/history/", "/relay/?to=peer"])("the multiplexed page %s", (target) => {
  test("is referred to HTTP while unread copies fill their part of the budget", async () => {
    const { queue, get } = createServer();
    const clients = Array.from({ length: 40 }, () => get(target));
    await settle();
    expect(clients.map(({ status }) => status)).toEqual([...Array(8).fill(200), ...Array(32).fill(413)]);

    clients[0].read();
    clients[1].socket.destroy();
    await settle();
    const later = [get(target), get(target), get(target)];
    await settle();
    expect(later.map(({ status }) => status)).toEqual([200, 200, 413]);

    const overHttp = vi.fn();
    for (let at = 0; at < 16; at++) queue.request(`/${at}/`, new PassThrough(), overHttp);
    await settle();
    expect(overHttp).toHaveBeenCalledTimes(8);
  });

  test("waits until its connection has read the previous one", async () => {
    const { get } = createServer();
    const first = get(target);
    const second = get(target, first.socket);
    await settle();
    expect(second.status).toBeNull();
    first.read();
    await settle();
    expect(second.status).toBe(200);
  });

  test.each([MIB, MIB + 1])(
    "of %i bytes disconnects only a client that does not read the response",
    async (bytes) => {
      const { get } = createServer(bytes);
      const [stalled, reader] = [get(target), get(target)];
      await settle();
      reader.read();
      await settle(70_000);
      expect([stalled.socket.destroyed, reader.socket.destroyed]).toEqual([true, false]);
    },
  );
});
