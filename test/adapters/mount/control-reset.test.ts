/** A side that ends with unread bytes resets the connection: the other one goes on. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { CONTROL, ENDED, openControl, talkTo } from "../../../adapters/mount/control.ts";
import { until } from "../until.ts";

const folder = mkdtempSync(join(tmpdir(), "ciruela-control-"));
afterAll(() => rmSync(folder, { recursive: true }));

test("a command hears that the mount has ended", async () => {
  const server = createServer({ pauseOnConnect: true }, (socket) => setTimeout(() => socket.destroy(), 50));
  await once(server.listen(join(folder, CONTROL)), "listening");
  const talk = await talkTo(folder);
  expect(await talk?.ask({ ask: "end" })).toEqual({ trouble: ENDED });
  server.close();
});

test("a mount takes back what a command has begun that was killed before its answer", async () => {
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
  control.close();
  expect(isDropped).toBe(true);
});
