/**
 * A fake 0.6.12 server for compatibility tests. It serves recorded status pages, supports no protocol extensions, and
 * stores uploads as 0.6.12 does: it requests every file that the previous version does not have at the same path, and
 * serves a path's blocks from the new version as soon as its upload is accepted.
 *
 * If it has peers, it also gossips and reconciles as 0.6.12 does: it cannot cancel a download, compares each digest
 * only once, and aborts a download only when the whole cluster reports the image as stalled or deleted. It does not
 * verify signatures.
 */
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { WebSocket, WebSocketServer } from "ws";
import { parseTrustedIndex } from "../../../../adapters/client/local/local-index.ts";
import {
  type Digest,
  type ImageId,
  type MachineId,
  nameOf,
  type VPath,
} from "../../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES, KIND_EXECUTABLE, type PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { legacyRequestsOf } from "../../../../kernel/core/index/blocks/legacy-requests.ts";
import {
  findFile,
  firstBlockOf,
  hashOfBlock,
  kindOf,
  pathOf,
  sizeOf,
} from "../../../../kernel/core/index/accessors.ts";
import { type ByteString, byteStringOfText, textOfByteString } from "../../../../kernel/core/base/text.ts";
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message, Request, Response } from "../../../../kernel/core/wire/messages/message-types.ts";
import { type BaseDirs, MASK_INDEX } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import type { Listing, Signature } from "../../../../kernel/core/wire/signed-state.ts";
import { digestOfListing } from "../../../../kernel/core/wire/files/state-file.ts";
import { LEGACY_BASE_DIRECTORY, LegacyGossip } from "./gossip.ts";
import { legacyPage, legacyStatus } from "./status-pages.ts";

type Upload = Extract<Request, { type: "AppendDir" | "ReplaceDir" }>;
/** File contents, keyed by their path within the image. */
type Files = Map<ByteString, Uint8Array>;
/** A version of an image. Its signatures are sorted by timestamp. */
type Version = { readonly image: ImageId; readonly signatures: Signature[]; readonly files: Files };
type StoredVersion = Version & { readonly index: PackedIndex; readonly text: Uint8Array };
type Download = Version & {
  readonly path: VPath;
  client: SendRequest | null;
  stalled: boolean;
  lastBlockAt: number;
};
type SendRequest = (request: Request) => Promise<Response>;
type DownloadStep = "blocks" | "commit";

/** `stallTimeoutMs` is how long a download must go without a block before it may be aborted. The real 0.6.12 uses 120 s. */
export type LegacyClusterOptions = { readonly peers: readonly string[]; readonly stallTimeoutMs: number };

const MACHINE = legacyStatus()["machine_id"] as MachineId;
const RETRY_MS = 100;
const CLOSED: Response = { type: "Error", text: "connection closed" };

export class FakeLegacyServer {
  /** Set when a download needed a block of a file whose name is not UTF-8, which crashes the real 0.6.12. */
  hasCrashed = false;
  /** The reason codes of all rejected uploads, including those started by its own reconciliation. */
  readonly rejections: string[] = [];
  /** The step at which downloads wait until a test clears this field. */
  holdAt: DownloadStep | null = null;
  /** True while a download is waiting at the `holdAt` step. */
  isHeld = false;
  readonly #stored = new Map<VPath, StoredVersion>();
  readonly #downloads = new Map<VPath, Download>();
  readonly #aborted = new Map<VPath, ImageId>();
  /**
   * Digests that this server has had or already compared. The real 0.6.12 forgets them after five minutes, which no
   * test waits for.
   */
  readonly #reconciled = new Set<Digest>();
  readonly #watchers = new Map<WebSocket, Set<VPath>>();
  readonly #dialled = new Map<string, { readonly socket: WebSocket; readonly ask: SendRequest }>();
  readonly #port: number;
  readonly #cluster: LegacyClusterOptions;
  #gossip: LegacyGossip | null = null;
  #isClosed = false;
  readonly #http = createServer(({ url = "" }, response) => {
    const page = this.#page(url);
    response.writeHead(page === null ? 404 : 200).end(JSON.stringify(page));
  });
  readonly #sockets = new WebSocketServer({ server: this.#http });

  private constructor(port: number, cluster: LegacyClusterOptions) {
    this.#port = port;
    this.#cluster = cluster;
  }

  static async listen(
    address: string,
    port: number,
    cluster: LegacyClusterOptions = { peers: [], stallTimeoutMs: Infinity },
  ): Promise<FakeLegacyServer> {
    const server = new FakeLegacyServer(port, cluster);
    server.#sockets.on("connection", (socket) => server.#serve(socket));
    await new Promise<void>((done) => server.#http.listen(port, address, done));
    if (cluster.peers.length === 0) return server;
    server.#gossip = new LegacyGossip(port, cluster.peers, {
      machine: MACHINE,
      report: () => server.#report(),
      digestReceived: (peer, digest) => void server.#reconcile(peer, digest),
    });
    await server.#gossip.listen(address);
    return server;
  }

  close(): void {
    this.#isClosed = true;
    this.#gossip?.close();
    for (const socket of this.#watchers.keys()) socket.terminate();
    this.#http.close();
  }

  /** Returns the stored image's files and their contents. The names of executable files end in `*`. */
  tree(path: string): Readonly<Record<string, string>> {
    const { index, files } = this.#stored.get(path as VPath) ?? { index: null, files: new Map() as Files };
    return Object.fromEntries(
      [...files].map(([file, bytes]) => {
        const isExecutable = index !== null && kindOf(index, findFile(index, file)) === KIND_EXECUTABLE;
        return [`${file}${isExecutable ? "*" : ""}`, Buffer.from(bytes).toString()];
      }),
    );
  }

  /** Builds the listing. A download in progress takes precedence over the stored version of its path. */
  #listing(): Listing {
    return [...new Map<VPath, Version>([...this.#stored, ...this.#downloads])]
      .map(([path, { image, signatures }]) => [nameOf(path), { image, signatures }] as const)
      .toSorted(([a], [b]) => (a < b ? -1 : 1));
  }

  #report(): BaseDirs {
    const digest = digestOfListing(this.#listing());
    this.#reconciled.add(digest);
    const progress = [...this.#downloads].map(
      ([path, { image, client, stalled }]) =>
        [path, { image, mask: MASK_INDEX, source: client !== null, stalled }] as const,
    );
    return {
      type: "BaseDirs",
      inProgress: new Map(progress),
      watching: [...this.#watchers.values()].flatMap((paths) => [...paths]),
      deleted: [...this.#aborted],
      baseDirs: new Map([[LEGACY_BASE_DIRECTORY, digest]]),
      complete: new Map(),
    };
  }

  #page(url: string): unknown {
    if (url === "/list-dir/site")
      return Object.fromEntries(
        this.#listing().map(([name, { image, signatures }]) => {
          const times = signatures.map(({ timestamp }) => new Date(timestamp).toISOString());
          return [
            name,
            { image, signatures: times.map((timestamp) => ({ timestamp, signature: "ssh-ed25519 " })) },
          ];
        }),
      );
    if (url === "/downloading/")
      return Object.fromEntries(
        [...this.#report().inProgress].map(([path, { image, ...rest }]) => [
          path,
          { image_id: image, ...rest },
        ]),
      );
    return url === "/peers/" || url.startsWith("/cluster/") ? {} : legacyPage(url);
  }

  /** Serves requests on a connection, and returns a function that sends requests over it. */
  #serve(socket: WebSocket): SendRequest {
    const pending = new Map<number, (response: Response) => void>();
    const opened = new Promise((done) => {
      if (socket.readyState === socket.OPEN) done(null);
      socket.once("open", done).once("close", done);
    });
    const sendRequest: SendRequest = async (request) => {
      await opened;
      if (socket.readyState !== socket.OPEN) return CLOSED;
      return new Promise((done) => {
        const id = pending.size + 1;
        pending.set(id, done);
        send(socket, { kind: "request", id, request });
      });
    };
    const watched = new Set<VPath>();
    this.#watchers.set(socket, watched);
    let hasPublished = false;
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.#watchers.delete(socket);
      for (const download of this.#downloads.values())
        if (download.client === sendRequest) download.client = null;
      for (const done of pending.values()) done(CLOSED);
    });
    socket.on("message", (data) => {
      const read = decodeFrame(Uint8Array.from(data as Buffer));
      if (!read.ok) throw new Error(`0.6.12 cannot read this: ${read.code}`);
      const { message } = read;
      if (message.kind === "response") return pending.get(message.id)?.(message.response);
      if (message.kind === "notification")
        return void (hasPublished ||= message.notification.type === "PublishImage");
      const { id, request } = message;
      if (request.type !== "AppendDir" && request.type !== "ReplaceDir")
        return send(socket, { kind: "response", id, response: this.#respond(request) });
      watched.add(request.path);
      const reason = this.#upload(request, hasPublished ? sendRequest : null);
      const hosts = new Map(this.#gossip?.machines);
      send(socket, {
        kind: "response",
        id,
        response: { type: request.type, accepted: reason === null, reason, hosts },
      });
    });
    return sendRequest;
  }

  #requestFromPeer(peer: string, request: Request): Promise<Response> {
    let link = this.#dialled.get(peer);
    if (link === undefined || link.socket.readyState > WebSocket.OPEN) {
      const socket = new WebSocket(`ws://${peer}:${this.#port}/`);
      link = { socket, ask: this.#serve(socket) };
      this.#dialled.set(peer, link);
    }
    return link.ask(request);
  }

  #respond(request: Exclude<Request, Upload>): Response {
    if (request.type === "GetIndexAt")
      return { type: "GetIndexAt", data: this.#stored.get(request.path)?.text ?? null, hosts: new Map() };
    if (request.type === "GetBaseDir") {
      const unused = digestOfListing([]);
      return { type: "GetBaseDir", configHash: unused, keepListHash: unused, listing: this.#listing() };
    }
    if (request.type !== "GetBlock" || request.hint === null) return { type: "Error", text: "not found" };
    const { path, file, offset } = request.hint;
    const bytes = (this.#downloads.get(path) ?? this.#stored.get(path))?.files.get(byteStringOfText(file));
    return bytes === undefined
      ? { type: "Error", text: "No such file or directory (os error 2)" }
      : { type: "GetBlock", data: bytes.slice(offset, offset + BLOCK_BYTES) };
  }

  /**
   * Pulls newer versions from a peer. A rejected version is not retried, because its digest is recorded as compared.
   */
  async #reconcile(peer: string, digest: Digest): Promise<void> {
    if (this.#reconciled.has(digest)) return;
    this.#reconciled.add(digest);
    const response = await this.#requestFromPeer(peer, { type: "GetBaseDir", path: LEGACY_BASE_DIRECTORY });
    if (response.type !== "GetBaseDir" || digestOfListing(response.listing) !== digest)
      return void this.#reconciled.delete(digest);
    const localListing = new Map(this.#listing());
    for (const [name, { image, signatures }] of response.listing) {
      const [first] = signatures;
      const local = localListing.get(name);
      if (first === undefined || local?.image === image) continue;
      if (local?.signatures.some(({ timestamp }) => timestamp >= first.timestamp)) continue;
      const upload = {
        path: `${LEGACY_BASE_DIRECTORY}/${name}` as VPath,
        image,
        timestamp: first.timestamp,
        signatures: [first.bytes],
      };
      this.#upload({ type: "ReplaceDir", oldImage: local?.image ?? null, ...upload }, null);
    }
  }

  /** Handles an upload, and returns the rejection reason or null if it is accepted. Timestamps are not compared. */
  #upload(upload: Upload, client: SendRequest | null): string | null {
    const { path, image, timestamp } = upload;
    const running = this.#downloads.get(path);
    const head = running ?? this.#stored.get(path);
    const signatures = upload.signatures.map((bytes) => ({ timestamp, bytes }));
    if (head?.image === image) {
      if (!head.signatures.some((each) => each.timestamp === timestamp)) head.signatures.push(...signatures);
      head.signatures.sort((a, b) => a.timestamp - b.timestamp);
      if (running === undefined) this.#sendReceipts(path, image);
      else running.client ??= client;
      return null;
    }
    const reason = head === undefined ? null : rejectionOf(upload, head.image, running !== undefined);
    if (reason !== null) {
      this.rejections.push(reason);
      return reason;
    }
    const download = {
      path,
      image,
      signatures,
      files: new Map(),
      client,
      stalled: false,
      lastBlockAt: Date.now(),
    };
    this.#downloads.set(path, download);
    if (this.#aborted.get(path) === image) this.#aborted.delete(path);
    this.#gossip?.broadcast({
      type: "Downloading",
      path,
      image,
      mask: 0,
      source: client !== null,
      watches: [],
    });
    void this.#download(download, upload.type === "ReplaceDir" ? this.#stored.get(path) : undefined);
    return null;
  }

  async #download(download: Download, before: StoredVersion | undefined): Promise<void> {
    const { path, image, signatures, files } = download;
    const text = await this.#fetch(download, { type: "GetIndex", image, hint: path });
    if (text === null) return;
    const index = await parseTrustedIndex(text);
    await this.#waitIfHeld("blocks");
    const requested = before === undefined ? null : legacyRequestsOf(index, before.index);
    for (let entry = 0; entry < index.entryCount; entry++) {
      if (sizeOf(index, entry) === 0) continue;
      const file = pathOf(index, entry);
      const reused =
        requested?.some((each) => each.entry === entry) === false ? before?.files.get(file) : null;
      const bytes = reused ?? (await this.#fetchFile(download, index, entry));
      if (bytes === null) return;
      files.set(file, bytes);
    }
    await this.#waitIfHeld("commit");
    if (this.#isClosed) return;
    this.#downloads.delete(path);
    this.#stored.set(path, { image, signatures, index, text, files });
    this.#sendReceipts(path, image);
    this.#gossip?.broadcast({ type: "Complete", path, image });
  }

  async #waitIfHeld(step: DownloadStep): Promise<void> {
    while ((this.isHeld = this.holdAt === step && !this.#isClosed)) await sleep(RETRY_MS);
  }

  async #fetchFile(download: Download, index: PackedIndex, entry: number): Promise<Uint8Array | null> {
    const file = textOfByteString(pathOf(index, entry));
    if (file === null) {
      this.hasCrashed = true;
      return null;
    }
    const parts: Uint8Array[] = [];
    for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
      const hint = { path: download.path, file, offset: parts.length * BLOCK_BYTES };
      const data = await this.#fetch(download, { type: "GetBlock", hash: hashOfBlock(index, block), hint });
      if (data === null) return null;
      parts.push(data);
    }
    return Buffer.concat(parts);
  }

  /** Requests data from the client and each peer until one provides it. Returns null if the download is aborted. */
  async #fetch(download: Download, request: Request): Promise<Uint8Array | null> {
    const { path, image } = download;
    const { peers, stallTimeoutMs } = this.#cluster;
    await sleep(0); // Yield, so that the response to the upload is sent first.
    while (!this.#isClosed) {
      const sources = peers.map(
        (peer): SendRequest =>
          (each) =>
            this.#requestFromPeer(peer, each),
      );
      for (const sendRequest of download.client === null ? sources : [download.client, ...sources]) {
        const response = await sendRequest(request);
        if (response.type !== "GetIndex" && response.type !== "GetBlock") continue;
        Object.assign(download, { stalled: false, lastBlockAt: Date.now() });
        return response.data;
      }
      download.stalled = true;
      if (Date.now() - download.lastBlockAt > stallTimeoutMs && this.#gossip?.isClusterStalled(path, image)) {
        this.#downloads.delete(path);
        this.#aborted.set(path, image);
        return null;
      }
      await sleep(RETRY_MS);
    }
    return null;
  }

  #sendReceipts(path: VPath, image: ImageId): void {
    const receipt = { image, path, machine: MACHINE, hostname: "n1", forwarded: false };
    for (const [socket, paths] of this.#watchers)
      if (paths.has(path))
        send(socket, { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
  }
}

/**
 * Returns the rejection reason for an upload to a path that has, or is downloading, a different image. Returns null to
 * accept it.
 */
function rejectionOf(upload: Upload, present: ImageId, isDownloading: boolean): string | null {
  if (upload.type === "ReplaceDir" && (upload.oldImage ?? present) !== present)
    return "replace_doesnt_match_index";
  if (isDownloading) return "already_uploading_different_version";
  return upload.type === "AppendDir" ? "already_exists" : null;
}

function send(socket: WebSocket, message: Message): void {
  socket.send(encodeFrame(message));
}
