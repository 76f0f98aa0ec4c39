/**
 * Tests a mount's control socket. Closing a socket with unread data resets the connection, which both sides must
 * survive, and commands must not overlap.
 */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import {
  BUSY,
  CONTROL,
  type Demand,
  ENDED,
  openControl,
  type Reply,
  talkTo,
} from "../../../adapters/mount/control.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import { until } from "../until.ts";

const folder = mkdtempSync(join(tmpdir(), "ciruela-control-"));
afterAll(() => rmSync(folder, { recursive: true }));

test("a command reports that the mount has ended when the socket is reset", async () => {
  const server = createServer({ pauseOnConnect: true }, (socket) => setTimeout(() => socket.destroy(), 50));
  await once(server.listen(join(folder, CONTROL)), "listening");
  const talk = await talkTo(folder);
  expect(await talk?.request({ ask: "end" })).toEqual({ trouble: ENDED });
  await talk?.closed;
  expect(await talk?.request({ ask: "end" }), "later requests get the same error").toEqual({ trouble: ENDED });
  server.close();
});

test("the mount releases the hold of a command that is killed before its response", async () => {
  let isDropped = false;
  const socket = { destroy: (): unknown => null };
  const answer = async () => {
    socket.destroy();
    return { trouble: null };
  };
  const control = await openControl(folder, answer, () => (isDropped = true));
  const own = connect(join(folder, CONTROL));
  socket.destroy = () => own.destroy();
  own.write('{"ask":"hold"}\n');
  await until(() => isDropped);
  await control.close();
  expect(isDropped).toBe(true);
});

test("a second command gets a busy response until the first one's upload has settled", async () => {
  let settled: ((reply: Reply) => void) | null = null;
  const answer = async ({ ask }: Demand): Promise<Reply> =>
    ask === "settle" ? new Promise((done) => (settled = done)) : { trouble: null };
  const control = await openControl(folder, answer, () => {});
  const [first, second] = [await talkTo(folder), await talkTo(folder)];
  await first?.request({ ask: "hold" });
  const settling = first?.request({ ask: "settle", image: "ab".repeat(32) as ImageId });
  await until(() => settled !== null);
  expect(await second?.request({ ask: "hold" })).toEqual({ trouble: BUSY });
  settled!({ trouble: null });
  await settling;
  expect(await second?.request({ ask: "hold" })).toEqual({ trouble: null });
  second?.close();
  await control.close();
});

test.each(["settles", "is killed"])("an unmount waits until the uploading command %s", async (end) => {
  const control = await openControl(
    folder,
    async () => ({ trouble: null }),
    () => {},
  );
  const [first, second] = [await talkTo(folder), await talkTo(folder)];
  await first?.request({ ask: "hold" });
  let isFree = false;
  const closing = control.close().then(() => (isFree = true));
  expect(await second?.request({ ask: "hold" })).toEqual({ trouble: ENDED });
  expect(await talkTo(folder)).toBeNull();
  expect(isFree).toBe(false);
  if (end === "is killed") first?.close();
  else
    expect(await first?.request({ ask: "settle", image: "ab".repeat(32) as ImageId })).toEqual({
      trouble: null,
    });
  await Promise.all([closing, first?.closed, second?.closed]);
});
