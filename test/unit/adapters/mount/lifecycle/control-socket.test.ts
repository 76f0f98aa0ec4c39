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
  MOUNT_BUSY_MESSAGE,
  CONTROL_SOCKET_NAME,
  type ControlRequest,
  MOUNT_EXITED_MESSAGE,
  startControlServer,
  type ControlResponse,
  connectToMount,
} from "../../../../../adapters/mount/lifecycle/control-socket.ts";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-control-"));
afterAll(() => rmSync(directory, { recursive: true }));

test("a command reports that the mount process has exited when the control socket is reset", async () => {
  const server = createServer({ pauseOnConnect: true }, (socket) => setTimeout(() => socket.destroy(), 50));
  await once(server.listen(join(directory, CONTROL_SOCKET_NAME)), "listening");
  const client = await connectToMount(directory);
  expect(await client?.request({ ask: "end" })).toEqual({ trouble: MOUNT_EXITED_MESSAGE });
  await client?.closed;
  expect(await client?.request({ ask: "end" }), "later requests get the same error").toEqual({
    trouble: MOUNT_EXITED_MESSAGE,
  });
  server.close();
});

test("the mount releases a command's exclusive hold on it when the command is killed before receiving the response", async () => {
  let isDropped = false;
  const socket = { destroy: (): unknown => null };
  const respond = async () => {
    socket.destroy();
    return { trouble: null };
  };
  const control = await startControlServer(directory, respond, () => (isDropped = true));
  const client = connect(join(directory, CONTROL_SOCKET_NAME));
  socket.destroy = () => client.destroy();
  client.write('{"ask":"hold"}\n');
  await until(() => isDropped);
  await control.close();
  expect(isDropped).toBe(true);
});

test("the mount responds 'busy' to a second command until it has finished processing the first command's upload", async () => {
  let resolveSettle: ((reply: ControlResponse) => void) | null = null;
  const respond = async ({ ask }: ControlRequest): Promise<ControlResponse> =>
    ask === "settle" ? new Promise((done) => (resolveSettle = done)) : { trouble: null };
  const control = await startControlServer(directory, respond, () => {});
  const [first, second] = [await connectToMount(directory), await connectToMount(directory)];
  await first?.request({ ask: "hold" });
  const settling = first?.request({ ask: "settle", image: "ab".repeat(32) as ImageId });
  await until(() => resolveSettle !== null);
  expect(await second?.request({ ask: "hold" })).toEqual({ trouble: MOUNT_BUSY_MESSAGE });
  resolveSettle!({ trouble: null });
  await settling;
  expect(await second?.request({ ask: "hold" })).toEqual({ trouble: null });
  second?.close();
  await control.close();
});

test.each(["settles", "is killed"])("an unmount waits until the uploading command %s", async (ending) => {
  const control = await startControlServer(
    directory,
    async () => ({ trouble: null }),
    () => {},
  );
  const [first, second] = [await connectToMount(directory), await connectToMount(directory)];
  await first?.request({ ask: "hold" });
  let isClosed = false;
  const closing = control.close().then(() => (isClosed = true));
  expect(await second?.request({ ask: "hold" })).toEqual({ trouble: MOUNT_EXITED_MESSAGE });
  expect(await connectToMount(directory)).toBeNull();
  expect(isClosed).toBe(false);
  if (ending === "is killed") first?.close();
  else
    expect(await first?.request({ ask: "settle", image: "ab".repeat(32) as ImageId })).toEqual({
      trouble: null,
    });
  await Promise.all([closing, first?.closed, second?.closed]);
});
