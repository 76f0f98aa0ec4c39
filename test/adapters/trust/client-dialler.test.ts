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
import type { SigningKey } from "../../../adapters/keys/private.ts";
import { certificateOf } from "../../../adapters/trust/certificate.ts";
import {
  type ClientTrust,
  createClientDialler,
  type TrustNews,
} from "../../../adapters/trust/client-dialler.ts";
import { type ClusterKey, clusterKeyOf } from "../../../adapters/trust/cluster-key.ts";
import { knownClustersFile, readKnownClusters } from "../../../adapters/trust/known-clusters.ts";
import { materialOf, parseProof, proofPayload } from "../../../adapters/trust/proof.ts";
import { serverNameOf } from "../../../adapters/trust/server-name.ts";
import type { Address } from "../../../kernel/ids.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { until } from "../until.ts";

const one = clusterKeyOf(Buffer.alloc(32, 1));
const two = clusterKeyOf(Buffer.alloc(32, 2));
const other = clusterKeyOf(Buffer.alloc(32, 3));

const REPLACED = `# replaced ${one.id} by ${two.id}\n`;

const ends: (() => unknown)[] = [];
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "ciruela-known-"));
});
afterEach(() => {
  for (const end of ends.splice(0)) end();
  rmSync(folder, { recursive: true });
});

async function listen(server: Server): Promise<Address> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  ends.push(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}` as Address;
}

/** Starts a TLS server that presents the key requested through SNI, or else its first key. */
async function serverWith(...keys: readonly ClusterKey[]) {
  const accepted: TLSSocket[] = [];
  const contexts = new Map<string, ReturnType<typeof createSecureContext>>();
  for (const key of keys) {
    const { chain, privateKey } = await certificateOf(key);
    contexts.set(serverNameOf(key.id), createSecureContext({ cert: chain, key: privateKey }));
  }
  const [first] = contexts.values();
  const server = createServer(
    { SNICallback: (name, done) => done(null, contexts.get(name) ?? first), minVersion: "TLSv1.3" },
    (socket) => {
      accepted.push(socket);
      socket.on("error", () => {});
      ends.push(() => socket.destroy());
    },
  );
  server.on("tlsClientError", () => {});
  return { address: await listen(server), accepted };
}

type Pair = SigningKey & { readonly key: KeyObject };

function pair(): Pair {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const raw = publicKey.export({ type: "spki", format: "der" }).subarray(-32).toString("hex");
  return { publicKey: raw as PublicKey, sign: (bytes) => sign(null, bytes, privateKey), key: publicKey };
}

function client(more: Partial<ClientTrust> = {}) {
  const news: TrustNews[] = [];
  const dialler = createClientDialler({
    known: readKnownClusters(join(folder, "a", "known_clusters")),
    named: null,
    isOneCluster: true,
    hostOf: (address) => `node:${address.split(":")[1]}`,
    keys: () => Promise.resolve([]),
    notify: (each) => news.push(each),
    failed: (error) => {
      throw error;
    },
    ...more,
  });
  const open = async (address: Address) => {
    const session = await dialler.open(address, undefined);
    ends.push(() => session.socket.destroy());
    return session;
  };
  return { dialler, notices: news, open };
}

const knownText = (): string => readFileSync(join(folder, "a", "known_clusters"), "utf8");

test("connects in plaintext until the server requires TLS, then reports and pins its key and uses only TLS", async () => {
  const { address } = await serverWith(one, two);
  const first = client();
  expect(first.dialler.wantsTls(address, false)).toBe(false);
  expect(first.dialler.plainRefused(address)).toBe(true);
  expect(first.dialler.wantsTls(address, false)).toBe(true);
  const session = await first.open(address);
  expect([session.proved, session.proof]).toEqual([{ by: "cluster", key: one.id }, null]);
  await first.open(address);
  const host = `node:${address.split(":")[1]}`;
  expect(first.notices).toEqual([{ kind: "new_cluster", host, key: one.id, why: null }]);
  expect(knownText()).toBe(`${host} ${one.id}\n`);
  expect(statSync(join(folder, "a", "known_clusters")).mode & 0o777).toBe(0o600);

  const later = client();
  expect(later.dialler.wantsTls(address, false)).toBe(true);
  await later.open(address);
  expect(later.notices).toEqual([]);
});

test("rejects a server whose key differs from the pinned one, and sends it no proof", async () => {
  const { address, accepted } = await serverWith(other);
  const host = `node:${address.split(":")[1]}`;
  const known = readKnownClusters(join(folder, "a", "known_clusters"));
  known.save(host, [one.id]);
  const late = client({ keys: () => Promise.reject(new Error("no signing key should be requested")) });
  await expect(late.open(address)).rejects.toThrow(other.id);
  await expect(late.open(address)).rejects.toThrow(other.id);
  expect(late.notices).toEqual([{ kind: "other_cluster", host, key: other.id, expected: "known" }]);
  await until(() => accepted.every((socket) => socket.destroyed));
  expect(knownText()).toBe(`${host} ${one.id}\n`);

  const named = client({ named: [two.id] });
  await expect(named.open(address)).rejects.toThrow(other.id);
  expect(named.notices).toEqual([{ kind: "other_cluster", host, key: other.id, expected: "named" }]);
});

test("rejects a discovered server of another cluster, unless the command targets several clusters", async () => {
  const [first, second] = [await serverWith(one), await serverWith(other)];
  const { dialler, open, notices: news } = client();
  await open(first.address);
  expect(dialler.wantsTls(second.address, false)).toBe(true);
  await expect(open(second.address)).rejects.toThrow(other.id);
  expect(news.map(({ kind }) => kind)).toEqual(["new_cluster", "other_cluster"]);

  const both = client({ isOneCluster: false });
  expect(both.dialler.wantsTls(second.address, false)).toBe(false);
  await both.open(second.address);
  expect(both.notices).toMatchObject([{ kind: "new_cluster", key: other.id }]);
});

test("follows a key rotation when it contacts a server during the rotation", async () => {
  const before = await serverWith(one, two);
  const after = await serverWith(two);
  const host = "node:1";
  const during = client({ hostOf: () => host });
  await during.open(before.address);
  during.dialler.acceptsKeys?.(before.address, `${one.id} ${two.id}`);
  expect(knownText()).toBe(`${host} ${one.id} ${two.id}\n`);
  const later = client({ hostOf: () => host });
  await later.open(after.address);
  later.dialler.acceptsKeys?.(after.address, two.id);
  expect([later.notices, knownText()]).toEqual([[], `${REPLACED}${host} ${two.id}\n`]);
  // A script may still name the old key: `known_clusters` records its successor.
  await client({ named: [one.id] }).open(after.address);
  // The client ignores key lists that share no trusted key or that contain an invalid fingerprint.
  later.dialler.acceptsKeys?.(after.address, other.id);
  later.dialler.acceptsKeys?.(after.address, `${two.id} x`);
  expect(knownText()).not.toContain(other.id);
});

test("applies a key rotation learnt from one server to the other servers of the cluster", async () => {
  const before = await serverWith(one);
  const during = await serverWith(one, two);
  const after = await serverWith(two);
  const at = (host: string) => client({ hostOf: () => host });
  for (const host of ["node:1", "node:2"]) await at(host).open(before.address);
  const first = at("node:1");
  await first.open(during.address);
  first.dialler.acceptsKeys?.(during.address, `${one.id} ${two.id}`);
  const last = at("node:1");
  await last.open(after.address);
  last.dialler.acceptsKeys?.(after.address, two.id);
  expect(knownText()).toBe(`node:2 ${two.id}\n${REPLACED}node:1 ${two.id}\n`);
  await at("node:2").open(after.address);
});

test("never trusts a removed key again, even if a server announces it, and --cluster never falls back to it", async () => {
  const [stolen, during, after] = [await serverWith(one), await serverWith(two, one), await serverWith(two)];
  const at = (host: string, more: Partial<ClientTrust> = {}) => client({ hostOf: () => host, ...more });
  async function meet(host: string, address: Address, ...keys: readonly ClusterKey[]): Promise<void> {
    const { dialler, open } = at(host);
    await open(address);
    dialler.acceptsKeys?.(address, keys.map(({ id }) => id).join(" "));
  }
  for (const host of ["node:1", "node:2", "node:5"]) await meet(host, stolen.address, one);
  await meet("node:1", during.address, two, one);
  await expect(at("node:5", { named: [two.id] }).open(stolen.address)).rejects.toThrow(one.id);
  await meet("node:5", stolen.address, one); // the client assumes that this server is merely behind
  await meet("node:1", after.address, two);
  await meet("node:2", during.address, two, one);
  for (const more of [{}, { named: [two.id] }])
    await expect(at("node:5", more).open(stolen.address)).rejects.toThrow(one.id);
  await at("node:2", { named: [one.id] }).open(after.address);
});

test("a server of one cluster cannot claim the key of another cluster", async () => {
  const [first, second] = [await serverWith(one), await serverWith(other)];
  const hosts = new Map([
    [first.address, "node:1"],
    [second.address, "node:2"],
  ]);
  const both = client({ isOneCluster: false, hostOf: (address) => hosts.get(address) ?? address });
  await both.open(first.address);
  await both.open(second.address);
  both.dialler.acceptsKeys?.(second.address, `${other.id} ${one.id} ${two.id}`);
  expect(knownText()).toBe(`node:1 ${one.id}\nnode:2 ${other.id} ${two.id}\n`);
  await expect(client({ hostOf: () => "node:1" }).open(second.address)).rejects.toThrow(other.id);
});

test("signs a session with the unlocked keys first, and with all keys after the server rejects that proof", async () => {
  const { address, accepted } = await serverWith(one);
  const [near, locked] = [pair(), pair()];
  const asked: boolean[] = [];
  const keys = (mayAsk: boolean) => {
    asked.push(mayAsk);
    return Promise.resolve(mayAsk ? [near, locked] : [near]);
  };
  const { dialler, open, notices: news } = client({ keys });
  const provedBy = async (): Promise<readonly string[]> => {
    const { proof } = await open(address);
    const claimed = parseProof(proof ?? undefined);
    await until(() => accepted.length === asked.length);
    const payload = proofPayload(materialOf(accepted.at(-1) as TLSSocket));
    if (claimed?.by !== "user") return [];
    return claimed.signatures.flatMap(({ publicKey, signature }) => {
      const found = [near, locked].find((each) => each.publicKey === publicKey.toString("hex"));
      return found !== undefined && verify(null, payload, found.key, signature) ? [found.publicKey] : [];
    });
  };
  expect(await provedBy()).toEqual([near.publicKey]);
  expect(dialler.proofRefused?.(address)).toBe(true);
  expect(await provedBy()).toEqual([near.publicKey, locked.publicKey]);
  expect(asked).toEqual([false, true]);
  expect(dialler.proofRefused?.(address)).toBe(false);
  await until(() => news.length === 2);
  expect(news[1]).toMatchObject({ kind: "key_not_allowed" });
});

test("reports a plaintext server where TLS is expected, but not a server that refuses the connection", async () => {
  const plain = await listen(createPlain((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n")));
  const ending = await listen(createPlain((socket) => socket.destroy()));
  const { open, notices: news, dialler } = client({ named: [one.id] });
  expect(dialler.wantsTls(plain, false)).toBe(true);
  for (const address of [plain, ending, "127.0.0.1:1" as Address])
    await expect(open(address)).rejects.toThrow();
  expect(news.map(({ kind, host }) => [kind, host])).toEqual([
    ["no_tls", `node:${plain.split(":")[1]}`],
    ["no_tls", `node:${ending.split(":")[1]}`],
  ]);
});

test("connects with a warning when there is no home directory or known_clusters is unusable", async () => {
  const { address } = await serverWith(one);
  const homeless = client({ known: readKnownClusters(knownClustersFile({})) });
  await homeless.open(address);
  await homeless.open(address);
  expect(homeless.notices).toMatchObject([{ kind: "new_cluster", why: "there is no home directory" }]);
  writeFileSync(join(folder, "file"), "");
  const stuck = client({ known: readKnownClusters(join(folder, "file", "known_clusters")) });
  await stuck.open(address);
  expect(stuck.notices).toMatchObject([{ kind: "new_cluster", why: "not readable (ENOTDIR)" }]);
});

test("preserves other lines of known_clusters, and trusts no key for a host whose line is corrupted", async () => {
  const file = join(folder, "known_clusters");
  writeFileSync(file, `# of the office\nnode:1 ${one.id}\r\nnode:2 SHA256:x\n`);
  const known = readKnownClusters(file);
  expect([known.keysOf("node:1"), known.keysOf("node:2"), known.keysOf("node:3")]).toEqual([
    [one.id],
    [],
    null,
  ]);
  const { address } = await serverWith(one);
  const { open, notices: news } = client({ known, hostOf: () => "node:2" });
  await expect(open(address)).rejects.toThrow(one.id);
  expect(news).toMatchObject([{ kind: "other_cluster", expected: "known" }]);
  known.save("node:1", [two.id]);
  expect(readFileSync(file, "utf8")).toBe(`# of the office\nnode:2 SHA256:x\nnode:1 ${two.id}\n`);
});

describe("manually edited known_clusters", () => {
  const knownOf = (text: string | Buffer) => {
    mkdirSync(join(folder, "a"), { recursive: true });
    writeFileSync(join(folder, "a", "known_clusters"), text);
    return readKnownClusters(join(folder, "a", "known_clusters"));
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
    [`node1:24783 KEY # was ${two.id}`, "node1:24783"],
  ])("the line %j pins the key of %s", (line, host) => {
    const known = knownOf(`${line.replace("KEY", one.id)}\n`);
    expect([known.keysOf(host), known.keysOf("node2:24783"), known.problem]).toEqual([[one.id], null, null]);
  });

  test("a line with a port applies only to that port", () => {
    expect(knownOf(`node1:1 ${one.id}\n`).keysOf("node1:2")).toBeNull();
  });

  test.each([
    ["UTF-16 text", Buffer.from(`\ufeffnode:1 ${other.id}\r\n`, "utf16le"), /:1:1: encoded as UTF-16/],
    ["a wildcard pattern", `\n*.example.org ${other.id}\n`, /:2:1: invalid host in this line/],
    ["a hashed host", `|1|abc=|def= ${other.id}\n`, /invalid host in this line/],
    ["an address with leading zeros", `10.0.0.010 ${other.id}\n`, /invalid host in this line/],
    ["a key without a host", `${other.id}\n`, /invalid host in this line/],
    ["no space between host and key", `node:1=${other.id}\n`, /invalid host in this line/],
  ])("trusts no unknown host and leaves the file unchanged when it contains %s", async (_, text, says) => {
    const { address, accepted } = await serverWith(one);
    const { dialler, open } = client({ known: knownOf(text) });
    expect(dialler.wantsTls(address, false)).toBe(true);
    await expect(open(address)).rejects.toThrow(says);
    expect([accepted, readFileSync(join(folder, "a", "known_clusters"))]).toEqual([[], Buffer.from(text)]);
    await client({ named: [one.id] }).open(address);
    expect(readFileSync(join(folder, "a", "known_clusters")).includes(Buffer.from(text).subarray(1))).toBe(
      true,
    );
  });

  test("accepts a key from any line of a host, and updates only the matching line", async () => {
    const { address } = await serverWith(two, one); // presents an unknown key unless SNI selects `one`
    const known = knownOf(`node:1 ${other.id}\nfar:1 ${other.id}\nnode:1 ${one.id}\n`);
    const { dialler, open, notices: news } = client({ known, hostOf: () => "node:1" });
    await open(address);
    dialler.acceptsKeys?.(address, `${two.id} ${one.id}`);
    expect([news, knownText()]).toEqual([
      [],
      `node:1 ${other.id}\nfar:1 ${other.id}\nnode:1 ${one.id} ${two.id}\n`,
    ]);
  });

  test("drops a removed key from a multi-host line, and keeps its hosts and comment", async () => {
    const { address } = await serverWith(two);
    const known = knownOf(`Node,far ${one.id} ${two.id} # office\n`);
    const { dialler, open } = client({ known });
    await open(address);
    dialler.acceptsKeys?.(address, two.id);
    expect(knownText()).toBe(`Node,far ${two.id} # office\n${REPLACED}`);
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
  ends.push(() => vi.useRealTimers());
  const own = pair();
  const seen = { prompts: 0, warnings: [] as string[], failures: [] as unknown[] };
  const key: SigningKey = {
    publicKey: own.publicKey,
    agent: { isOptional: true },
    sign(bytes) {
      vi.advanceTimersByTime(delaysMs[seen.prompts++] ?? 0);
      return own.sign(bytes);
    },
  };
  const { open } = client({
    keys: () => Promise.resolve([key]),
    warn: ({ reason }) => seen.warnings.push(reason),
    failed: (error) => seen.failures.push(error),
  });
  return { open, seen };
}

test("opens a new session when the agent signs too late once", async () => {
  const { address } = await serverWith(one);
  const { open, seen } = slowAgentClient(8_000, 4_000);
  const session = await open(address);
  expect([session.socket.destroyed, seen]).toEqual([
    false,
    { prompts: 2, warnings: ["signature_late"], failures: [] },
  ]);
  expect(session.proof).not.toBeNull();
});

test("fails with the cause when the agent signs too late twice", async () => {
  const { address } = await serverWith(one);
  const { open, seen } = slowAgentClient(8_000, 8_000, 8_000);
  await expect(open(address)).rejects.toThrow("ssh-agent signed too late");
  expect(seen).toMatchObject({ prompts: 2, failures: [{ name: "KeysWrong" }] });
});
