/**
 * Tests the client's TLS dialler with real sessions: which servers it trusts, how it maintains `known_clusters`, and
 * how it authenticates the user.
 */
import { generateKeyPairSync, type KeyObject, sign, verify } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer as createPlain, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createSecureContext, createServer, type TLSSocket } from "node:tls";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { SigningKey } from "../../../../../adapters/crypto/ssh-keys/private-keys.ts";
import { generateCertificate } from "../../../../../adapters/crypto/auth/self-signed-certificate.ts";
import {
  type ClientTrustOptions,
  createClientDialler,
  type TrustNotice,
} from "../../../../../adapters/net/tls/client-dialler.ts";
import { type ClusterKey, clusterKeyOf } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { knownClustersFile, readKnownClusters } from "../../../../../adapters/net/tls/known-clusters.ts";
import {
  keyingMaterialOf,
  parseProof,
  proofPayload,
} from "../../../../../adapters/crypto/auth/proof-header.ts";
import { serverNameOf } from "../../../../../adapters/net/tls/sni-name.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { until } from "../../../../support/poll-until.ts";

const keyOne = clusterKeyOf(Buffer.alloc(32, 1));
const keyTwo = clusterKeyOf(Buffer.alloc(32, 2));
const otherKey = clusterKeyOf(Buffer.alloc(32, 3));

const REPLACED_COMMENT = `# replaced ${keyOne.id} by ${keyTwo.id}\n`;

const cleanups: (() => unknown)[] = [];
let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-known-"));
});
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
  rmSync(directory, { recursive: true });
});

async function listen(server: Server): Promise<Address> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  cleanups.push(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}` as Address;
}

/** Starts a TLS server that presents the key requested through SNI, or else its first key. */
async function startServer(...keys: readonly ClusterKey[]) {
  const accepted: TLSSocket[] = [];
  const contexts = new Map<string, ReturnType<typeof createSecureContext>>();
  for (const key of keys) {
    const { chain, privateKey } = await generateCertificate(key);
    contexts.set(serverNameOf(key.id), createSecureContext({ cert: chain, key: privateKey }));
  }
  const [first] = contexts.values();
  const server = createServer(
    { SNICallback: (name, done) => done(null, contexts.get(name) ?? first), minVersion: "TLSv1.3" },
    (socket) => {
      accepted.push(socket);
      socket.on("error", () => {});
      cleanups.push(() => socket.destroy());
    },
  );
  server.on("tlsClientError", () => {});
  return { address: await listen(server), accepted };
}

type TestKeyPair = SigningKey & { readonly key: KeyObject };

function createKeyPair(): TestKeyPair {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const raw = publicKey.export({ type: "spki", format: "der" }).subarray(-32).toString("hex");
  return { publicKey: raw as PublicKey, sign: (bytes) => sign(null, bytes, privateKey), key: publicKey };
}

function createClient(overrides: Partial<ClientTrustOptions> = {}) {
  const notices: TrustNotice[] = [];
  const dialler = createClientDialler({
    known: readKnownClusters(join(directory, "a", "known_clusters")),
    named: null,
    isOneCluster: true,
    trustsOnFirstUse: true,
    hostOf: (address) => `node:${address.split(":")[1]}`,
    keys: () => Promise.resolve([]),
    notify: (each) => notices.push(each),
    failed: (error) => {
      throw error;
    },
    ...overrides,
  });
  const open = async (address: Address) => {
    const session = await dialler.open(address, undefined);
    cleanups.push(() => session.socket.destroy());
    return session;
  };
  return { dialler, notices, open };
}

const readKnownText = (): string => readFileSync(join(directory, "a", "known_clusters"), "utf8");

test("the client switches to TLS and pins the server's cluster key once the server refuses plaintext", async () => {
  const { address } = await startServer(keyOne, keyTwo);
  const first = createClient();
  expect(first.dialler.wantsTls(address, false)).toBe(false);
  expect(first.dialler.plainRefused(address)).toBe(true);
  expect(first.dialler.wantsTls(address, false)).toBe(true);
  const session = await first.open(address);
  expect([session.proved, session.proof]).toEqual([{ by: "cluster", key: keyOne.id }, null]);
  await first.open(address);
  const host = `node:${address.split(":")[1]}`;
  expect(first.notices).toEqual([{ kind: "new_cluster", host, key: keyOne.id, why: null }]);
  expect(readKnownText()).toBe(`${host} ${keyOne.id}\n`);
  expect(statSync(join(directory, "a", "known_clusters")).mode & 0o777).toBe(0o600);

  const later = createClient();
  expect(later.dialler.wantsTls(address, false)).toBe(true);
  await later.open(address);
  expect(later.notices).toEqual([]);
});

test("the client rejects a server whose cluster key differs from the pinned one, and sends it no authentication proof", async () => {
  const { address, accepted } = await startServer(otherKey);
  const host = `node:${address.split(":")[1]}`;
  const known = readKnownClusters(join(directory, "a", "known_clusters"));
  known.save(host, [keyOne.id]);
  const late = createClient({ keys: () => Promise.reject(new Error("no signing key should be requested")) });
  await expect(late.open(address)).rejects.toThrow(otherKey.id);
  await expect(late.open(address)).rejects.toThrow(otherKey.id);
  expect(late.notices).toEqual([{ kind: "other_cluster", host, key: otherKey.id, expected: "known" }]);
  await until(() => accepted.every((socket) => socket.destroyed));
  expect(readKnownText()).toBe(`${host} ${keyOne.id}\n`);

  const named = createClient({ named: [keyTwo.id] });
  await expect(named.open(address)).rejects.toThrow(otherKey.id);
  expect(named.notices).toEqual([{ kind: "other_cluster", host, key: otherKey.id, expected: "named" }]);
});

test("the client rejects a server that presents a different cluster's key, unless the command targets several clusters", async () => {
  const [first, second] = [await startServer(keyOne), await startServer(otherKey)];
  const { dialler, open, notices } = createClient();
  await open(first.address);
  expect(dialler.wantsTls(second.address, false)).toBe(true);
  await expect(open(second.address)).rejects.toThrow(otherKey.id);
  expect(notices.map(({ kind }) => kind)).toEqual(["new_cluster", "other_cluster"]);

  const both = createClient({ isOneCluster: false });
  expect(both.dialler.wantsTls(second.address, false)).toBe(false);
  await both.open(second.address);
  expect(both.notices).toMatchObject([{ kind: "new_cluster", key: otherKey.id }]);
});

test("the client pins the new cluster key when it contacts a server that announces both keys during a rotation", async () => {
  const before = await startServer(keyOne, keyTwo);
  const after = await startServer(keyTwo);
  const host = "node:1";
  const during = createClient({ hostOf: () => host });
  await during.open(before.address);
  during.dialler.acceptsKeys?.(before.address, `${keyOne.id} ${keyTwo.id}`);
  expect(readKnownText()).toBe(`${host} ${keyOne.id} ${keyTwo.id}\n`);
  const later = createClient({ hostOf: () => host });
  await later.open(after.address);
  later.dialler.acceptsKeys?.(after.address, keyTwo.id);
  expect([later.notices, readKnownText()]).toEqual([[], `${REPLACED_COMMENT}${host} ${keyTwo.id}\n`]);
  // A script may still name the old key: `known_clusters` records its successor.
  const script = createClient({ named: [keyOne.id] });
  await script.open(after.address);
  expect(script.notices).toMatchObject([{ kind: "outdated_fingerprint", key: keyTwo.id, origin: "named" }]);
  // The client ignores key lists that share no trusted key or that contain an invalid fingerprint.
  later.dialler.acceptsKeys?.(after.address, otherKey.id);
  later.dialler.acceptsKeys?.(after.address, `${keyTwo.id} x`);
  expect(readKnownText()).not.toContain(otherKey.id);
});

test("applies a key rotation learnt from one server to the other servers of the cluster", async () => {
  const before = await startServer(keyOne);
  const during = await startServer(keyOne, keyTwo);
  const after = await startServer(keyTwo);
  const clientFor = (host: string) => createClient({ hostOf: () => host });
  for (const host of ["node:1", "node:2"]) await clientFor(host).open(before.address);
  const first = clientFor("node:1");
  await first.open(during.address);
  first.dialler.acceptsKeys?.(during.address, `${keyOne.id} ${keyTwo.id}`);
  const last = clientFor("node:1");
  await last.open(after.address);
  last.dialler.acceptsKeys?.(after.address, keyTwo.id);
  expect(readKnownText()).toBe(`node:2 ${keyTwo.id}\n${REPLACED_COMMENT}node:1 ${keyTwo.id}\n`);
  await clientFor("node:2").open(after.address);
});

test("the client never again trusts a cluster key that a rotation removed, even if a server announces it or --cluster is given", async () => {
  const [stolen, during, after] = [
    await startServer(keyOne),
    await startServer(keyTwo, keyOne),
    await startServer(keyTwo),
  ];
  const clientFor = (host: string, overrides: Partial<ClientTrustOptions> = {}) =>
    createClient({ hostOf: () => host, ...overrides });
  async function contact(host: string, address: Address, ...keys: readonly ClusterKey[]): Promise<void> {
    const { dialler, open } = clientFor(host);
    await open(address);
    dialler.acceptsKeys?.(address, keys.map(({ id }) => id).join(" "));
  }
  for (const host of ["node:1", "node:2", "node:5"]) await contact(host, stolen.address, keyOne);
  await contact("node:1", during.address, keyTwo, keyOne);
  await expect(clientFor("node:5", { named: [keyTwo.id] }).open(stolen.address)).rejects.toThrow(keyOne.id);
  await contact("node:5", stolen.address, keyOne); // the client assumes that this server is merely behind
  await contact("node:1", after.address, keyTwo);
  await contact("node:2", during.address, keyTwo, keyOne);
  for (const overrides of [{}, { named: [keyTwo.id] }])
    await expect(clientFor("node:5", overrides).open(stolen.address)).rejects.toThrow(keyOne.id);
  await clientFor("node:2", { named: [keyOne.id] }).open(after.address);
});

test("a server of one cluster cannot claim the key of another cluster", async () => {
  const [first, second] = [await startServer(keyOne), await startServer(otherKey)];
  const hosts = new Map([
    [first.address, "node:1"],
    [second.address, "node:2"],
  ]);
  const both = createClient({ isOneCluster: false, hostOf: (address) => hosts.get(address) ?? address });
  await both.open(first.address);
  await both.open(second.address);
  both.dialler.acceptsKeys?.(second.address, `${otherKey.id} ${keyOne.id} ${keyTwo.id}`);
  expect(readKnownText()).toBe(`node:1 ${keyOne.id}\nnode:2 ${otherKey.id} ${keyTwo.id}\n`);
  await expect(createClient({ hostOf: () => "node:1" }).open(second.address)).rejects.toThrow(otherKey.id);
});

test("the client authenticates with keys that need no passphrase first, and tries all keys only after the server rejects them", async () => {
  const { address, accepted } = await startServer(keyOne);
  const [unlocked, locked] = [createKeyPair(), createKeyPair()];
  const promptFlags: boolean[] = [];
  const keys = (mayPrompt: boolean) => {
    promptFlags.push(mayPrompt);
    return Promise.resolve(mayPrompt ? [unlocked, locked] : [unlocked]);
  };
  const { dialler, open, notices } = createClient({ keys });
  const provedBy = async (): Promise<readonly string[]> => {
    const { proof } = await open(address);
    const claimed = parseProof(proof ?? undefined);
    await until(() => accepted.length === promptFlags.length);
    const payload = proofPayload(keyingMaterialOf(accepted.at(-1) as TLSSocket));
    if (claimed?.by !== "user") return [];
    return claimed.signatures.flatMap(({ publicKey, signature }) => {
      const found = [unlocked, locked].find((each) => each.publicKey === publicKey.toString("hex"));
      return found !== undefined && verify(null, payload, found.key, signature) ? [found.publicKey] : [];
    });
  };
  expect(await provedBy()).toEqual([unlocked.publicKey]);
  expect(dialler.proofRefused?.(address)).toBe(true);
  expect(await provedBy()).toEqual([unlocked.publicKey, locked.publicKey]);
  expect(promptFlags).toEqual([false, true]);
  expect(dialler.proofRefused?.(address)).toBe(false);
  await until(() => notices.length === 2);
  expect(notices[1]).toMatchObject({ kind: "key_not_allowed" });
});

test("the client warns when a server that should use TLS responds in plaintext, but not when it refuses the connection", async () => {
  const plaintext = await listen(createPlain((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n")));
  const { open, notices, dialler } = createClient({ named: [keyOne.id] });
  expect(dialler.wantsTls(plaintext, false)).toBe(true);
  for (const address of [plaintext, "127.0.0.1:1" as Address]) await expect(open(address)).rejects.toThrow();
  expect(notices.map(({ kind, host }) => [kind, host])).toEqual([
    ["no_tls", `node:${plaintext.split(":")[1]}`],
  ]);
});

test.each(["destroy", "resetAndDestroy"] as const)(
  "the client does not mistake a server that sheds connections with %s for one without TLS",
  async (shed) => {
    const { open, notices } = createClient({ named: [keyOne.id] });
    await expect(open(await listen(createPlain((socket) => socket[shed]())))).rejects.toThrow();
    expect(notices).toEqual([]);
  },
);

test("connects with a warning when there is no home directory or known_clusters is unusable", async () => {
  const { address } = await startServer(keyOne);
  const withoutHome = createClient({ known: readKnownClusters(knownClustersFile({})) });
  await withoutHome.open(address);
  await withoutHome.open(address);
  expect(withoutHome.notices).toMatchObject([{ kind: "new_cluster", why: "there is no home directory" }]);
  writeFileSync(join(directory, "file"), "");
  const stuck = createClient({ known: readKnownClusters(join(directory, "file", "known_clusters")) });
  await stuck.open(address);
  expect(stuck.notices).toMatchObject([{ kind: "new_cluster", why: "not readable (ENOTDIR)" }]);
});

test("updating known_clusters preserves its other lines, and a corrupted line trusts no key for its host", async () => {
  const file = join(directory, "known_clusters");
  writeFileSync(file, `# of the office\nnode:1 ${keyOne.id}\r\nnode:2 SHA256:x\n`);
  const known = readKnownClusters(file);
  expect([known.keysOf("node:1"), known.keysOf("node:2"), known.keysOf("node:3")]).toEqual([
    [keyOne.id],
    [],
    null,
  ]);
  const { address } = await startServer(keyOne);
  const { open, notices } = createClient({ known, hostOf: () => "node:2" });
  await expect(open(address)).rejects.toThrow(keyOne.id);
  expect(notices).toMatchObject([{ kind: "other_cluster", expected: "known" }]);
  known.save("node:1", [keyTwo.id]);
  expect(readFileSync(file, "utf8")).toBe(`# of the office\nnode:2 SHA256:x\nnode:1 ${keyTwo.id}\n`);
});

describe("manually edited known_clusters", () => {
  const knownOf = (text: string | Buffer) => {
    mkdirSync(join(directory, "a"), { recursive: true });
    writeFileSync(join(directory, "a", "known_clusters"), text);
    return readKnownClusters(join(directory, "a", "known_clusters"));
  };

  test.each([
    ["node1 KEY", "node1:24783"],
    ["node1 KEY", "node1:24800"],
    ["NODE1:24783 KEY", "node1:24783"],
    ["node1.:24783 KEY", "node1:24783"],
    ["node1:24783 KEY", "node1.:24783"],
    ["node0,node1 KEY", "node1:24783"],
    ["node0:1, node1:24783 KEY", "node1:24783"],
    ["[10.0.0.1]:24783 KEY", "10.0.0.1:24783"],
    ["[node1]:24783 KEY", "node1:24783"],
    ["FD00:0::1 KEY", "[fd00::1]:24783"],
    ["[::ffff:10.0.0.1] KEY", "10.0.0.1:24783"],
    ['"node1:24783" "KEY"', "node1:24783"],
    ["'node1:24783 KEY'", "node1:24783"],
    ["https://node1:24783/ KEY", "node1:24783"],
    ["\ufeff node1:24783\u00a0KEY\r", "node1:24783"],
    [`node1:24783 KEY # was ${keyTwo.id}`, "node1:24783"],
  ])("the known_clusters line %j pins the cluster key for %s", (line, host) => {
    const known = knownOf(`${line.replace("KEY", keyOne.id)}\n`);
    expect([known.keysOf(host), known.keysOf("node2:24783"), known.problem]).toEqual([
      [keyOne.id],
      null,
      null,
    ]);
  });

  test("a known_clusters line with a port applies only to that port", () => {
    expect(knownOf(`node1:1 ${keyOne.id}\n`).keysOf("node1:2")).toBeNull();
  });

  test.each([
    ["UTF-16 text", Buffer.from(`\ufeffnode:1 ${otherKey.id}\r\n`, "utf16le"), /:1:1: encoded as UTF-16/],
    ["a wildcard pattern", `\n*.example.org ${otherKey.id}\n`, /:2:1: invalid host in this line/],
    ["a hashed host", `|1|abc=|def= ${otherKey.id}\n`, /invalid host in this line/],
    ["an address with leading zeros", `10.0.0.010 ${otherKey.id}\n`, /invalid host in this line/],
    ["a key without a host", `${otherKey.id}\n`, /invalid host in this line/],
    ["no space between host and key", `node:1=${otherKey.id}\n`, /invalid host in this line/],
  ])(
    "the client trusts no new host and leaves known_clusters unchanged when that file contains %s",
    async (_, text, pattern) => {
      const { address, accepted } = await startServer(keyOne);
      const { dialler, open } = createClient({ known: knownOf(text) });
      expect(dialler.wantsTls(address, false)).toBe(true);
      await expect(open(address)).rejects.toThrow(pattern);
      expect([accepted, readFileSync(join(directory, "a", "known_clusters"))]).toEqual([
        [],
        Buffer.from(text),
      ]);
      await createClient({ named: [keyOne.id] }).open(address);
      expect(
        readFileSync(join(directory, "a", "known_clusters")).includes(Buffer.from(text).subarray(1)),
      ).toBe(true);
    },
  );

  test("when a host has several lines in known_clusters, the client accepts a key from any of them and updates only that line", async () => {
    const { address } = await startServer(keyTwo, keyOne); // presents an unknown key unless SNI selects `keyOne`
    const known = knownOf(`node:1 ${otherKey.id}\nfar:1 ${otherKey.id}\nnode:1 ${keyOne.id}\n`);
    const { dialler, open, notices } = createClient({ known, hostOf: () => "node:1" });
    await open(address);
    dialler.acceptsKeys?.(address, `${keyTwo.id} ${keyOne.id}`);
    expect([notices, readKnownText()]).toEqual([
      [],
      `node:1 ${otherKey.id}\nfar:1 ${otherKey.id}\nnode:1 ${keyOne.id} ${keyTwo.id}\n`,
    ]);
  });

  test("removing a rotated key from a known_clusters line with several hosts preserves the hosts and the comment", async () => {
    const { address } = await startServer(keyTwo);
    const known = knownOf(`Node,far ${keyOne.id} ${keyTwo.id} # office\n`);
    const { dialler, open } = createClient({ known });
    await open(address);
    dialler.acceptsKeys?.(address, keyTwo.id);
    expect(readKnownText()).toBe(`Node,far ${keyTwo.id} # office\n${REPLACED_COMMENT}`);
  });
});

test("locates known_clusters in the user's XDG configuration directory", () => {
  expect(knownClustersFile({ HOME: "/home/a" })).toBe("/home/a/.config/ciruela/known_clusters");
  expect(knownClustersFile({ HOME: "/home/a", XDG_CONFIG_HOME: "/c" })).toBe("/c/ciruela/known_clusters");
  expect(knownClustersFile({ HOME: "/home/a", XDG_CONFIG_HOME: "c" })).toBe(
    "/home/a/.config/ciruela/known_clusters",
  );
  expect(knownClustersFile({ HOME: "" })).toBeNull();
});

/** Creates a client whose ssh-agent takes the given times to sign, on a fake clock. */
function slowAgentClient(...delaysMs: readonly number[]) {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  cleanups.push(() => vi.useRealTimers());
  const own = createKeyPair();
  const seen = { prompts: 0, warnings: [] as string[], failures: [] as unknown[] };
  const key: SigningKey = {
    publicKey: own.publicKey,
    agent: { isOptional: true },
    sign(bytes) {
      vi.advanceTimersByTime(delaysMs[seen.prompts++] ?? 0);
      return own.sign(bytes);
    },
  };
  const { open } = createClient({
    keys: () => Promise.resolve([key]),
    warn: ({ reason }) => seen.warnings.push(reason),
    failed: (error) => seen.failures.push(error),
  });
  return { open, seen };
}

test("the client opens a second TLS session when ssh-agent signs the first session's proof too late", async () => {
  const { address } = await startServer(keyOne);
  const { open, seen } = slowAgentClient(8_000, 4_000);
  const session = await open(address);
  expect([session.socket.destroyed, seen]).toEqual([
    false,
    { prompts: 2, warnings: ["signature_late"], failures: [] },
  ]);
  expect(session.proof).not.toBeNull();
});

test("the client fails with 'ssh-agent signed too late' when the signature is late for two sessions in a row", async () => {
  const { address } = await startServer(keyOne);
  const { open, seen } = slowAgentClient(8_000, 8_000, 8_000);
  await expect(open(address)).rejects.toThrow("ssh-agent signed too late");
  expect(seen).toMatchObject({ prompts: 2, failures: [{ name: "KeysWrong" }] });
});
