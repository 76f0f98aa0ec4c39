/**
 * An independent implementation of the WebSocket protocol, for sending handcrafted messages. This directory must not
 * import product code, because it is used to check that code.
 */
import { connect, type Socket } from "node:net";
import { WebSocket } from "ws";
import { asArray, asHex, asMap, bytesOf, decode, encode, type Fields, map, type Members } from "./cbor.ts";

const ANSWER_MS = 5_000;
const HEARD_MS = 60_000; // Generous, because many messages may be queued ahead of the request.

export type Said = { readonly type: string; readonly fields: Fields };
export type Answer =
  | { readonly kind: "response"; readonly fields: Fields }
  | { readonly kind: "error"; readonly text: string };
/** A reply to a request: the response fields, an error text, or null to send nothing. */
export type Reply = Members | string | null;
export type Replier = (type: string, fields: Fields) => Reply | Promise<Reply>;

/** A signed upload of an image to a path. */
export type Signed = {
  readonly path: string;
  readonly image: string;
  readonly timestamp: number;
  readonly signatures: readonly Uint8Array[];
  /** For a conditional replace, the image that must currently be at the path. */
  readonly old?: string;
};
export type UploadType = "AppendDir" | "ReplaceDir";

export class Link {
  readonly socket: WebSocket;
  /** The notifications and requests received from the other side, in order of arrival. */
  readonly notifications: Said[] = [];
  readonly requests: Said[] = [];
  reply: Replier;
  closed = false;
  readonly #waiting = new Map<number, (answer: Answer | null) => void>();

  constructor(socket: WebSocket, reply: Replier = () => null) {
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
    reply?: Replier,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Link> {
    return new Link(socketTo(host, port, headers), reply).opened();
  }

  opened(): Promise<this> {
    return new Promise((done, fail) => this.socket.once("open", () => done(this)).once("error", fail));
  }

  announce(image: string): void {
    this.socket.send(notificationOf("PublishImage", { id: bytesOf(image) }));
  }

  /** Sends a request. Resolves to null if it times out or the connection closes. */
  request(type: string, members: Members, waitMs = ANSWER_MS): Promise<Answer | null> {
    if (this.closed) return Promise.resolve(null);
    const id = this.#waiting.size + 1;
    this.socket.send(requestOf(type, members, id));
    return new Promise((done) => {
      this.#waiting.set(id, done);
      setTimeout(() => done(null), waitMs).unref();
    });
  }

  /** Sends an upload request. Returns "accepted", the rejection reason, "error", or null if there is no response. */
  async offer(type: UploadType, signed: Signed, waitMs = ANSWER_MS): Promise<string | null> {
    const answer = await this.request(type, uploadOf(type, signed), waitMs);
    if (answer?.kind !== "response") return answer?.kind ?? null;
    return answer.fields.get("accepted") === true ? "accepted" : String(answer.fields.get("reject_reason"));
  }

  /** Fetches the current uploads of a base directory. Returns an empty list if there is no response. */
  async listing(path: string): Promise<readonly Signed[]> {
    const answer = await this.request("GetBaseDir", { path });
    return [...asMap(answer?.kind === "response" && answer.fields.get("dirs"))].map(([name, state]) => {
      const signings = asArray(asMap(state).get("signatures")).map(asArray);
      return {
        path: `${path}/${String(name)}`,
        image: asHex(asMap(state).get("image")),
        timestamp: Number(signings[0]?.[0]),
        signatures: signings.map(([, pair]) => bytesOf(asHex(asArray(pair)[1]))),
      };
    });
  }

  /**
   * Confirms that the server has processed all earlier messages, by sending a request after them. Returns "answered" if
   * it responds, "ended" if it has closed the connection, and null (inconclusive) on timeout.
   */
  async barrier(): Promise<"answered" | "ended" | null> {
    if ((await this.request("GetBaseDir", { path: "/site" }, HEARD_MS)) !== null) return "answered";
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

export function notificationOf(type: string, members: Members): Buffer {
  return encode([0, type, map(members)]);
}

export function requestOf(type: string, members: Members, id = 1): Buffer {
  return encode([1, type, id, map(members)]);
}

export function uploadOf(type: UploadType, { path, image, timestamp, signatures, old }: Signed): Members {
  return {
    path,
    image: bytesOf(image),
    ...(type === "ReplaceDir" ? { old_image: old === undefined ? null : bytesOf(old) } : {}),
    timestamp: BigInt(timestamp),
    signatures: signatures.map((each) => ["ssh-ed25519", each]),
  };
}

/** Builds a forged `GetIndex` response, whose footer is the requested image ID but whose entries do not hash to it. */
export function falseIndex(asked: Fields): Members {
  const text = `DIRSIGNATURE.v1 blake2b/256 block_size=32768\n/\n  evil f 0\n${asHex(asked.get("id"))}\n`;
  return { data: Buffer.from(text) };
}

/** Opens a raw TCP connection, and resolves once it has sent `first` or has been closed. */
export function dial(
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
