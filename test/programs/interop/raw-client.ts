/** A client made by hand: it signs uploads, and gives their indexes and blocks. */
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
const PING_MS = 1_000; // a daemon of 0.6.12 ends a connection that is silent for five seconds

export type Offer = {
  readonly path: string;
  readonly content: Tree;
  /** Instead of the key of the scene. */
  readonly key?: Key;
  readonly timestamp?: number;
  /** The path that is signed, if that is another one. */
  readonly signedPath?: string;
  readonly old?: string;
};

export class RawClient extends Link {
  /** The features in the answer to its handshake. */
  offered: unknown;
  /** Bytes of the pongs that came. */
  readonly pongs: string[] = [];
  /** Is sent instead of every index. */
  falseIndex: Buffer | null = null;
  /** Is sent instead of a block; null for the block. */
  spoil: () => Buffer | null = () => null;
  readonly #scene: Scene;
  readonly #images = new Map<string, Image>();
  #isHeld: (file: string) => boolean = () => false;
  readonly #held: (() => void)[] = [];

  private constructor(scene: Scene, node: number, headers: Readonly<Record<string, string>>) {
    super(socketTo(scene.addressOf(node), scene.port, { origin: "http://ciruela/", ...headers }));
    this.#scene = scene;
    this.reply = (type, fields) => this.#reply(type, fields);
    const { socket } = this;
    const timer = setInterval(() => {
      if (socket.readyState === socket.OPEN) socket.ping("tk-http-ping"); // on a busy machine it may still connect
    }, PING_MS);
    socket.on("close", () => clearInterval(timer));
    socket.on("pong", (bytes: Buffer) => this.pongs.push(bytes.toString()));
    socket.once("upgrade", ({ headers: found }) => (this.offered = found["ciruela-features"]));
    scene.onClose(() => this.close());
  }

  static connect(
    scene: Scene,
    node: number,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<RawClient> {
    return new RawClient(scene, node, headers).opened();
  }

  /** An append for whose blocks the server waits until `open`. */
  static async holding(scene: Scene, node: number, offer: Offer): Promise<RawClient> {
    const client = await RawClient.connect(scene, node);
    client.shut();
    await client.append(offer);
    await scene.until(`server ${node} asks for blocks`, () =>
      client.count("GetBlock") > 0 ? null : "not yet",
    );
    return client;
  }

  /** How many requests of a type have come. */
  count(type: string): number {
    return this.asked.filter((each) => each.type === type).length;
  }

  /** From here on requests for blocks wait: all, or those of some files. */
  shut(isHeld: (file: string) => boolean = () => true): void {
    this.#isHeld = isHeld;
  }
  open(): void {
    this.#isHeld = () => false;
    for (const give of this.#held.splice(0)) give();
  }

  override async ask(type: string, members: Members): Promise<Answer> {
    return (await super.ask(type, members, ANSWER_MS)) ?? wrong(`no answer to ${type}`);
  }

  /** The fields of a response; an error is wrong. */
  async get(type: string, members: Members): Promise<Fields> {
    const answer = await this.ask(type, members);
    return answer.kind === "response"
      ? answer.fields
      : wrong(`${type} was answered with an error: ${answer.text}`);
  }

  /** Announces a tree and uploads it; null when it is accepted, else the reason. */
  async upload(type: UploadType, offer: Offer): Promise<string | null> {
    const { path, signedPath = path, key = this.#scene.key, timestamp = Date.now() } = offer;
    const image = imageOf(offer.content);
    this.#images.set(image.id, image);
    this.announce(image.id);
    const signatures = [sign(key, payload(signedPath, image.id, timestamp))];
    const fields = await this.get(type, uploadOf(type, { ...offer, image: image.id, timestamp, signatures }));
    if (fields.get("accepted") === true) return null;
    const reason = fields.get("reject_reason");
    return typeof reason === "string" ? reason : wrong(`${type} was refused without a reason`);
  }

  /** An append that has to be accepted. */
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
    return { data: this.spoil() ?? block.bytes };
  }
}
