/**
 * A server as a client sees 0.6.12: its recorded pages, no feature, and its way of storing an upload. It requests each file that the
 * version before does not have at the same path, and reads blocks of a path from the new version as soon as that is uploaded.
 *
 * The tests of clients use it where no real 0.6.12 is installed.
 */
import { createServer } from "node:http";
import { type WebSocket, WebSocketServer } from "ws";
import { indexOfText } from "../../adapters/cli/steps/local-index.ts";
import { type MachineId, nameOf, type VPath } from "../../kernel/ids.ts";
import { BLOCK_BYTES, KIND_EXECUTABLE, type PackedIndex } from "../../kernel/index/packed.ts";
import { requestedOf } from "../../kernel/index/requested.ts";
import { findFile, firstBlockOf, hashOfBlock, kindOf, pathOf, sizeOf } from "../../kernel/index/view.ts";
import { type ByteString, byteStringOfText, textOfByteString } from "../../kernel/text.ts";
import { decodeFrame, encodeFrame } from "../../kernel/wire/frame.ts";
import type { Message, Request, Response } from "../../kernel/wire/message.ts";
import { oldPage, oldStatus } from "./old-pages.ts";

type Upload = Extract<Request, { type: "AppendDir" | "ReplaceDir" }>;
/** By their paths in the image. */
type Files = Map<ByteString, Uint8Array>;
type Stored = {
  readonly upload: Upload;
  readonly index: PackedIndex;
  readonly text: Uint8Array;
  files: Files;
};
type Ask = (request: Request) => Promise<Response>;

const MACHINE = oldStatus()["machine_id"] as MachineId;

export class OldServer {
  /** It had to ask for a block of a file whose name is not UTF-8: the real one ends there. */
  hasCrashed = false;
  readonly #stored = new Map<VPath, Stored>();
  /** What has come of downloads. */
  readonly #stages = new Map<VPath, Files>();
  readonly #http = createServer(({ url = "" }, response) => {
    const page = this.#page(url);
    response.writeHead(page === null ? 404 : 200).end(JSON.stringify(page));
  });
  readonly #sockets = new WebSocketServer({ server: this.#http });

  static async listen(address: string, port: number): Promise<OldServer> {
    const server = new OldServer();
    server.#sockets.on("connection", (socket) => server.#serve(socket));
    await new Promise<void>((done) => server.#http.listen(port, address, done));
    return server;
  }

  close(): void {
    for (const socket of this.#sockets.clients) socket.terminate();
    this.#http.close();
  }

  /** Files with their content; a star marks those that can be run. */
  tree(path: string): Readonly<Record<string, string>> {
    const { index, files } = this.#stored.get(path as VPath) ?? { index: null, files: new Map() as Files };
    return Object.fromEntries(
      [...files].map(([file, bytes]) => {
        const isProgram = index !== null && kindOf(index, findFile(index, file)) === KIND_EXECUTABLE;
        return [`${file}${isProgram ? "*" : ""}`, Buffer.from(bytes).toString()];
      }),
    );
  }

  #page(url: string): unknown {
    const now = [...this.#stored.values()].map(({ upload }) => upload);
    if (url === "/list-dir/site")
      return Object.fromEntries(
        now.map(({ path, image, timestamp }) => {
          const signing = { timestamp: new Date(timestamp).toISOString(), signature: "ssh-ed25519 " };
          return [nameOf(path), { image, signatures: [signing] }];
        }),
      );
    return url === "/peers/" || url.startsWith("/cluster/") ? {} : oldPage(url);
  }

  #serve(socket: WebSocket): void {
    const open = new Map<number, (response: Response) => void>();
    const say = (message: Message): void => socket.send(encodeFrame(message));
    const ask: Ask = (request) =>
      new Promise((done) => {
        const id = open.size + 1;
        open.set(id, done);
        say({ kind: "request", id, request });
      });
    const answer = (id: number, response: Response): void => say({ kind: "response", id, response });
    socket.on("message", (data) => {
      const read = decodeFrame(Uint8Array.from(data as Buffer));
      if (!read.ok) throw new Error(`0.6.12 cannot read this: ${read.code}`);
      const { message } = read;
      if (message.kind === "response") open.get(message.id)?.(message.response);
      if (message.kind !== "request") return;
      const { id, request } = message;
      if (request.type !== "AppendDir" && request.type !== "ReplaceDir")
        return answer(id, this.#answer(request));
      const { path, image } = request;
      const isBusy = this.#stages.has(path);
      const reason = isBusy ? "already_uploading_different_version" : null;
      answer(id, { type: request.type, accepted: !isBusy, reason, hosts: new Map() });
      if (isBusy) return;
      void this.#download(request, ask).then((isDone) => {
        const receipt = { image, path, machine: MACHINE, hostname: "n1", forwarded: false };
        if (isDone) say({ kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
      });
    });
  }

  #answer(request: Exclude<Request, Upload>): Response {
    if (request.type === "GetIndexAt")
      return { type: "GetIndexAt", data: this.#stored.get(request.path)?.text ?? null, hosts: new Map() };
    if (request.type !== "GetBlock" || request.hint === null) return { type: "Error", text: "not found" };
    const { path, file, offset } = request.hint;
    const files = this.#stages.get(path) ?? this.#stored.get(path)?.files;
    const bytes = files?.get(byteStringOfText(file));
    return bytes === undefined
      ? { type: "Error", text: "No such file or directory (os error 2)" }
      : { type: "GetBlock", data: bytes.slice(offset, offset + BLOCK_BYTES) };
  }

  /** False when the client does not give a block: the real one goes on asking. */
  async #download(upload: Upload, ask: Ask): Promise<boolean> {
    const { path, image } = upload;
    const files: Files = new Map();
    this.#stages.set(path, files);
    const got = await ask({ type: "GetIndex", image, hint: path });
    if (got.type !== "GetIndex") return false;
    const index = await indexOfText(got.data);
    const before = upload.type === "ReplaceDir" ? this.#stored.get(path) : undefined;
    const requested = before === undefined ? null : requestedOf(index, before.index);
    for (let entry = 0; entry < index.entryCount; entry++) {
      if (sizeOf(index, entry) === 0) continue;
      const file = pathOf(index, entry);
      const kept = requested?.some((each) => each.entry === entry) === false ? before?.files.get(file) : null;
      const bytes = kept ?? (await this.#fetch(index, entry, path, ask));
      if (bytes === null) return false;
      files.set(file, bytes);
    }
    this.#stages.delete(path);
    this.#stored.set(path, { upload, index, text: got.data, files });
    return true;
  }

  async #fetch(index: PackedIndex, entry: number, path: VPath, ask: Ask): Promise<Uint8Array | null> {
    const file = textOfByteString(pathOf(index, entry));
    if (file === null) {
      this.hasCrashed = true;
      return null;
    }
    const parts: Uint8Array[] = [];
    for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
      const hint = { path, file, offset: parts.length * BLOCK_BYTES };
      const got = await ask({ type: "GetBlock", hash: hashOfBlock(index, block), hint });
      if (got.type !== "GetBlock") return null;
      parts.push(got.data);
    }
    return Buffer.concat(parts);
  }
}
