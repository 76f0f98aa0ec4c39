/**
 * TLS handshakes and encrypted gossip sent to a server that has no cluster key, and security options that do not exist.
 * Such traffic must be dropped and such options rejected, so that users never rely on protection that is not in effect.
 * Titles start with a case ID from `case-catalog.ts`.
 */
import { spawn } from "node:child_process";
import { createCipheriv } from "node:crypto";
import { connect as connectPlain } from "node:net";
import { connect, type ConnectionOptions } from "node:tls";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parseDirectoryFile } from "../../../adapters/daemon/config/directory-file.ts";
import { formatConfigProblem } from "../../../adapters/config/config-problem.ts";
import { encodePacket } from "../../../kernel/core/wire/packets/packet-codec.ts";
import { build } from "../../support/ensure-built.ts";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../support/rig/server-config.ts";
import { addressOf, createRig, machineOf, EMPTY_GOSSIP } from "../../unit/kernel/node-rig.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.83");
  await rig.startAll(1);
});
afterAll(() => rig.close());

async function expectAlive(): Promise<void> {
  expect(await rig.page(1)).toMatchObject({ state: "running" });
}

describe("TLS connections to a server without TLS", () => {
  test.each<readonly [what: string, options: ConnectionOptions]>([
    ["BH10 TLS 1.3 without SNI", { minVersion: "TLSv1.3" }],
    ["BH10 TLS 1.2 with SNI", { maxVersion: "TLSv1.2", servername: "cluster.example" }],
    ["BH10 TLS 1.0", { minVersion: "TLSv1", maxVersion: "TLSv1", ciphers: "DEFAULT@SECLEVEL=0" }],
  ])(
    "%s: the handshake fails against a server without TLS, and the server keeps running",
    async (_, options) => {
      const socket = connect({
        host: rig.addressOf(1),
        port: rig.port,
        rejectUnauthorized: false,
        ...options,
      });
      const error = await new Promise<NodeJS.ErrnoException>((failed, secure) => {
        socket.on("error", failed);
        socket.on("secureConnect", () => secure(new Error("the TLS handshake succeeded")));
      });
      expect(error.code).toMatch(/WRONG_VERSION_NUMBER|PACKET_LENGTH|RECORD|ECONNRESET/);
      await expectAlive();
    },
  );

  test("BH10 closes a connection that sends 16 kB of TLS handshake bytes (0x16) and then stalls", async () => {
    const socket = connectPlain(rig.port, rig.addressOf(1));
    socket.on("error", () => {});
    socket.write(Buffer.alloc(16 * 1024, 0x16));
    const closed = new Promise<boolean>((done) => {
      socket.on("close", () => done(true));
      setTimeout(done, WAIT_TIMEOUT_MS, false).unref();
    });
    socket.resume();
    expect(await closed).toBe(true);
    await expectAlive();
  });
});

test("BH11 reports `tls: required` in a directory's configuration file as an error in that file", () => {
  const text = "directory: /srv/a\nappend-only: true\nnum-levels: 1\ntls: required\n";
  const parsed = parseDirectoryFile("a.yaml", "a", Buffer.from(text));
  expect(parsed.ok ? [] : parsed.problems.map(formatConfigProblem)).toEqual([
    expect.stringMatching(/^a\.yaml:4:1: .*tls/),
  ]);
});

test.each([
  ["BH11 a server started with --tls", ["--tls", "required"]],
  ["BK11 a server started with --tls-pins", ["--tls-pins", "/dev/null"]],
  ["BG15 a server started with --verify-incoming", ["--verify-incoming"]],
  ["BG15 a server started with --cluster-key", ["--cluster-key", "/dev/null"]],
])("%s makes the server exit with a usage error that names the option", async (_, options) => {
  const child = spawn(process.execPath, [SERVER_PROGRAM, "-c", rig.path("server-1/config"), ...options]);
  const { status, stderr } = await collectOutput(child);
  expect([status, stderr]).toEqual([64, expect.stringContaining(options[0] ?? "")]);
});

test("BK11 the client rejects --tls-pins as an unknown option", async () => {
  const { status, stderr } = await rig.client([
    "ls",
    "-d",
    "/site",
    "--tls-pins",
    "/dev/null",
    rig.addressOf(1),
  ]);
  expect([status, stderr]).toEqual([64, expect.stringContaining("--tls-pins")]);
});

describe("encrypted gossip packets sent to a server without a cluster key", () => {
  const plaintext = encodePacket({ machine: machineOf(1), yourConfig: null, message: EMPTY_GOSSIP });

  /**
   * Builds an encrypted packet: a plaintext header (version, label, sender, per-start salt, counter), the ciphertext,
   * and the authentication tag.
   */
  function encryptPacket(key: number, label = "cluster"): Uint8Array {
    const head = Buffer.concat([
      Buffer.from([1]),
      Buffer.from(label),
      Buffer.alloc(16, 1),
      Buffer.alloc(8, 2),
      Buffer.alloc(8),
    ]);
    const cipher = createCipheriv("chacha20-poly1305", Buffer.alloc(32, key), Buffer.alloc(12), {
      authTagLength: 16,
    });
    cipher.setAAD(head, { plaintextLength: plaintext.length });
    const body = Buffer.concat([cipher.update(plaintext), cipher.final()]);
    return Buffer.concat([head, body, cipher.getAuthTag()]);
  }

  function expectDropped(packets: readonly Uint8Array[]): void {
    const kernelRig = createRig();
    kernelRig.start();
    for (const bytes of packets)
      expect(kernelRig.feed({ kind: "datagram", from: addressOf(1), bytes })).toEqual([]);
    const { undecodable, peers } = kernelRig.node.gossip.view;
    expect([undecodable, peers.size]).toEqual([packets.length, 0]);
  }

  test.each<readonly [what: string, bytes: Uint8Array]>([
    ["BG15 an encrypted packet", encryptPacket(1)],
    ["BG15 a packet encrypted with another key", encryptPacket(2)],
    ["BG15 a packet from another cluster", encryptPacket(1, "other")],
    ["BG15 a packet with a truncated tag", encryptPacket(1).subarray(0, -8)],
  ])("%s is dropped without a response by a server that has no cluster key", (_, bytes) => {
    expectDropped([bytes]);
  });

  test("BG15 drops an encrypted packet with a bit flipped at any position, without a response", () => {
    const packet = encryptPacket(1);
    expectDropped(
      Array.from(packet, (byte, at) => Buffer.from(packet).fill(byte ^ (1 << (at % 8)), at, at + 1)),
    );
  });
});
