/** `ciruela release`: takes back a version that not all servers show yet, or releases one again. */
import { againIn, beforeIn, newestIn, takenBackBy, wayBackFrom } from "../../../kernel/client/releases.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { SigningKey } from "../../keys/private.ts";
import { EXIT } from "../exit.ts";
import { namesOf } from "../output/servers.ts";
import { printable } from "../output/text.ts";
import type { ReleaseCommand } from "../words/release-line.ts";
import { withCanaries } from "../work/canary.ts";
import { versionsSentence } from "./history.ts";
import {
  failing,
  refusedIn,
  signAgain,
  type Situation,
  situationOf,
  tellDryRun,
  type Telling,
} from "../work/sign-again.ts";
import { chosenIn, signedSentence } from "../work/versions.ts";

/** The exit status. */
export async function release(
  command: ReleaseCommand,
  telling: Telling,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, wanted } = command;
  const fail = failing(telling, path);
  const found = await situationOf(command, keys, fail);
  if (typeof found === "number") return found;
  return wanted === "stop" ? stop(command, found, telling, keys) : retry(command, found, telling, keys);
}

async function stop(
  command: ReleaseCommand,
  found: Situation,
  telling: Telling,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, dryRun } = command;
  const fail = failing(telling, path);
  const newest = newestIn(found);
  const isOpen = found.arriving !== null || found.behind.length > 0;
  if (newest === null || !isOpen)
    return fail(
      "nothing_open",
      `${printable(path)}: all servers that answer show ${newest?.image ?? "nothing"}: there is nothing to stop; \`ciruela rollback\` returns to the version before`,
    );
  const stopped = takenBackBy(found, newest);
  const before = beforeIn(found, newest);
  const staying = stopped === null ? before : newest;
  const refusal = staying === null ? null : refusedIn(command, found, staying.image, telling);
  if (refusal !== null) return refusal;
  if (stopped !== null) {
    const sentence = `${printable(path)}: ${stopped.image} is taken back already, and ${newest.image} stays`;
    if (dryRun) return tellDryRun(telling, sentence, { path, image: newest.image, old_image: stopped.image });
    telling.view.note("release", sentence);
    return signAgain(command, newest.image, { signedAt: newest.timestamp }, telling, keys);
  }
  if (before === null)
    return fail(
      "no_such_version",
      `${printable(path)}: ${newest.image} is the first version, or no server keeps the one before: there is nothing to go back to; upload a corrected one`,
    );
  const sentence = `${printable(path)}: ${newest.image} is taken back, and ${before.image}, ${signedSentence(before)}, stays`;
  if (dryRun) return tellDryRun(telling, sentence, { path, image: before.image, old_image: newest.image });
  telling.view.note("release", sentence);
  return signAgain(command, before.image, { signedAt: wayBackFrom(newest) }, telling, keys);
}

async function retry(
  command: ReleaseCommand,
  found: Situation,
  telling: Telling,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, canary, dryRun } = command;
  const { view } = telling;
  const fail = failing(telling, path);
  const { refused, arriving } = found;
  if (arriving !== null)
    return fail(
      "nothing_open",
      `${printable(path)}: ${arriving.image} is on its way: wait for it, or \`ciruela release stop\` first`,
    );
  const named = command.to === null ? null : chosenIn(found, command.to);
  if (named?.ok === false) return fail(named.code, versionsSentence(path, named));
  const target = named?.value ?? againIn(found);
  if (target === null && refused !== null)
    return fail(
      "no_such_version",
      `${printable(path)}: a check has refused ${refused.image}, and no server has it any more: upload it again`,
    );
  if (target === null)
    return fail(
      "nothing_open",
      `${printable(path)}: no version was refused or taken back: there is nothing to try again`,
    );
  const refusal = refusedIn(command, found, target.image, telling);
  if (refusal !== null) return refusal;
  const present = found.versions.find(({ isPresent }) => isPresent) ?? null; // of a first version there is none
  const where = target === present && found.behind.length > 0 ? `, for ${namesOf(found.behind)}` : "";
  const sentence = `${printable(path)}: ${target.image}, ${signedSentence(target)}, is released again${where}`;
  if (dryRun)
    return tellDryRun(telling, sentence, {
      path,
      image: target.image,
      old_image: present?.image ?? target.image,
    });
  view.note("release", sentence);
  const job: UploadJob = {
    source: "" as RootName, // nothing is read
    path,
    mode: "replace",
    oldImage: present?.image ?? null,
    newest: Math.max(target.timestamp, present?.timestamp ?? 0),
  };
  if (canary === null) return signAgain(command, target.image, job, telling, keys);
  const jobs = await withCanaries({ ...command, uploads: [job] }, canary, keys, view);
  if (!jobs.ok)
    return fail(
      jobs.code,
      jobs.detail,
      jobs.code === "usage" || jobs.code === "keys" ? EXIT.usage : EXIT.upload,
    );
  return signAgain(command, target.image, jobs.value[0] ?? job, telling, keys);
}
