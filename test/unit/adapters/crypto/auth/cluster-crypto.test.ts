/**
 * Tests the cryptography derived from the cluster key: key files, datagram encryption, certificates and session proofs.
 */
import { createServer, connect, type TLSSocket } from "node:tls";
import { once } from "node:events";
import { X509Certificate } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { generateCertificate } from "../../../../../adapters/crypto/auth/self-signed-certificate.ts";
import {
  CLUSTER_KEYS_MAX,
  clusterKeyOf,
  clusterFingerprintOf,
  parseClusterKeys,
  formatClusterKey,
} from "../../../../../adapters/crypto/auth/cluster-key.ts";
import {
  clusterProof,
  verifyClusterMac,
  keyingMaterialOf,
  parseProof,
} from "../../../../../adapters/crypto/auth/proof-header.ts";
import { createSealer } from "../../../../../adapters/crypto/auth/datagram-encryption.ts";
import { SEAL_BYTES } from "../../../../../kernel/boundary/security-mode.ts";
import type { AddressInfo } from "node:net";

const keyOne = clusterKeyOf(Buffer.alloc(32, 1));
const keyTwo = clusterKeyOf(Buffer.alloc(32, 2));

test("parses the keys of cluster.key in order, ignoring line endings and comments", () => {
  const text = `# of two sites\r\n\r\n${formatClusterKey(keyTwo.secret, "next year")}\r\n  ${formatClusterKey(keyOne.secret)}`;
  const { keys, problems } = parseClusterKeys("cluster.key", Buffer.from(`\ufeff${text}`));
  expect(problems).toEqual([]);
  expect(keys.map(({ id }) => id)).toEqual([keyTwo.id, keyOne.id]);
  expect(keyOne.id).toMatch(/^SHA256:[A-Za-z0-9+/]{43}$/);
});

test.each([
  ["", "no key"],
  ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ8 me\n", "not a cluster key"],
  [formatClusterKey().replace("key-1", "key-2"), "unsupported key type"],
  [formatClusterKey().slice(0, -9), "not a cluster key"],
  [Array.from({ length: CLUSTER_KEYS_MAX + 1 }, () => formatClusterKey()).join(""), "keep at most"],
])("returns no keys and one error for the invalid key file %j", (text, reason) => {
  const { keys, problems } = parseClusterKeys("cluster.key", Buffer.from(text));
  expect(keys).toEqual([]);
  expect(problems.map(({ what, remedy }) => `${what}: ${remedy}`)).toEqual([expect.stringContaining(reason)]);
});

test("decrypts a datagram encrypted with any of the receiver's keys, and with no other key", () => {
  const bytes = Buffer.from("a packet");
  const sender = createSealer(() => [keyTwo, keyOne]);
  const [first, second] = [sender.seal(bytes), sender.seal(bytes)];
  expect(first.length).toBe(bytes.length + SEAL_BYTES);
  const receiver = createSealer(() => [keyOne, keyTwo]);
  const [opened, next] = [receiver.open(first), receiver.open(second)];
  expect(Buffer.from(opened?.bytes ?? [])).toEqual(bytes);
  expect([opened?.seal.key, opened?.seal.count, next?.seal.count]).toEqual([keyTwo.id, 1, 2]);
  expect(opened?.seal.run).toBe(next?.seal.run);
  expect(createSealer(() => [keyOne]).open(first)).toBeNull();
});

test("decrypts datagrams after the sender switches keys, but not once the receiver removes that key", () => {
  let keys = [keyOne, keyTwo];
  let accepted = [keyOne, keyTwo];
  const [sender, receiver] = [createSealer(() => keys), createSealer(() => accepted)];
  expect(receiver.open(sender.seal(Buffer.from("a")))?.seal.key).toBe(keyOne.id);
  keys = [keyTwo, keyOne];
  expect(receiver.open(sender.seal(Buffer.from("a")))?.seal.key).toBe(keyTwo.id);
  accepted = [keyOne];
  expect(receiver.open(sender.seal(Buffer.from("a")))).toBeNull();
});

test("rejects a datagram that is modified or truncated at any byte", async () => {
  const sealed = createSealer(() => [keyOne]).seal(Buffer.from("some words of a packet"));
  const receiver = createSealer(() => [keyOne]);
  await fc.assert(
    fc.property(
      fc.nat(sealed.length - 1),
      fc.integer({ min: 1, max: 255 }),
      fc.boolean(),
      (at, flip, isTruncated) => {
        const tampered = Buffer.from(isTruncated ? sealed.subarray(0, at) : sealed);
        if (!isTruncated) tampered[at] = (tampered[at] ?? 0) ^ flip;
        expect(receiver.open(tampered)).toBeNull();
      },
    ),
    { seed: 33, numRuns: 300 },
  );
});

test("both ends of a TLS session derive the same cluster key proof, which is invalid for any other session", async () => {
  const { chain, privateKey } = await generateCertificate(keyOne);
  expect(new X509Certificate(chain).checkIssued(new X509Certificate(chain))).toBe(true);
  const accepted: TLSSocket[] = [];
  const server = createServer({ cert: chain, key: privateKey, minVersion: "TLSv1.3" }, (socket) => {
    accepted.push(socket);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const materials: Buffer[] = [];
  for (const nth of [0, 1]) {
    const client = connect({ host: "127.0.0.1", port, rejectUnauthorized: false });
    await once(client, "secureConnect");
    const spki = new X509Certificate(client.getPeerCertificate().raw).publicKey;
    expect(clusterFingerprintOf(spki.export({ type: "spki", format: "der" }))).toBe(keyOne.id);
    materials.push(keyingMaterialOf(client));
    while (accepted.length <= nth) await new Promise((done) => setTimeout(done, 5));
    expect(keyingMaterialOf(accepted[nth] as TLSSocket)).toEqual(materials[nth]);
    client.destroy();
  }
  server.close();
  const [first, second] = materials as [Buffer, Buffer];
  const claimed = parseProof(clusterProof(keyOne, first));
  if (claimed?.by !== "cluster") throw new Error("expected a cluster proof");
  expect(claimed.key).toBe(keyOne.id);
  expect(verifyClusterMac(keyOne, first, claimed.mac)).toBe(true);
  expect(verifyClusterMac(keyOne, second, claimed.mac)).toBe(false);
  expect(verifyClusterMac(keyTwo, first, claimed.mac)).toBe(false);
});
