/**
 * Tests FUSE INTERRUPT handling. A stopped child process stands in for a process that is blocked on a request, because
 * its signals also stay pending.
 *
 * @module-tag ci
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { constants } from "node:os";
import { afterEach, expect, test } from "vitest";
import type { MountFileSystem } from "../../../../../adapters/mount/file-system-interface.ts";
import { signalIntentOf } from "../../../../../adapters/mount/fuse/interrupts.ts";
import { OPERATION, putUint64, REQUEST_HEADER_BYTES } from "../../../../../adapters/mount/fuse/protocol.ts";
import { createFuseDispatcher } from "../../../../../adapters/mount/fuse/request-dispatcher.ts";
import { until } from "../../../../support/rig/child-processes.ts";
import { checkedPid } from "../../../../support/rig/process-ids.ts";

const { EINTR } = constants.errno;
const REQUEST_ID = 2;
let child: ChildProcess | undefined;
afterEach(() => void child?.kill("SIGKILL"));

/** Returns the PID of a stopped process that handles SIGUSR1 and SIGINT and has `signal` pending. */
async function spawnWithPendingSignal(signal: NodeJS.Signals): Promise<number> {
  const shell = spawn("/bin/sh", ["-c", "trap : USR1 INT; echo; read line"]);
  child = shell;
  await once(shell.stdout, "data");
  shell.kill("SIGSTOP");
  await until("the shell stops", () =>
    readFileSync(`/proc/${shell.pid}/status`, "latin1").includes("(stopped)"),
  );
  shell.kill(signal);
  return checkedPid(shell.pid);
}

/** Sends a request that blocks, followed by a FUSE INTERRUPT for it. */
function interrupt(operation: number, thread: number): { errnos: number[]; finish: () => void } {
  const errnos: number[] = [];
  let deliverBlock = (): void => {};
  const block = new Promise<readonly Uint8Array[]>((done) => (deliverBlock = () => done([])));
  const requests = createFuseDispatcher(
    { respond: (_, errno) => void errnos.push(errno), notify: async () => {}, end: () => {} },
    {
      files: { read: () => block, changes: { write: () => {} } } as unknown as MountFileSystem,
      defaults: { uid: 0, gid: 0, validMs: 0 },
      usage: () => ({ totalBytes: 0, freeBytes: 0 }),
      deadlineMs: 60_000,
      catchUp: async () => {},
      crashed: (error) => expect.unreachable(String(error)),
    },
  );
  requests.hold();
  for (const each of [operation, OPERATION.interrupt]) {
    const request = Buffer.alloc(REQUEST_HEADER_BYTES + 40);
    request.writeUInt32LE(each, 4);
    putUint64(request, 8, each === operation ? REQUEST_ID : REQUEST_ID + 1);
    request.writeUInt32LE(each === operation ? thread : 0, 32);
    putUint64(request, REQUEST_HEADER_BYTES, REQUEST_ID);
    requests.handle(request);
  }
  const finish = (): void => {
    deliverBlock();
    requests.release();
  };
  return { errnos, finish };
}

test.each(["open", "read", "write"] as const)(
  "the FUSE operation %s still succeeds when the calling process receives a signal that it handles",
  async (name) => {
    const { errnos, finish } = interrupt(OPERATION[name], await spawnWithPendingSignal("SIGUSR1"));
    finish();
    await until("the request is answered", () => errnos.length > 0);
    expect(errnos).toEqual([0]);
  },
);

test("a fatal signal cancels a FUSE request that an earlier, handled signal had interrupted, without a second INTERRUPT", async () => {
  const { errnos, finish } = interrupt(OPERATION.write, await spawnWithPendingSignal("SIGUSR1"));
  expect(errnos).toEqual([]);
  child?.kill("SIGQUIT");
  await until("the request is cancelled", () => errnos.length > 0);
  finish();
  expect(errnos).toEqual([EINTR]);
});

test("a SIGINT that the caller handles cancels its blocked FUSE request, so that the signal handler can run", async () => {
  const { errnos } = interrupt(OPERATION.read, await spawnWithPendingSignal("SIGINT"));
  expect(errnos).toEqual([]);
  await until("the request is cancelled", () => errnos.length > 0);
  expect(errnos).toEqual([EINTR]);
});

test.each([
  ["SIGKILL", "SigPnd:\t0100", "fatal"],
  ["a blocked SIGTERM", "SigPnd:\t0\nShdPnd:\t4000\nSigBlk:\t4000", "continue"],
  ["Ctrl-Z", "SigPnd:\t0\nShdPnd:\t80000", "continue"],
  ["a hidden process", "", "unknown"],
])(
  "signalIntentOf classifies the pending signals in /proc/PID/status as expected for %s",
  (_, lines, intent) => {
    expect(signalIntentOf(`Name:\tcat\n${lines}\n`)).toBe(intent);
  },
);
