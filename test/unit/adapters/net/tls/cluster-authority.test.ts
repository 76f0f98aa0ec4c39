/** Verifies a server under its cluster's authority with OpenSSL, as a program that is not ciruela does. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import type { ClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { authorityPemOf, issueServerCertificate } from "../../../../../adapters/net/tls/cluster-authority.ts";
import { splitAddress } from "../../../../../adapters/net/address.ts";
import { CLUSTER_KEY_ONE as OLD, CLUSTER_KEY_TWO as NEW, openSecureTestServer } from "./test-server.ts";

/** Starts a server, and returns a function that makes one handshake with it. */
async function startServer(keys: readonly ClusterKey[]) {
  const server = await openSecureTestServer("closed", keys);
  onTestFinished(() => server.close());
  return async (ca: string, servername = "cluster.ciruela.invalid") => {
    const socket = connect({
      ...splitAddress(server.http.address),
      servername,
      ca,
      rejectUnauthorized: false,
    });
    await once(socket, "secureConnect");
    const result = { isVerified: socket.authorized, pem: String(socket.getPeerX509Certificate()) };
    socket.destroy();
    return result;
  };
}

test("the authority of a key never changes", async () => {
  const authority = new X509Certificate(await authorityPemOf(OLD));
  expect(authority.verify(authority.publicKey)).toBe(true);
  expect(authority.fingerprint).toMatchInlineSnapshot(
    `"C3:05:56:2D:39:21:E9:AB:53:8C:A1:DD:08:71:67:A2:04:0E:AC:91"`,
  );
});

test.each([
  ["before a rotation", [OLD], [true, false, true]],
  ["once the new key is accepted", [OLD, NEW], [true, false, true]],
  ["once the new key is active", [NEW, OLD], [false, true, true]],
  ["after a rotation", [NEW], [false, true, true]],
])("%s, OpenSSL verifies a server if it trusts the first key's authority", async (_, keys, expected) => {
  const handshake = await startServer(keys);
  const [old, next] = [await authorityPemOf(OLD), await authorityPemOf(NEW)];
  const results = await Promise.all([old, next, old + next].map((ca) => handshake(ca)));
  expect(results.map(({ isVerified }) => isVerified)).toEqual(expected);
});

test("the authority of each key signs the intermediate certificate", async () => {
  const [, , last = ""] = (await issueServerCertificate([NEW, OLD])).chain.split(/(?=-----BEGIN)/);
  expect(new X509Certificate(last).verify(new X509Certificate(await authorityPemOf(OLD)).publicKey)).toBe(
    true,
  );
});

test("the new authority signs no key that can be derived from the old cluster key", async () => {
  const certifiedKeys = async () =>
    (await issueServerCertificate([OLD, NEW])).chain
      .split(/(?=-----BEGIN)/)
      .map((pem) => new X509Certificate(pem).publicKey.export({ format: "jwk" }).x);
  const [first, second] = [await certifiedKeys(), await certifiedKeys()];
  expect(first.filter((key) => second.includes(key))).toEqual([]);
});

test("a client that has pinned the self-signed certificate still verifies the server", async () => {
  const handshake = await startServer([OLD]);
  const { pem } = await handshake("", "web1");
  expect(await handshake(pem, "ciruela.invalid")).toEqual({ isVerified: true, pem });
});
