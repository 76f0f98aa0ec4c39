/**
 * An independent implementation of the WebSocket protocol, for sending handcrafted messages. This directory must not
 * import product code, because it is used to check that code.
 */
import { connect, type Socket } from "node:net";
import { WebSocket } from "ws";
import {
  asArray,
  asHex,
  asMap,
  bytesOf,
  decode,
  encode,
  type DecodedFields,
  map,
  type OutgoingFields,
} from "./cbor.ts";

const RESPONSE_TIMEOUT_MS = 5_000;
const BARRIER_TIMEOUT_MS = 60_000; // Generous, because many messages may be queued ahead of the request.

export type RawMessage = { readonly type: string; readonly fields: DecodedFields };
export type RawResponse =
  | { readonly kind: "response"; readonly fields: DecodedFields }
  | { readonly kind: "error"; readonly text: string };
/** A reply to a request: the response fields, an error text, or null to send nothing. */
export type RawReply = OutgoingFields | string | null;
export type RawRequestHandler = (type: string, fields: DecodedFields) => RawReply | Promise<RawReply>;

/** A signed upload of an image to a path. */
export type SignedUpload = {
  readonly path: string;
  readonly image: string;
  readonly timestamp: number;
  readonly signatures: readonly Uint8Array[];
  /** For a conditional replace, the image that must currently be at the path. */
  readonly old?: string;
};
export type UploadType = "AppendDir" | "ReplaceDir";

export class RawConnection {
  readonly socket: WebSocket;
  /** The notifications and requests received from the other side, in order of arrival. */
  readonly notifications: RawMessage[] = [];
  readonly requests: RawMessage[] = [];
  reply: RawRequestHandler;
  closed = false;
  readonly #waiting = new Map<number, (response: RawResponse | null) => void>();

  constructor(socket: WebSocket, reply: RawRequestHandler = () => null) {
    this.socket = socket;
    this.reply = reply;
    socket.on("error", () => undefined);
    socket.on("message", (bytes: Buffer) => void this.#receive(bytes));
    socket.on("close", () => {
      this.closed = true;
      for (const done of this.#waiting.values()) done(null);
    });
  }

  static to(
    host: string,
    port: number,
    reply?: RawRequestHandler,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<RawConnection> {
    return new RawConnection(socketTo(host, port, headers), reply).opened();
  }

  opened(): Promise<this> {
    return new Promise((done, fail) => this.socket.once("open", () => done(this)).once("error", fail));
  }

  announce(image: string): void {
    this.socket.send(notificationOf("PublishImage", { id: bytesOf(image) }));
  }

  /** Sends a request. Resolves to null if it times out or the connection closes. */
  request(type: string, fields: OutgoingFields, waitMs = RESPONSE_TIMEOUT_MS): Promise<RawResponse | null> {
    if (this.closed) return Promise.resolve(null);
    const id = this.#waiting.size + 1;
    this.socket.send(requestOf(type, fields, id));
    return new Promise((done) => {
      this.#waiting.set(id, done);
      setTimeout(() => done(null), waitMs).unref();
    });
  }

  /** Sends an upload request. Returns "accepted", the rejection reason, "error", or null if there is no response. */
  async offer(type: UploadType, signed: SignedUpload, waitMs = RESPONSE_TIMEOUT_MS): Promise<string | null> {
    const response = await this.request(type, uploadOf(type, signed), waitMs);
    if (response?.kind !== "response") return response?.kind ?? null;
    return response.fields.get("accepted") === true
      ? "accepted"
      : String(response.fields.get("reject_reason"));
  }

  /** Fetches the current uploads of a base directory. Returns an empty list if there is no response. */
  async listing(path: string): Promise<readonly SignedUpload[]> {
    const response = await this.request("GetBaseDir", { path });
    return [...asMap(response?.kind === "response" && response.fields.get("dirs"))].map(([name, state]) => {
      const signatureEntries = asArray(asMap(state).get("signatures")).map(asArray);
      return {
        path: `${path}/${String(name)}`,
        image: asHex(asMap(state).get("image")),
        timestamp: Number(signatureEntries[0]?.[0]),
        signatures: signatureEntries.map(([, pair]) => bytesOf(asHex(asArray(pair)[1]))),
      };
    });
  }

  /**
   * Confirms that the server has processed all earlier messages, by sending a request after them. Returns "answered" if
   * it responds, "ended" if it has closed the connection, and null (inconclusive) on timeout.
   */
  async barrier(): Promise<"answered" | "ended" | null> {
    if ((await this.request("GetBaseDir", { path: "/site" }, BARRIER_TIMEOUT_MS)) !== null) return "answered";
    return this.closed ? "ended" : null;
  }

  close(): void {
    this.socket.terminate();
  }

  async #receive(bytes: Buffer): Promise<void> {
    const [kind, name, third, fourth] = asArray(decode(bytes));
    const [type, fields] = [String(name), asMap(kind === 0 ? third : fourth)];
    if (kind === 0) this.notifications.push({ type, fields });
    if (kind === 2)
      this.#waiting.get(Number(third))?.(
        type === "Error" ? { kind: "error", text: String(fourth) } : { kind: "response", fields },
      );
    if (kind !== 1) return;
    this.requests.push({ type, fields });
    const reply = await this.reply(type, fields);
    if (reply !== null)
      this.socket.send(
        encode(typeof reply === "string" ? [2, "Error", third, reply] : [2, type, third, map(reply)]),
      );
  }
}

export function socketTo(host: string, port: number, headers: Readonly<Record<string, string>>): WebSocket {
  return new WebSocket(`ws://${host}:${port}/`, { headers, perMessageDeflate: false });
}

export function notificationOf(type: string, fields: OutgoingFields): Buffer {
  return encode([0, type, map(fields)]);
}

export function requestOf(type: string, fields: OutgoingFields, id = 1): Buffer {
  return encode([1, type, id, map(fields)]);
}

export function uploadOf(
  type: UploadType,
  { path, image, timestamp, signatures, old }: SignedUpload,
): OutgoingFields {
  return {
    path,
    image: bytesOf(image),
    ...(type === "ReplaceDir" ? { old_image: old === undefined ? null : bytesOf(old) } : {}),
    timestamp: BigInt(timestamp),
    signatures: signatures.map((each) => ["ssh-ed25519", each]),
  };
}

/** Builds a forged `GetIndex` response, whose footer is the requested image ID but whose entries do not hash to it. */
export function forgedIndexResponse(request: DecodedFields): OutgoingFields {
  const text = `DIRSIGNATURE.v1 blake2b/256 block_size=32768\n/\n  evil f 0\n${asHex(request.get("id"))}\n`;
  return { data: Buffer.from(text) };
}

/** Opens a raw TCP connection, and resolves once it has sent `first` or has been closed. */
export function dialRawSocket(
  host: string,
  port: number,
  first: string | Uint8Array,
  localAddress?: string,
): Promise<Socket> {
  const socket = connect(localAddress === undefined ? { host, port } : { host, port, localAddress });
  socket.on("error", () => undefined);
  socket.resume();
  return new Promise((done) => {
    socket.once("connect", () => socket.write(first, () => done(socket)));
    socket.once("close", () => done(socket));
  });
}
