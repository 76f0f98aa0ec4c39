/** Defines the topics that a story can watch, and decodes the server's effects into output lines. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { LOG_EVENTS } from "../../../kernel/boundary/log-events.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { Notification, Request, Response } from "../../../kernel/core/wire/messages/message-types.ts";
import type { GossipMessage } from "../../../kernel/core/wire/packets/packet-codec.ts";
import { BACKGROUND_REQUESTS, sentFrames, sentPackets } from "../../unit/kernel/node-rig.ts";
import type { Fields } from "./notation.ts";
import { COMMANDS_OF_VERB } from "../../../kernel/boundary/systemd.ts";

/** An effect with its payload decoded. `id` is the RPC ID if the effect is a request, or a response to an upload. */
export type DecodedEffect = {
  readonly topic: string;
  readonly prefix: string;
  readonly fields: Fields;
  readonly effect: Effect;
  readonly id?: number;
};

type Message = Request | Response | Notification | GossipMessage;
type Named<Name> = Extract<DiskRequest | Effect, { kind: Name }> | Extract<Message, { type: Name }>;
type FieldOf<Union> = Union extends unknown ? keyof Union : never;
type Topic = DiskRequest["kind"] | Effect["kind"] | Message["type"];

/** The fields that a story may watch, besides path and image. The compiler checks them against the kernel's types. */
const WATCHABLE_FIELDS = {
  recover: [],
  adopt: ["root"],
  check_start: ["check"],
  put_promise: ["mode", "canary"],
  put_state: ["supersedes", "canary", "state"],
  revert_records: ["committed", "pending", "published", "refusedStages", "resignedImages"],
  load_index: [],
  read_index: ["sums"],
  join_index: ["like"],
  check_index: ["text"],
  store_index: ["text", "like"],
  list_index_folders: [],
  list_indexes: ["folder"],
  drop_index: [],
  prepare_stage: ["heritage", "kept", "copyBytesMax"],
  write_block: [],
  write_blocks: ["offsets"],
  read_block: ["stage"],
  read_blocks: ["offsets"],
  ready_stage: ["inherited"],
  commit: ["isReady", "mark", "inherited", "comeback", "copyBytesMax"],
  recover_path: [],
  find_written: ["stage", "since"],
  list_changes: [],
  trim_spare: [],
  put_mark: ["mark"],
  keep_version: ["isTakenBack"],
  forget_version: ["stage"],
  count_reclaimable: ["trees"],
  delete_old: ["stage", "isForced"],
  remove: ["stage"],
  abort: ["stage", "isKept"],
  scrub_shape: [],
  scrub_blocks: ["pieces", "blockBytes", "hashName"],
  find_deleted: ["trees"],
  save_transfer: ["transfer"],
  save_time: ["time", "listed"],
  save_protected: ["paths"],
  save_services: ["state"],
  mark_clean: [],
  verify: [],
  dial: [],
  http_get: [],
  run_hook: ["stage", "old", "changes", "isRepair"],
  end_hook: [],
  measure_space: [],
  ready: [],
  failed: ["code", "detail"],
  stopped: [],
  GetIndex: ["sums", "hint", "data"],
  GetIndexAt: ["isOwing", "data"],
  GetBlock: ["hint"],
  GetBlocks: ["blocks", "given", "data"],
  GetBaseDir: ["listing"],
  ReplaceDir: ["oldImage"],
  AppendDir: [],
  Error: ["text"],
  Have: ["number", "have"],
  ReceivedImage: ["machine", "hooks"],
  AbortedImage: ["reason", "hooks"],
  BaseDirs: ["complete"],
  Downloading: ["mask"],
  Reconcile: ["digest"],
  Complete: ["timestamp"],
  CompleteAck: [],
  Refused: [],
  Canary: ["done", "over", "failed"],
  ConfigSync: ["paths"],
} satisfies { readonly [Name in Topic]?: readonly FieldOf<Named<Name>>[] };

/** `start` is already a command of stories. */
const systemctlTopicOf = (command: string): string => (command === "start" ? "start-unit" : command);

export const TOPICS: Readonly<Record<string, readonly string[]>> = {
  ...WATCHABLE_FIELDS,
  ...Object.fromEntries(
    Object.entries(LOG_EVENTS).map(([mark, row]) => [
      `log:${mark}`,
      [...row.members, ...("optional" in row ? row.optional : [])],
    ]),
  ),
  answer: ["hosts"], // The response to an upload.
  receipts: [], // ReceivedImage and AbortedImage.
  disk: [], // Every disk request except `BACKGROUND_REQUESTS`.
  log: [], // Every log line.
  systemctl: [], // Every command to systemd, but no query.
  ...Object.fromEntries(
    ["show", ...Object.values(COMMANDS_OF_VERB).flat()].map((name) => [
      systemctlTopicOf(name),
      ["timeoutMs"],
    ]),
  ),
  problems: ["what"], // Status page problems as they start, change and end.
};

export const GOSSIP_TOPICS = [
  "BaseDirs",
  "Downloading",
  "Reconcile",
  "Complete",
  "CompleteAck",
  "Refused",
  "Canary",
  "ConfigSync",
];

/**
 * Returns the broader topic (`receipts`, `log`, `systemctl` or `disk`) that includes this effect, or else the effect's own topic.
 */
export function groupOf({ topic, effect }: DecodedEffect): string {
  if (topic === "ReceivedImage" || topic === "AbortedImage") return "receipts";
  if (effect.kind === "trace") return "log";
  if (effect.kind === "systemctl" && topic !== "show") return "systemctl";
  return effect.kind === "disk" && !BACKGROUND_REQUESTS.includes(topic) ? "disk" : topic;
}

/**
 * Decodes an effect for printing.
 * @param nameOf Returns the story's name for a connection or an address.
 */
export function decodeEffect(effect: Effect, nameOf: (other: number | string) => string): DecodedEffect {
  const decoded = (topic: string, prefix: string, fields: Fields): DecodedEffect => ({
    topic,
    prefix,
    fields,
    effect,
  });
  switch (effect.kind) {
    case "disk":
      return decoded(effect.request.kind, `disk ${effect.request.kind}`, effect.request);
    case "trace":
      return decoded(`log:${effect.mark}`, `log ${effect.mark}`, effect.fields);
    case "run_hook":
      return decoded(effect.kind, `run ${effect.event}`, effect);
    case "systemctl":
      return decoded(systemctlTopicOf(effect.command), `systemctl ${effect.command} ${effect.unit}`, effect);
    case "dial":
      return decoded(effect.kind, `dial ${nameOf(effect.address)}`, effect);
    case "send_datagram": {
      const { message } = sentPackets([effect])[0]!.packet;
      return decoded(message.type, `to ${nameOf(effect.to)}: ${message.type}`, message);
    }
    case "send_frame": {
      const frame = sentFrames([effect])[0]!;
      const to = `to ${nameOf(effect.conn)}:`;
      if (frame.kind === "notification")
        return decoded(frame.notification.type, `${to} ${frame.notification.type}`, frame.notification);
      if (frame.kind === "request")
        return { ...decoded(frame.request.type, `${to} ${frame.request.type}`, frame.request), id: frame.id };
      const { response } = frame;
      if (!("accepted" in response)) return decoded(response.type, `${to} answer ${response.type}`, response);
      return {
        ...decoded("answer", `${to} ${response.accepted ? "accepted" : "refused"}`, response),
        id: frame.id,
      };
    }
    default:
      return decoded(effect.kind, effect.kind, effect);
  }
}

/**
 * Returns the values that every output line includes if the effect has them: the path, the image or version, and the
 * reason.
 */
export function subjectOf({ fields }: DecodedEffect): readonly unknown[] {
  const { place, path, key, state, image, reason } = fields as Fields & { place?: Fields };
  const name = place?.["path"] ?? path ?? (fields["kind"] === "adopt" ? key : null);
  return [name, fields["kind"] === "save_services" ? null : (state ?? image), reason].filter(
    (each) => each !== undefined && each !== null,
  );
}
