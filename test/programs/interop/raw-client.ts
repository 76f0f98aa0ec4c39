/**
 * A minimal client that speaks the wire protocol directly: it signs uploads and serves their indexes and blocks. Rows
 * use it to control timing and to send invalid data.
 */
import { asHex, type Fields, type Members } from "../../rig/speaker/cbor.ts";
import {
  type Answer,
  Link,
  type Reply,
  socketTo,
  type UploadType,
  uploadOf,
} from "../../rig/speaker/link.ts";
import { type Image, imageOf, type Key, payload, sign } from "./image.ts";
import type { Scene } from "./scene.ts";
import type { Tree } from "./tree.ts";
import { same, wrong } from "./wrong.ts";

const ANSWER_MS = 30_000;
const PING_MS = 1_000; // A 0.6.12 server closes a connection after five seconds of silence.

export type Offer = {
  readonly path: string;
  readonly content: Tree;
  /** The signing key, if it is not the harness's default key. */
  readonly key?: Key;
  readonly timestamp?: number;
  /** The path to sign, if it should differ from `path`. */
  readonly signedPath?: string;
  readonly old?: string;
};

export class RawClient extends Link {
  /** The features that the server listed in its handshake response. */
  serverFeatures: unknown;
  /** Payloads of the pongs received so far. */
  readonly pongs: string[] = [];
  /** If set, these bytes are served instead of any requested index. */
  falseIndex: Buffer | null = null;
  /** Returns corrupt bytes to serve instead of a block, or null to serve the real block. */
  corruptBlock: () => Buffer | null = () => null;
  readonly #harness: Scene;
  readonly #images = new Map<string, Image>();
  #isHeld: (file: string) => boolean = () => false;
  readonly #held: (() => void)[] = [];

  private constructor(scene: Scene, node: number, headers: Readonly<Record<string, string>>) {
    super(socketTo(scene.addressOf(node), scene.port, { origin: "http://ciruela/", ...headers }));
    this.#harness = scene;
    this.reply = (type, fields) => this.#reply(type, fields);
    const { socket } = this;
    const timer = setInterval(() => {
      // On a busy machine it may still be connecting.
      if (socket.readyState === socket.OPEN) socket.ping("tk-http-ping");
    }, PING_MS);
    socket.on("close", () => clearInterval(timer));
    socket.on("pong", (bytes: Buffer) => this.pongs.push(bytes.toString()));
    socket.once("upgrade", ({ headers: found }) => (this.serverFeatures = found["ciruela-features"]));
    scene.onClose(() => this.close());
  }

  static connect(
    scene: Scene,
    node: number,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<RawClient> {
    return new RawClient(scene, node, headers).opened();
  }

  /** Starts an append and withholds its blocks until `releaseBlocks` is called. */
  static async startStalledAppend(scene: Scene, node: number, offer: Offer): Promise<RawClient> {
    const client = await RawClient.connect(scene, node);
    client.holdBlocks();
    await client.append(offer);
    await scene.until(`server ${node} asks for blocks`, () =>
      client.count("GetBlock") > 0 ? null : "not yet",
    );
    return client;
  }

  /** Returns the number of received requests of this type. */
  count(type: string): number {
    return this.requests.filter((each) => each.type === type).length;
  }

  /** Starts withholding block responses, for all files or for those that match `isHeld`. */
  holdBlocks(isHeld: (file: string) => boolean = () => true): void {
    this.#isHeld = isHeld;
  }
  releaseBlocks(): void {
    this.#isHeld = () => false;
    for (const give of this.#held.splice(0)) give();
  }

  override async request(type: string, members: Members): Promise<Answer> {
    return (await super.request(type, members, ANSWER_MS)) ?? wrong(`no answer to ${type}`);
  }

  /** Sends a request and returns the fields of its response. An error response fails the row. */
  async get(type: string, members: Members): Promise<Fields> {
    const answer = await this.request(type, members);
    return answer.kind === "response"
      ? answer.fields
      : wrong(`${type} was answered with an error: ${answer.text}`);
  }

  /** Announces and uploads a tree. Returns null if the server accepts it, and otherwise the rejection reason. */
  async upload(type: UploadType, offer: Offer): Promise<string | null> {
    const { path, signedPath = path, key = this.#harness.key, timestamp = Date.now() } = offer;
    const image = imageOf(offer.content);
    this.#images.set(image.id, image);
    this.announce(image.id);
    const signatures = [sign(key, payload(signedPath, image.id, timestamp))];
    const fields = await this.get(type, uploadOf(type, { ...offer, image: image.id, timestamp, signatures }));
    if (fields.get("accepted") === true) return null;
    const reason = fields.get("reject_reason");
    return typeof reason === "string" ? reason : wrong(`${type} was refused without a reason`);
  }

  /** Uploads an append, and fails the row unless the server accepts it. */
  async append(offer: Offer): Promise<void> {
    same("upload", await this.upload("AppendDir", offer), null);
  }

  async #reply(type: string, fields: Fields): Promise<Reply> {
    if (type === "GetIndex") {
      const data = this.falseIndex ?? this.#images.get(asHex(fields.get("id")))?.index;
      return data === undefined ? "IndexNotFound" : { data };
    }
    if (type !== "GetBlock") return null;
    const [block] = [...this.#images.values()].flatMap(
      ({ blocks }) => blocks.get(asHex(fields.get("hash"))) ?? [],
    );
    if (block === undefined) return "CantReadBlock";
    if (this.#isHeld(block.file)) await new Promise<void>((give) => this.#held.push(give));
    return { data: this.corruptBlock() ?? block.bytes };
  }
}
