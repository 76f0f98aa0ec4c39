/**
 * A minimal client that speaks the wire protocol directly: it signs uploads and serves their indexes and blocks. Rows
 * use it to control timing and to send invalid data.
 */
import { asHex, type DecodedFields, type OutgoingFields } from "../../../support/rig/raw-protocol/cbor.ts";
import {
  type RawResponse,
  RawConnection,
  type RawReply,
  socketTo,
  type UploadType,
  uploadOf,
} from "../../../support/rig/raw-protocol/connection.ts";
import {
  type ReferenceImage,
  imageOf,
  type UploadKeyPair,
  signedPayloadOf,
  sign,
} from "../fixtures/reference-index.ts";
import type { InteropHarness } from "./interop-harness.ts";
import type { FixtureTree } from "../fixtures/file-tree.ts";
import { expectSameJson, failRow } from "./assertions.ts";

const RESPONSE_TIMEOUT_MS = 30_000;
const PING_INTERVAL_MS = 1_000; // A 0.6.12 server closes a connection after five seconds of silence.

export type RawUpload = {
  readonly path: string;
  readonly content: FixtureTree;
  /** The signing key, if it is not the harness's default key. */
  readonly key?: UploadKeyPair;
  readonly timestamp?: number;
  /** The path to sign, if it should differ from `path`. */
  readonly signedPath?: string;
  readonly old?: string;
};

export class RawClient extends RawConnection {
  /** The features that the server listed in its handshake response. */
  serverFeatures: unknown;
  /** Payloads of the pongs received so far. */
  readonly pongs: string[] = [];
  /** If set, these bytes are served instead of any requested index. */
  falseIndex: Buffer | null = null;
  /** Returns corrupt bytes to serve instead of a block, or null to serve the real block. */
  corruptBlock: () => Buffer | null = () => null;
  readonly #harness: InteropHarness;
  readonly #images = new Map<string, ReferenceImage>();
  #isHeld: (file: string) => boolean = () => false;
  readonly #held: (() => void)[] = [];

  private constructor(harness: InteropHarness, node: number, headers: Readonly<Record<string, string>>) {
    super(socketTo(harness.addressOf(node), harness.port, { origin: "http://ciruela/", ...headers }));
    this.#harness = harness;
    this.reply = (type, fields) => this.#reply(type, fields);
    const { socket } = this;
    const timer = setInterval(() => {
      // On a busy machine it may still be connecting.
      if (socket.readyState === socket.OPEN) socket.ping("tk-http-ping");
    }, PING_INTERVAL_MS);
    socket.on("close", () => clearInterval(timer));
    socket.on("pong", (bytes: Buffer) => this.pongs.push(bytes.toString()));
    socket.once("upgrade", ({ headers: found }) => (this.serverFeatures = found["ciruela-features"]));
    harness.onClose(() => this.close());
  }

  static connect(
    harness: InteropHarness,
    node: number,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<RawClient> {
    return new RawClient(harness, node, headers).opened();
  }

  /** Starts an append and withholds its blocks until `releaseBlocks` is called. */
  static async startStalledAppend(
    harness: InteropHarness,
    node: number,
    offer: RawUpload,
  ): Promise<RawClient> {
    const client = await RawClient.connect(harness, node);
    client.holdBlocks();
    await client.append(offer);
    await harness.until(`server ${node} requests blocks`, () =>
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
    for (const release of this.#held.splice(0)) release();
  }

  override async request(type: string, requestFields: OutgoingFields): Promise<RawResponse> {
    return (
      (await super.request(type, requestFields, RESPONSE_TIMEOUT_MS)) ?? failRow(`no response to ${type}`)
    );
  }

  /** Sends a request and returns the fields of its response. An error response fails the row. */
  async get(type: string, requestFields: OutgoingFields): Promise<DecodedFields> {
    const response = await this.request(type, requestFields);
    return response.kind === "response"
      ? response.fields
      : failRow(`${type} returned an error: ${response.text}`);
  }

  /** Announces and uploads a tree. Returns null if the server accepts it, and otherwise the rejection reason. */
  async upload(type: UploadType, offer: RawUpload): Promise<string | null> {
    const { path, signedPath = path, key = this.#harness.key, timestamp = Date.now() } = offer;
    const image = imageOf(offer.content);
    this.#images.set(image.id, image);
    this.announce(image.id);
    const signatures = [sign(key, signedPayloadOf(signedPath, image.id, timestamp))];
    const fields = await this.get(type, uploadOf(type, { ...offer, image: image.id, timestamp, signatures }));
    if (fields.get("accepted") === true) return null;
    const reason = fields.get("reject_reason");
    return typeof reason === "string" ? reason : failRow(`${type} was refused without a reason`);
  }

  /** Uploads an append, and fails the row unless the server accepts it. */
  async append(offer: RawUpload): Promise<void> {
    expectSameJson("upload", await this.upload("AppendDir", offer), null);
  }

  async #reply(type: string, fields: DecodedFields): Promise<RawReply> {
    if (type === "GetIndex") {
      const data = this.falseIndex ?? this.#images.get(asHex(fields.get("id")))?.index;
      return data === undefined ? "IndexNotFound" : { data };
    }
    if (type !== "GetBlock") return null;
    const [block] = [...this.#images.values()].flatMap(
      ({ blocks }) => blocks.get(asHex(fields.get("hash"))) ?? [],
    );
    if (block === undefined) return "CantReadBlock";
    if (this.#isHeld(block.file)) await new Promise<void>((release) => this.#held.push(release));
    return { data: this.corruptBlock() ?? block.bytes };
  }
}
