/** `ciruela history` and `ciruela diff`: the versions that servers have of a directory, and what differs between two of them. */
import type { ImageId } from "../../../kernel/ids.ts";
import { beforeIn, RELEASE_END_MS } from "../../../kernel/client/releases.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import { printPublicKey } from "../../keys/public.ts";
import { SYSEXIT } from "../exit.ts";
import type { HistoryCommand } from "../words/history-line.ts";
import { jsonObject } from "../output/objects.ts";
import { COMMAND_REASONS, sentenceOf } from "../output/reasons.ts";
import { wordsOfReading } from "../output/unreachable.ts";
import { namesOf } from "../output/servers.ts";
import type { Teller } from "../output/teller.ts";
import { formatBytes, printable, textOfPath } from "../output/text.ts";
import { type Amounts, amountsOf, CHANGE_WORDS, type Changed, changesBetween } from "../work/changes.ts";
import { byCause } from "../work/denials.ts";
import { failed } from "./look.ts";
import { read } from "../work/read.ts";
import { NO_TRUST, type Trust, trustOf } from "../work/trust.ts";
import {
  acceptedIn,
  chosenIn,
  lackOf,
  type ShownVersion,
  signedSentence,
  signingSentence,
  type Versions,
  versionsAt,
} from "../work/versions.ts";

/** The exit status. */
export async function history(command: HistoryCommand, tell: Teller): Promise<number> {
  const { path } = command;
  const trust = await trustOf(command, path);
  if (!trust.ok) return tell.fail("keys", trust.detail, SYSEXIT.config);
  const found = await versionsAt(path, command, trust.value);
  if (!found.ok) return tell.fail(found.code, versionsSentence(path, found), EXIT_OF[found.code]);
  if (command.kind === "diff") return diff(command, found.value, trust.value, tell);
  const versions = acceptedIn(found.value.versions, trust.value);
  const indexes = new Map<ImageId, Promise<PackedIndex | null>>();
  const known = (version: ShownVersion): Promise<PackedIndex | null> => {
    const index = indexes.get(version.image) ?? indexOf(command, version);
    indexes.set(version.image, index);
    return index;
  };
  for (const version of versions) {
    const before = beforeIn({ versions }, version);
    const [newer, older] = before === null ? [null, null] : [await known(version), await known(before)];
    const amounts = newer === null || older === null ? null : amountsOf(changesBetween(older, newer));
    tellVersion(command, version, found.value, amounts, tell);
  }
  for (const other of found.value.versions.filter((each) => !versions.includes(each))) {
    const message = `--trusted-keys leaves out ${other.isPresent ? "the present" : "a kept"} version: ${lackOf(other, trust.value)}`;
    tell.note(
      `warning: ${message}`,
      jsonObject("warning", { reason: "not_signed", message, path, image: other.image }),
    );
  }
  for (const [words, silent] of byCause(found.value.silent))
    tell.note(`note: ${namesOf(silent)} ${words}, and may have other versions`, null);
  return SYSEXIT.ok;
}

const EXIT_OF = {
  unreachable: SYSEXIT.unreachable,
  may_not_read: SYSEXIT.refused,
  no_history: SYSEXIT.noInput,
  not_signed: SYSEXIT.data,
  no_such_version: SYSEXIT.noInput,
  ambiguous: SYSEXIT.usage,
} as const;

type Refusal = { readonly code: keyof typeof EXIT_OF; readonly detail: string };

export function versionsSentence(path: string, { code, detail }: Refusal): string {
  const words =
    code === "unreachable" || code === "not_signed" || code === "may_not_read"
      ? wordsOfReading(code)
      : COMMAND_REASONS[code];
  const more = detail === path ? "" : ` (${printable(detail)})`;
  return `${printable(path)}: ${code}: ${sentenceOf(words)}${more}`;
}

/** Null when no server sends it: it may have been dropped meanwhile. */
async function indexOf(command: HistoryCommand, version: ShownVersion): Promise<PackedIndex | null> {
  const reading = await readVersion(command, version);
  return reading.ok ? reading.index : null;
}

export function readVersion(
  { path, port, features, deadlineMs }: Pick<HistoryCommand, "path" | "port" | "features" | "deadlineMs">,
  { image, holders }: { readonly image: ImageId; readonly holders: readonly string[] },
): ReturnType<typeof read> {
  const from = { port, features, deadlineMs, entryPoints: holders, asksOthers: false, version: image };
  return read(path, { kind: "index" }, from, NO_TRUST); // its signature was checked with the list
}

function tellVersion(
  { path }: HistoryCommand,
  version: ShownVersion,
  { servers, telling }: Versions,
  amounts: Amounts | null,
  tell: Teller,
): void {
  const { image, isPresent, isTakenBack, afterFailed, timestamp, key, comment } = version;
  const on = isPresent ? version.shownBy : version.holders.length;
  const first = version.first ?? version;
  const what = amounts === null ? "" : `  ${amountsSentence(amounts)}`;
  const where = `on ${on} of ${isPresent ? servers : telling} servers`;
  const back = isTakenBack ? "  taken back" : afterFailed ? "  `after` failed" : "";
  // The last signature of a canary release is no second upload.
  const isOnce = first.key === key && timestamp - first.timestamp <= RELEASE_END_MS;
  const published = isOnce ? "" : `  published ${signingSentence(first)}`;
  tell.data(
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

export function amountsSentence({ added, changed, removed, bytes }: Amounts): string {
  return `${added} added, ${changed} changed, ${removed} removed, ${formatBytes(bytes)}`;
}

async function diff(
  command: Extract<HistoryCommand, { kind: "diff" }>,
  found: Versions,
  trust: Trust,
  tell: Teller,
): Promise<number> {
  const { path, from, to } = command;
  const fail = (refusal: Refusal): number =>
    tell.fail(refusal.code, versionsSentence(path, refusal), EXIT_OF[refusal.code]);
  const present = found.versions.find(({ isPresent }) => isPresent) ?? found.versions[0];
  const newer = to === null ? { ok: true as const, value: present } : chosenIn(found, to);
  if (!newer.ok) return fail(newer);
  const before = newer.value === undefined ? undefined : (beforeIn(found, newer.value) ?? undefined);
  const older = from === null ? { ok: true as const, value: before } : chosenIn(found, from);
  if (!older.ok) return fail(older);
  if (older.value === undefined || newer.value === undefined)
    return fail({ code: "no_such_version", detail: "there is no version before it" });
  const [other] = [newer.value, older.value].filter((each) => acceptedIn([each], trust).length === 0);
  if (other !== undefined) return fail({ code: "not_signed", detail: lackOf(other, trust) });
  const readings = [
    await readVersion(command, older.value),
    await readVersion(command, newer.value),
  ] as const;
  const [one, next] = readings;
  if (!one.ok) return failed(tell, `${path} ${older.value.image}`, one);
  if (!next.ok) return failed(tell, `${path} ${newer.value.image}`, next);
  tellChanges(changesBetween(one.index, next.index), tell);
  tell.note(`from ${older.value.image}, ${signedSentence(older.value)}`, null);
  tell.note(`to   ${newer.value.image}, ${signedSentence(newer.value)}`, null);
  return SYSEXIT.ok;
}

export function tellChanges(changes: readonly Changed[], tell: Teller): void {
  for (const { kind, path, before, after } of changes) {
    const sizes = [before, after].flatMap((size) => (size === null ? [] : [formatBytes(size)]));
    const size = sizes.length === 0 ? "" : `  ${sizes.join(" -> ")}`;
    tell.data(
      `${CHANGE_WORDS[kind]}  ${printable(textOfPath(path))}${size}`,
      jsonObject("difference of diff", { kind, path: textOfPath(path), old_size: before, size: after }),
    );
  }
}
