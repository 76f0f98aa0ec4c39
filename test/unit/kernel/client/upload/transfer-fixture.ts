/** Builds a signed upload in mid-flight from a few words about each server, so that a table can vary one fact at a time. */
import { discoverServerAt } from "../../../../../kernel/client/upload/cluster/apply-membership-changes.ts";
import { ensureServer } from "../../../../../kernel/client/upload/server-records.ts";
import { createUploader, UPLOADER_DEFAULTS } from "../../../../../kernel/client/upload/uploader.ts";
import { FEATURES } from "../../../../../kernel/core/features/feature.ts";
import { decodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { connectionTo } from "../../../../../kernel/rpc/connections.ts";
import { EMPTY_INDEX_BODY, IMAGE, PATH } from "./uploader-test-bench.ts";

export { IMAGE, PATH };
export const [BASE, RIVAL] = ["ba".repeat(32), "cd".repeat(32)];
/** The monotonic time at which the upload starts, and the Unix time of its signature. */
export const [START, WALL] = [100_000, 1_700_000_000_000];
export const addressOf = (number: number) => `10.0.0.${number}:1`;
export const machineOf = (number: number) => String(number).padStart(32, "0");
export const times = (count: number, words: string): string[] => Array(count).fill(words);
export const jsonOf = (page: unknown) => (page === null ? null : Buffer.from(JSON.stringify(page)));

/** The options override parts of the state or of the configuration. `at` is the time since the start. */
export function uploadTo(
  servers: readonly string[],
  { job, transfer: facts, condition, surveys, at = 0, ...config } = {},
) {
  const uploads = [{ source: "a", path: PATH, mode: "replace", oldImage: condition ? BASE : null, ...job }];
  const clusters = [{ name: "c", entryPoints: ["c"] }];
  const state = createUploader({ ...UPLOADER_DEFAULTS, uploads, clusters, ...config }, "seed", {
    mono: START,
    wall: WALL,
  });
  const [transfer] = state.transfers;
  const signed = { timestamp: WALL, signatures: [new Uint8Array(64)] };
  Object.assign(transfer.source, { phase: "ready", index: { ...EMPTY_INDEX_BODY, image: IMAGE } });
  Object.assign(transfer.cluster.surveys, { completedCount: 1, hasResults: true, unaddressed: [] }, surveys);
  Object.assign(transfer.condition ?? {}, condition);
  for (const [position, words] of servers.entries()) addServer(state, transfer, position + 1, words);
  Object.assign(transfer, { signed, begunAt: START, announced: true }, facts);
  const setTime = (ms: number) => void (state.now = { mono: START + ms, wall: WALL });
  setTime(at);
  /** Removes and returns the effects so far. Reports and messages are unwrapped, and each effect has a `type`. */
  const take = () =>
    state.effects.splice(0).map((effect) => {
      if (effect.kind !== "send_frame") return effect.report ?? { type: effect.kind, ...effect };
      const { request, response, notification } = decodeFrame(effect.bytes).message;
      return { ...(request ?? response ?? notification), to: effect.conn };
    });
  return {
    state,
    transfer,
    condition: transfer.condition,
    setTime,
    take,
    takeTypes: () =>
      take()
        .map(({ type }) => type)
        .join(" "),
  };
}

/** The connection to a server has the server's number as its ID. */
function addServer({ links }, transfer, number: number, text: string): void {
  const [address, machine] = [addressOf(number), machineOf(number)];
  const words = new Map(text.split(" ").map((word) => word.split("=")));
  const has = (...any: string[]) => any.some((word) => words.has(word));
  const record = ensureServer(transfer, address);
  const features = has("older") ? [] : FEATURES;
  if (!has("undiscovered")) discoverServerAt(transfer, machine, address);
  if (has("entry")) transfer.cluster.initial.add(address);
  if (has("dialling", "open", "offered", "accepted")) {
    links.nextConn = number;
    Object.assign(links.conns.get(connectionTo(links, address, START, [])), {
      open: !has("dialling"),
      features,
    });
    links.dialsInSecond = 0;
  }
  if (has("offered", "accepted")) transfer.conns.set(number, has("offered") ? "asked" : "accepted");
  if (has("refused")) links.failures.set(address, { count: 1, failedAt: START, until: Infinity });
  Object.assign(record, {
    isAccepted: has("accepted", "disconnected"),
    isStranded: has("stranded"),
    isUnreadable: has("unreadable"),
  });
  if (has("done")) Object.assign(record, { isDone: true, machine });
  if (has("done", "forwarded")) transfer.receipts.set(machine, `n${number}`);
  if (has("confirmed")) Object.assign(record, { isConfirmed: true, confirmer: machine });
  if (has("confirmed")) transfer.confirmedMachines.set(machine, null);
  if (has("rejected"))
    record.rejection = { reason: words.get("rejected"), fatal: words.get("rejected") !== "no_config" };
  if (has("aborted")) transfer.aborted.set(machine, words.get("aborted"));
  if (has("download")) record.downloadPoll = { failures: 0, download: { cause: words.get("download") } };
  if (has("failures")) record.downloadPoll = { failures: Number(words.get("failures")), download: null };
  if (!has("up", "down")) return;
  const surveyed = {
    machine,
    address,
    features,
    addresses: [address],
    hostname: `n${number}`,
    answered: has("up"),
    silence: words.get("down") ? { contact: words.get("down") } : null,
    problems: has("problem") ? [{ about: `download ${PATH}`, what: "" }] : [],
    aheadMs: has("ahead") ? Number(words.get("ahead")) : null,
    isCopy: has("copy"),
    isUntried: has("untried"),
    ...(has("refusing") && { refusesKeys: true }),
    isMisrouted: has("misrouted"),
    ...(has("relayed") && { relayedBy: addressOf(1) }),
    ...(has("relayed", "relayable") && {
      relayRoute: { relay: addressOf(1), target: { address: null, machine } },
    }),
  };
  transfer.surveyed.machines.push(surveyed);
  transfer.surveyed.byMachine.set(machine, surveyed);
}
