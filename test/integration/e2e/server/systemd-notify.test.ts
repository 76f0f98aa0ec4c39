/** Tests the server's sd_notify messages. The test takes the place of systemd and listens on `NOTIFY_SOCKET`. */
import { closeSync, readFileSync } from "node:fs";
import koffi from "koffi";
import { afterAll, beforeAll, expect, test } from "vitest";
import { unixSocketAddress, sendUnixDatagram } from "../../../../adapters/net/udp/unix-datagram.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const MSG_DONTWAIT = 0x40;
const libc = koffi.load("libc.so.6");
const socketC = libc.func("int socket(int domain, int type, int protocol)");
const bindC = libc.func("int bind(int fd, uint8_t *address, uint32_t length)");
const recvC = libc.func("long recv(int fd, _Out_ uint8_t *into, size_t length, int flags)");

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.103");
});
afterAll(() => rig.close());

/** Binds a Unix datagram socket. `lines` returns the lines received since its previous call. */
function listen(path: string): { lines(): readonly string[]; close(): void } {
  const fd = Number(socketC(AF_UNIX, SOCK_DGRAM, 0));
  const address = unixSocketAddress(path) ?? new Uint8Array();
  if (bindC(fd, address, address.length) !== 0) throw new Error(`cannot listen at ${path}`);
  return {
    lines() {
      const out: string[] = [];
      const into = Buffer.alloc(4_096);
      for (;;) {
        const size = Number(recvC(fd, into, into.length, MSG_DONTWAIT));
        if (size < 0) return out;
        out.push(...into.toString("utf8", 0, size).split("\n"));
      }
    },
    close: () => closeSync(fd),
  };
}

test("notifies systemd of startup, status, reload and shutdown, and pings the watchdog only while running", async () => {
  // We read nothing until the server is up. The socket buffer is full by then, and the server must not drop its state
  // messages.
  const path = rig.path("notify");
  const manager = listen(path);
  const received: string[] = [];
  const hasReceived = (line: string) => () => {
    received.push(...manager.lines());
    return received.includes(line);
  };
  rig.configure(1, [1]);
  await rig.startUnder(["env", `NOTIFY_SOCKET=${path}`, "WATCHDOG_USEC=30000"], 1);
  await until("the server is ready", hasReceived("READY=1"));
  expect(received.filter((line) => /^(READY|STATUS)=/.test(line))).toEqual([
    "STATUS=starting: scanning its disks",
    "READY=1",
    "STATUS=0 paths",
  ]);
  expect(received.some((line) => line.startsWith("EXTEND_TIMEOUT_USEC="))).toBe(true);

  const source = writeFileTree(rig.path("source"), { file: "content" });
  expect((await rig.sync("--append", `${source}:/site/v1`, rig.addressOf(1))).status).toBe(0);
  await until("the status is updated", hasReceived("STATUS=1 path"));

  received.length = 0;
  process.kill(rig.pidOf(1), "SIGSTOP");
  await until("the server is suspended", () =>
    /^State:\s+T/m.test(readFileSync(`/proc/${rig.pidOf(1)}/status`, "utf8")),
  );
  manager.lines();
  await new Promise((done) => setTimeout(done, 500)); // Longer than the watchdog timeout.
  expect(manager.lines()).toEqual([]);
  process.kill(rig.pidOf(1), "SIGCONT");
  await until("the watchdog pings resume", hasReceived("WATCHDOG=1"));

  process.kill(rig.pidOf(1), "SIGHUP");
  await until("the server has reloaded its configuration", hasReceived("READY=1"));
  expect(received.indexOf("RELOADING=1")).toBeGreaterThanOrEqual(0);
  expect(received.indexOf("RELOADING=1")).toBeLessThan(received.indexOf("READY=1"));

  expect(await rig.stop(1)).toBe(0);
  expect(hasReceived("STOPPING=1")()).toBe(true);
  expect(received.slice(received.indexOf("STOPPING=1"))).toContain("STATUS=stopping");
  manager.close();
});

test("the server starts even when NOTIFY_SOCKET names a socket that does not exist", async () => {
  rig.configure(2, [2]);
  await rig.startUnder(["env", `NOTIFY_SOCKET=${rig.path("nowhere")}`], 2);
  expect(await rig.stop(2)).toBe(0);
});

test("sendUnixDatagram delivers to a Linux abstract socket, and returns false for an invalid socket path", () => {
  const name = `@ciruela-test-${process.pid}`;
  const manager = listen(name);
  expect(sendUnixDatagram(name, "READY=1")).toBe(true);
  expect(manager.lines()).toEqual(["READY=1"]);
  manager.close();
  expect(sendUnixDatagram(name, "READY=1")).toBe(false);
  for (const path of ["", "@", "vsock:2:1234", "relative", `/${"a".repeat(200)}`])
    expect(sendUnixDatagram(path, "READY=1"), path).toBe(false);
});
