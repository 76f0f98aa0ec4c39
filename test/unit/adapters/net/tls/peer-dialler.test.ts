/** Tests TLS sessions between servers of one cluster, with real sockets. */
import { once } from "node:events";
import { type AddressInfo, createServer as createPlain, type Server, type Socket } from "node:net";
import { createServer, type TLSSocket } from "node:tls";
import { afterEach, expect, test } from "vitest";
import { generateCertificate } from "../../../../../adapters/crypto/auth/self-signed-certificate.ts";
import { type ClusterKey, clusterKeyOf } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { createPeerDialler } from "../../../../../adapters/net/tls/peer-dialler.ts";
import {
  verifyClusterMac,
  keyingMaterialOf,
  parseProof,
} from "../../../../../adapters/crypto/auth/proof-header.ts";
import { serverNameOf } from "../../../../../adapters/net/tls/sni-name.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

const keyOne = clusterKeyOf(Buffer.alloc(32, 1));
const keyTwo = clusterKeyOf(Buffer.alloc(32, 2));
const cleanups: (() => unknown)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
});

async function listen(server: Server): Promise<Address> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  cleanups.push(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}` as Address;
}

async function startServer(key: ClusterKey) {
  const { chain, privateKey } = await generateCertificate(key);
  const names: (string | false | null)[] = [];
  const accepted: TLSSocket[] = [];
  const received: string[] = [];
  let ended = 0;
  const server = createServer({ cert: chain, key: privateKey, minVersion: "TLSv1.3" }, (socket) => {
    names.push(socket.servername);
    accepted.push(socket);
    socket.on("data", (bytes) => received.push(bytes.toString()));
    cleanups.push(() => socket.destroy());
  });
  server.on("connection", (raw: Socket) => raw.once("close", () => (ended += 1)));
  return { address: await listen(server), names, accepted, received, ended: () => ended };
}

const dialler = (...keys: ClusterKey[]) =>
  createPeerDialler(createKeyring({ mode: "mixed", keys, certificate: null }));

test("a server dialling a peer requests its own first cluster key through SNI, but authenticates with the key that the peer presents", async () => {
  const { address, names, accepted } = await startServer(keyOne);
  const session = await dialler(keyTwo, keyOne).open(address, "127.0.0.3");
  cleanups.push(() => session.socket.destroy());
  await until(() => accepted.length === 1);
  expect(names).toEqual([serverNameOf(keyTwo.id)]);
  expect(session.proved).toEqual({ by: "cluster", key: keyOne.id });
  const [socket] = accepted as [TLSSocket];
  expect(socket.remoteAddress).toBe("127.0.0.3");
  const claimed = parseProof(session.proof ?? undefined);
  if (claimed?.by !== "cluster") throw new Error("expected a cluster proof");
  expect([claimed.key, verifyClusterMac(keyOne, keyingMaterialOf(socket), claimed.mac)]).toEqual([
    keyOne.id,
    true,
  ]);
});

test("a server dialling a peer rejects an unknown cluster key, and sends that peer no authentication proof", async () => {
  const { address, received, ended } = await startServer(keyOne);
  await expect(dialler(keyTwo).open(address, undefined)).rejects.toThrow(keyOne.id);
  await until(() => ended() === 1);
  expect(received).toEqual([]);
});

test("dialling a peer over TLS fails when the peer closes or refuses the connection, or does not support TLS", async () => {
  const address = await listen(createPlain((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n")));
  await expect(dialler(keyOne).open(address, undefined)).rejects.toThrow();
  const ending = await listen(createPlain((socket) => socket.destroy()));
  await expect(dialler(keyOne).open(ending, undefined)).rejects.toThrow();
  await expect(dialler(keyOne).open("127.0.0.1:1" as Address, undefined)).rejects.toThrow("ECONNREFUSED");
});

test("uses TLS for peers known to support it in mixed mode, and for all peers in closed mode", () => {
  const address = "127.0.0.1:1" as Address;
  const wantsTlsIn = (mode: "mixed" | "closed", wanted: boolean) =>
    createPeerDialler(createKeyring({ mode, keys: [keyOne], certificate: null })).wantsTls(address, wanted);
  expect([wantsTlsIn("mixed", false), wantsTlsIn("mixed", true), wantsTlsIn("closed", false)]).toEqual([
    false,
    true,
    true,
  ]);
  const open = createPeerDialler(createKeyring());
  expect([open.wantsTls(address, true), open.plainRefused(address)]).toEqual([false, false]);
});
