/** `ciruela history`: lists the current and retained versions of a path. */
import { predecessorIn, RELEASE_END_MS } from "../../../kernel/client/releases.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import { printPublicKey } from "../../keys/public.ts";
import { command } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { jsonObject } from "../output/objects.ts";
import { namesOf } from "../output/servers.ts";
import { type HistoryEntry, renderHistory } from "../output/terminal/history-table.ts";
import type { Voice } from "../output/voice.ts";
import { parseReading } from "../words/arguments.ts";
import { DIR, PLAIN, readOptions, type ReadOptions } from "../words/options.ts";
import { amountsOf, amountsSentence, changesBetween } from "../steps/changes.ts";
import { byCause } from "../steps/denials.ts";
import type { Trust } from "../steps/trust.ts";
import {
  acceptedIn,
  failedVersions,
  lackOf,
  readVersion,
  type ShownVersion,
  type Signed,
  signedSentence,
  signingSentence,
  VERSION_STATUSES,
  type Versions,
  versionsAt,
} from "../steps/versions.ts";

export default command({
  options: { ...readOptions("60s"), dir: DIR, plain: PLAIN },
  common: ["--dir", "--json"],
  examples: ["ciruela history -d /site/current web1", "ciruela history -d /site/current --json web1"],
  remarks: [
    "Versions are listed newest first. Each line shows when the version was signed and by which key, what changed since the previous version, and how many servers have it.",
    "The `keep-versions` setting in server.yaml controls how many earlier versions a server keeps.",
  ],
  statuses: VERSION_STATUSES,
  parse: parseReading,
  run: reading(history),
});

async function history(
  command: ReadOptions & { readonly path: VPath },
  voice: Voice,
  trust: Trust,
): Promise<number> {
  const { path } = command;
  const found = await versionsAt(path, command, trust, voice);
  if (!found.ok) return failedVersions(voice, path, found);
  const versions = acceptedIn(found.value.versions, trust);
  const indexes = new Map<ImageId, Promise<PackedIndex | null>>();
  /**
   * Downloads a version's index once and caches it. Resolves to null if no server sends it, for example because it was
   * just deleted.
   */
  const known = (version: ShownVersion): Promise<PackedIndex | null> => {
    const index =
      indexes.get(version.image) ??
      readVersion(command, version).then((read) => (read.ok ? read.index : null));
    indexes.set(version.image, index);
    return index;
  };
  const entries: HistoryEntry[] = [];
  for (const version of versions) {
    const before = predecessorIn({ versions }, version);
    const [newer, older] = before === null ? [null, null] : [await known(version), await known(before)];
    const amounts = newer === null || older === null ? null : amountsOf(changesBetween(older, newer));
    const entry = {
      ...version,
      original: originalOf(version),
      servers: serversOf(version, found.value),
      changes: amounts,
    };
    if (voice.terminal === undefined) tellVersion(path, version, entry, voice);
    else entries.push(entry);
  }
  for (const other of found.value.versions.filter((each) => !versions.includes(each))) {
    const message = `--trusted-keys excludes ${other.isPresent ? "the current" : "a kept"} version: ${lackOf(other, trust)}`;
    voice.note(
      `warning: ${message}`,
      jsonObject("warning", { reason: "not_signed", message, path, image: other.image }),
    );
  }
  const { silent, arriving } = found.value;
  if (voice.terminal === undefined)
    for (const [words, some] of byCause(silent))
      voice.note(`note: ${namesOf(some)} ${words}, and may have other versions`);
  else {
    const facts = { path, entries, arriving: arriving?.image ?? null, silent, nowMs: Date.now() };
    voice.terminal.conclude(renderHistory(facts, voice.terminal.columns()));
  }
  return SYSEXIT.ok;
}

/**
 * Returns the first deployment of a version that was later redeployed, or null. The final signature of a canary rollout
 * does not count as a redeployment.
 */
function originalOf({ first, key, timestamp }: ShownVersion): Signed | null {
  return first === null || (first.key === key && timestamp - first.timestamp <= RELEASE_END_MS)
    ? null
    : first;
}

/**
 * Returns how many servers have the version, and out of how many. The total includes unreachable servers. For a
 * retained version, it excludes servers that are too old to keep a history.
 */
function serversOf(
  { isPresent, shownBy, holders }: ShownVersion,
  { servers, historyServerCount: telling, silent }: Versions,
): HistoryEntry["servers"] {
  return isPresent ? [shownBy, servers + silent.length] : [holders.length, telling + silent.length];
}

function tellVersion(
  path: VPath,
  version: ShownVersion,
  { servers: [on, total], changes: amounts, original }: HistoryEntry & { readonly original: Signed | null },
  voice: Voice,
): void {
  const { image, isPresent, isTakenBack, afterFailed, timestamp, key, comment } = version;
  const first = version.first ?? version;
  const what = amounts === null ? "" : `  ${amountsSentence(amounts)}`;
  const where = `on ${on} of ${total} servers`;
  const back = isTakenBack ? "  taken back" : afterFailed ? "  `after` failed" : "";
  const published = original === null ? "" : `  published ${signingSentence(first)}`;
  voice.data(
    `${image}  ${isPresent ? "present" : "kept"}  ${signedSentence(version)}${what}  ${where}${back}${published}`,
    jsonObject("version of history", {
      path,
      image,
      present: isPresent,
      signed: new Date(timestamp).toISOString(),
      key: key === null ? null : printPublicKey(key),
      key_comment: comment,
      servers: on,
      taken_back: isTakenBack,
      after_failed: afterFailed,
      published: new Date(first.timestamp).toISOString(),
      published_key: first.key === null ? null : printPublicKey(first.key),
      published_key_comment: first.comment,
      ...amounts,
    }),
  );
}
