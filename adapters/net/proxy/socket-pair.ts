/** Connected local sockets, for which Node.js has no API. TLS and the HTTP agents need a real socket to unreference. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** A socket's path has at most 103 bytes on macOS. `ssh` appends 17, and expands some punctuation. */
const USABLE_DIRECTORY = /^\/[\w./+-]{0,58}$/;

/** Creates a directory that only this user can enter. */
export function makeSocketDirectory(): string {
  return mkdtempSync(join(USABLE_DIRECTORY.test(tmpdir()) ? tmpdir() : "/tmp", "ciruela-ssh-"));
}

export async function createSocketPair(): Promise<readonly [Socket, Socket]> {
  const directory = process.platform === "win32" ? null : makeSocketDirectory();
  const path = directory === null ? `\\\\.\\pipe\\ciruela-${randomUUID()}` : join(directory, "pair");
  const listener = createServer({ allowHalfOpen: true }).listen({ path, exclusive: true });
  const near = connect(path);
  // Both calls have taken effect, so nothing is left behind if the process exits now.
  if (directory !== null) rmSync(directory, { recursive: true });
  try {
    const [[far]] = await Promise.all([once(listener, "connection"), once(near, "connect")]);
    near.resetAndDestroy = () => near.destroy(); // It would throw, because only TCP has resets.
    return [near, far as Socket];
  } finally {
    listener.close();
  }
}
