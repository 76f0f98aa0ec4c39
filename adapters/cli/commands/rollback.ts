/**
 * `ciruela rollback`: an older version takes the place of the present one. While a newer version is still on its way to some servers, that
 * is the one to go back from.
 */
import { beforeIn, comingBackIn, newestIn, wayBackFrom } from "../../../kernel/client/releases.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import { EXIT } from "../exit.ts";
import type { SigningKey } from "../../keys/private.ts";
import { namesOf } from "../output/servers.ts";
import { printable } from "../output/text.ts";
import type { RollbackCommand } from "../words/history-line.ts";
import { amountsOf, changesBetween } from "../work/changes.ts";
import { amountsSentence, readVersion, tellChanges, versionsSentence } from "./history.ts";
import { readingSentence } from "../work/read.ts";
import {
  failing,
  refusedIn,
  signAgain,
  type Situation,
  situationOf,
  tellDryRun,
  type Telling,
} from "../work/sign-again.ts";
import { acceptedIn, chosenIn, type ShownVersion, signedSentence } from "../work/versions.ts";

/** The exit status. */
export async function rollback(
  command: RollbackCommand,
  telling: Telling,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, dryRun } = command;
  const { view } = telling;
  const fail = failing(telling, path);
  const found = await situationOf(command, keys, fail);
  if (typeof found === "number") return found;
  const chosen = targetOf(found, command.to);
  if (!chosen.ok) return fail(chosen.code, versionsSentence(path, chosen));
  const { target } = chosen;
  const newest = newestIn(found) ?? target;
  const from = found.versions.find(({ image }) => image === newest.image);
  const signed = from === undefined ? "which is on its way" : signedSentence(from);
  const isSame = newest.image === target.image;
  const isOnItsWay = found.arriving?.image === newest.image;
  const lacking = [
    ...((isOnItsWay ? found.arriving?.servers : null) ?? []),
    ...found.behind,
    ...found.silent,
  ];
  if (isSame && lacking.length === 0) {
    view.note("unchanged", `${printable(path)}: ${target.image} is the present version: nothing to do`);
    return EXIT.ok;
  }
  const refusal = refusedIn(command, found, target.image, telling);
  if (refusal !== null) return refusal;
  const sentence = isSame
    ? `${printable(path)}: ${target.image} once more, for ${namesOf(lacking)}; to return to another version, name it with --to`
    : `${printable(path)}: from ${newest.image}, ${signed}, back to ${target.image}, ${signedSentence(target)}`;
  if (dryRun) return tellDifference(command, newest, from ?? null, target, sentence, telling, fail);
  view.note("rollback", sentence);
  const isStop = isOnItsWay && target === beforeIn(found, newest);
  if (isStop) return signAgain(command, target.image, { signedAt: wayBackFrom(newest) }, telling, keys);
  // The same once more: the command waits for it, and what it takes back stays so.
  if (isSame && isOnItsWay)
    return signAgain(command, target.image, { signedAt: newest.timestamp }, telling, keys);
  const way = { oldImage: newest.image, newest: newest.timestamp };
  return signAgain(command, target.image, way, telling, keys);
}

type Chosen =
  | { readonly ok: true; readonly target: ShownVersion }
  | { readonly ok: false; readonly code: "no_such_version" | "ambiguous"; readonly detail: string };

function targetOf(found: Situation, to: string | null): Chosen {
  const named = to === null ? null : chosenIn(found, to);
  if (named?.ok === false) return named;
  const newest = newestIn(found);
  // Where no version of a trusted key is older, the refusal names the key of the other one.
  const accepted = { versions: acceptedIn(found.versions, found.trust) };
  const before = newest === null ? null : (beforeIn(accepted, newest) ?? beforeIn(found, newest));
  const target = named?.value ?? comingBackIn(found, Date.now()) ?? before;
  return target === null
    ? { ok: false, code: "no_such_version", detail: "no version before the present one is kept" }
    : { ok: true, target };
}

async function tellDifference(
  command: RollbackCommand,
  newest: { readonly image: ImageId },
  from: ShownVersion | null,
  target: ShownVersion,
  sentence: string,
  telling: Telling,
  fail: ReturnType<typeof failing>,
): Promise<number> {
  const then = await readVersion(command, target);
  if (!then.ok) return fail(then.code, readingSentence(`${command.path} ${target.image}`, then));
  const now = from === null ? null : await readVersion(command, from);
  if (now?.ok === false) return fail(now.code, readingSentence(`${command.path} ${from?.image}`, now));
  const changes = now === null ? [] : changesBetween(now.index, then.index);
  tellChanges(changes, telling.tell);
  const amounts = now === null ? "" : `: ${amountsSentence(amountsOf(changes))}`;
  const change = { path: command.path, image: target.image, old_image: newest.image };
  return tellDryRun(telling, `${sentence}${amounts}`, change);
}
