/**
 * An example: deploys a directory through two kernels, over a transport that passes messages within this process.
 *
 *   npx tsx adapters/embedding/own-transport.ts SOURCE OUTPUT
 *
 * The client is given only the first server, discovers the second one through it, and waits until both have the files.
 */
import { randomBytes } from "node:crypto";
import { mkdirSync } from "node:fs";
import { resolve } from "node:path";
import * as kernel from "../../kernel/api.ts";
import { createDriver, generateSigner, type NetworkPorts, now, openLocalPorts } from "./api.ts";

type Endpoint = {
  readonly address: kernel.Address;
  readonly links: Map<kernel.ConnId, { readonly peer: Endpoint; readonly conn: kernel.ConnId }>;
  feed(event: kernel.Event): void;
  /** Returns a status page, which clients and peers read to learn about the cluster. */
  page?(path: string): unknown;
};

const PORT = 24783;
const SERVERS = ["10.0.0.1", "10.0.0.2"].map((host, at) => ({
  name: `server${at + 1}`,
  address: `${host}:${PORT}` as kernel.Address,
}));
/** Each side passes the features of the other to its kernel. */
const OFFER = kernel.formatFeaturesHeader(kernel.PLAIN_FEATURES);

/** The servers that accept connections. */
const listening = new Map<kernel.Address, Endpoint>();
let acceptedCount = 0;

/** Delivers events in order, and never during the step that has caused them. */
function deliver(to: Endpoint | undefined, event: kernel.Event): void {
  setImmediate(() => to?.feed(event));
}

/** The transport. It copies every message, because the receiving kernel takes ownership of the bytes. */
function networkOf(self: Endpoint): NetworkPorts {
  return {
    datagrams: {
      send: (to, bytes) =>
        deliver(listening.get(to), { kind: "datagram", from: self.address, bytes: Uint8Array.from(bytes) }),
    },
    links: {
      dial(conn, address) {
        const peer = listening.get(address);
        if (peer === undefined) return deliver(self, { kind: "conn_closed", conn, why: "refused" });
        const accepted = (2 * ++acceptedCount) as kernel.ConnId; // The kernel uses the odd IDs for the connections that it dials.
        self.links.set(conn, { peer, conn: accepted });
        peer.links.set(accepted, { peer: self, conn });
        deliver(peer, {
          kind: "conn_open",
          conn: accepted,
          address: self.address,
          side: "accepted",
          offer: OFFER,
        });
        deliver(self, { kind: "conn_open", conn, address, side: "dialled", offer: OFFER });
      },
      send(conn, bytes, sent) {
        const link = self.links.get(conn);
        if (link === undefined) return;
        deliver(link.peer, { kind: "frame", conn: link.conn, bytes: Uint8Array.from(bytes) });
        setImmediate(() => self.links.has(conn) && sent?.());
      },
      close(conn) {
        const link = self.links.get(conn);
        if (link === undefined) return;
        self.links.delete(conn);
        link.peer.links.delete(link.conn);
        deliver(self, { kind: "conn_closed", conn, why: "asked" });
        deliver(link.peer, { kind: "conn_closed", conn: link.conn, why: "closed" });
      },
    },
    pages: {
      get(address, path, done) {
        const page = listening.get(address)?.page?.(path) ?? null;
        setImmediate(() => done(page === null ? null : Buffer.from(JSON.stringify(page))));
      },
    },
  };
}

/** Starts a server below `output`, and returns the function that stops it. */
async function startServer(
  { name, address }: (typeof SERVERS)[number],
  output: string,
  key: kernel.PublicKey,
): Promise<() => Promise<void>> {
  const [db, site] = [resolve(output, name, "db"), resolve(output, name, "site")];
  for (const directory of [db, site]) mkdirSync(directory, { recursive: true });
  const ports = await openLocalPorts(db);
  const machine = Buffer.from(name.padEnd(16)).toString("hex");
  const config = kernel.defaultConfig({ machine, hostname: name, port: PORT, directories: { site } });
  const node = kernel.server.createNode(config, randomBytes(16).toString("hex"), now());
  const self: Endpoint = {
    address,
    links: new Map(),
    feed: () => {},
    page: (path) => kernel.statusPage(node, path),
  };
  let onStopped = (): void => {};
  await new Promise<void>((ready, reject) => {
    self.feed = createDriver(
      { step: (event, at) => kernel.server.step(node, event, at), wakeAt: () => kernel.server.wakeAt(node) },
      {
        ...ports,
        ...networkOf(self),
        ready,
        failed: (code, detail) => reject(new Error(`${name}: ${code}: ${detail}`)),
        stopped: () => onStopped(),
      },
    ).feed;
    self.feed({ kind: "keys_changed", keys: { master: [key], named: new Map(), ending: [] } });
    self.feed({ kind: "peers_resolved", peers: SERVERS.filter((peer) => peer.name !== name) });
    self.feed({ kind: "wake" });
  });
  listening.set(address, self);
  return async () => {
    listening.delete(address);
    await new Promise<void>((stopped) => {
      onStopped = stopped;
      self.feed({ kind: "stop" });
    });
    self.feed = () => {};
    await ports.close();
  };
}

/** Uploads `source` to `/site/current`, and returns true once every server has confirmed it. */
async function upload(source: string, signer: ReturnType<typeof generateSigner>): Promise<boolean> {
  const { uploader } = kernel;
  const ports = await openLocalPorts();
  const entryPoints = SERVERS.slice(0, 1).map(({ address }) => address);
  const job = {
    source: resolve(source) as kernel.RootName,
    path: "/site/current" as kernel.VPath,
    mode: "replace",
    oldImage: null,
  } as const;
  const config = {
    ...uploader.UPLOADER_DEFAULTS,
    features: kernel.PLAIN_FEATURES,
    confirm: SERVERS.length, // By default, the client waits only for the servers that it has discovered.
    uploads: [job],
    clusters: [{ name: "example", entryPoints }],
  };
  const state = uploader.createUploader(config, randomBytes(16).toString("hex"), now());
  const self: Endpoint = { address: "10.0.0.100:50000" as kernel.Address, links: new Map(), feed: () => {} };
  function report(each: kernel.UploaderReport): void {
    if (each.type === "received") process.stdout.write(`${each.hostname} has ${each.path}\n`);
    if (each.type === "error") process.stderr.write(`${each.code}: ${each.detail}\n`);
    if (each.type === "finished" && !each.ok) process.stderr.write(`the upload has failed: ${each.why}\n`);
  }
  await new Promise<void>((stopped) => {
    self.feed = createDriver(
      { step: (event, at) => uploader.step(state, event, at), wakeAt: () => uploader.wakeAt(state) },
      {
        ...ports,
        ...networkOf(self),
        signer,
        reporter: { report },
        stopped,
      },
    ).feed;
    self.feed({ kind: "wake" });
  });
  self.feed = () => {};
  await ports.close();
  return uploader.didUploadsSucceed(state);
}

const [source, output] = process.argv.slice(2);
if (source === undefined || output === undefined) {
  process.stderr.write("Usage: own-transport.ts SOURCE OUTPUT\n");
  process.exit(64);
}
const signer = generateSigner();
const stops = await Promise.all(SERVERS.map((server) => startServer(server, output, signer.publicKey)));
process.exitCode = (await upload(source, signer)) ? 0 : 1;
await Promise.all(stops.map((stop) => stop()));
