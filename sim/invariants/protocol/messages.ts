/** Each request gets one response with the requested data, and a frame uses only features that its receiver offered. */
import { sum } from "../../../kernel/core/base/iterables.ts";
import type { UploaderState } from "../../../kernel/client/upload/uploader.ts";
import { byteString } from "../../../kernel/core/base/text.ts";
import type { ConnId } from "../../../kernel/core/model/ids.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { fakeDecompress } from "../../world/network/fake-compression.ts";
import {
  blockNumbersOf,
  cborFieldOf,
  type DecodedFrame,
  DELTA_MESSAGE_TYPES,
  hexFieldOf,
} from "../frame-decoder.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { hasIntactDisk, hasTrueMessages } from "./preconditions.ts";
import { blocksOf, matchesRequest } from "./response-data.ts";

type Connection = { readonly features: readonly string[]; readonly incoming: Map<number, DecodedFrame> };

const LEGACY_TYPES = /^((Append|Replace|GetBase)Dir|GetIndex(At)?|GetBlock|(Publish|Received|Aborted)Image)$/;
const TYPES_BY_FEATURE: Readonly<Record<string, readonly string[]>> = {
  "many-blocks": ["GetBlocks"],
  follow: ["Index", "Follow", "Unfollow", "Have"],
  "moved-blocks": ["GetSums"],
  "block-deltas": DELTA_MESSAGE_TYPES,
  "delta-recipes": ["GetRecipes"],
  times: ["GetTimes"],
  votes: ["Vote", "Outcome"],
  membership: ["Epoch", "Voters"],
  records: ["PutRecords", "GetRecords"],
  compression: ["Compression"],
  reset: ["Reset"],
  "early-offers": ["Reserved"],
  watch: ["Watch"],
};
/** An index ends with its image ID and a newline. */
const IMAGE_ID_OFFSET = -65;

export const correctMessages: InvariantFactory = ({ model, crypto }) => {
  const connectionsOf = perProcess(() => new Map<number, Connection>());
  const blocksFor = ({ body }: DecodedFrame): readonly Uint8Array[] => {
    const image = hexFieldOf(body, "image") ?? "";
    return blocksOf(model.contentOf(cborFieldOf(body, "path") as string, image), model.blockBytesOf(image));
  };

  function checkBlockRequest(host: string, request: DecodedFrame, features: readonly string[]): void {
    const [numbers, blocks] = [blockNumbersOf(request.body), blocksFor(request)];
    const kibibytes = sum(numbers, (number) => blocks[number]?.length ?? 0) / 1_024;
    const isLarge = model.hasLargeBlocks(hexFieldOf(request.body, "image") ?? "");
    const kibibytesMax = isLarge ? 4_096 : features.includes("long-answers") ? 1_024 : 256;
    if (numbers.length > (features.includes("compression") ? 256 : 64) || kibibytes > kibibytesMax)
      throw new Violation("not_offered", `${host} requested more blocks at once than the peer can return`);
    const distinct = new Set(numbers.map((number) => blocks[number] && crypto.shared(blocks[number])));
    if (distinct.size < numbers.length && model.servers.has(host) && hasIntactDisk(model, host))
      throw new Violation("sent_twice", `${host} requested identical blocks in one request`);
  }

  function hasRequestedData(request: DecodedFrame, { type, body }: DecodedFrame): boolean {
    const [length, sent] = [cborFieldOf(body, "length"), cborFieldOf(body, "data")];
    if (!(sent instanceof Uint8Array)) return true;
    const data = typeof length === "number" ? fakeDecompress(sent, length) : sent;
    if (data === null) return false;
    if (type === "GetBlock") return crypto.digest(data) === hexFieldOf(request.body, "hash");
    if (type === "GetIndex" && cborFieldOf(body, "difference") !== true)
      return byteString(data.subarray(IMAGE_ID_OFFSET, -1)) === hexFieldOf(request.body, "id");
    if (type !== "GetBlocks" && !DELTA_MESSAGE_TYPES.includes(type)) return true;
    return matchesRequest(blocksFor(request), request, cborFieldOf(body, "given"), data);
  }

  function failResponse({ name }: Host, detail: string): void {
    if (hasTrueMessages(model)) throw new Violation("wrong_answer", `${name} ${detail}`);
  }

  /** By operation, the type of the response that a process has received, and recodes in order to forward it. */
  const recoding = perProcess(() => new Map<number, string>());

  return {
    onStep(host, { event, effects, received, sent }) {
      const origin =
        received?.kind === "response"
          ? received.type
          : event.kind === "compressed" || event.kind === "decompressed"
            ? recoding(host).get(event.op)
            : undefined;
      if (origin !== undefined)
        for (const effect of effects)
          if (effect.kind === "compress" || effect.kind === "decompress")
            recoding(host).set(effect.op, origin);
      if (sent.length === 0 && !("conn" in event)) return;
      const connections = connectionsOf(host);
      if (event.kind === "conn_open")
        connections.set(event.conn, { features: event.offer?.split(/[\s,]+/) ?? [], incoming: new Map() });
      if (event.kind === "conn_closed") connections.delete(event.conn);
      if (received?.kind === "request") connections.get(received.conn)?.incoming.set(received.id, received);
      for (const frame of sent) {
        const { features, incoming } = connections.get(frame.conn) ?? {};
        if (features === undefined || !isOffered(frame, features))
          throw new Violation(
            "not_offered",
            `${host.name} sent a form of ${frame.type} that the peer did not offer`,
          );
        if (frame.kind === "request" && frame.type === "GetBlocks")
          checkBlockRequest(host.name, frame, features);
        if (frame.kind !== "response") continue;
        const request = incoming?.get(frame.id);
        incoming?.delete(frame.id);
        // A client forwards a server's response unchanged, and that response has been checked at its origin.
        const isForwarded = !model.servers.has(host.name) && origin === frame.type;
        if (request === undefined || (frame.type !== request.type && frame.type !== "Error"))
          failResponse(host, `sent a ${frame.type} response without such a request`);
        else if (!isForwarded && !hasRequestedData(request, frame) && hasIntactDisk(model, host.name))
          failResponse(host, `sent the wrong data in a ${frame.type} response`);
      }
      if (received === null) return;
      const owed = connections.get(received.conn)?.incoming.size;
      if ((countRequestsInProgress(host, received.conn) ?? owed) !== owed)
        failResponse(host, "has lost track of a request");
    },
  };
};

function countRequestsInProgress(host: Host, conn: ConnId): number | undefined {
  const client: Partial<UploaderState> | null = host.inspect();
  if (client?.ended !== false) return runningStateOf(host)?.connections.conns.get(conn)?.incomingRequests;
  const forwarded = sum(client.links?.conns.values() ?? [], ({ calls }) =>
    sum(calls.values(), ({ tag }) => tag.requester?.conn === conn),
  );
  return (
    forwarded +
    sum(client.waiting?.values() ?? [], (each) =>
      sum<object>(
        each.kind === "sums" ? each.requesters : [each],
        (one) => "conn" in one && one.conn === conn,
      ),
    )
  );
}

function isOffered({ kind, type, body }: DecodedFrame, features: readonly string[]): boolean {
  const allows = (feature: string, ...fields: readonly string[]): boolean =>
    features.includes(feature) || fields.every((field) => cborFieldOf(body, field) === null);
  if (type.startsWith("GetIndex") && !allows("index-differences", "sums", "id_only", "difference"))
    return false;
  if (!allows("records", "record") || !allows("large-blocks", "large_blocks", "block_size_changes"))
    return false;
  if (kind === "notification" && !allows("small-changes", "change", "count")) return false;
  if (kind === "response") return allows("compression", "length", "held");
  return LEGACY_TYPES.test(type) || features.some((feature) => TYPES_BY_FEATURE[feature]?.includes(type));
}
