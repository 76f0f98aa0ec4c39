/**
 * `ciruela rollback`: makes an earlier version current again by re-signing it. If a newer version is still being
 * deployed, the command rolls back from that version.
 */
import {
  beforeIn,
  comingBackIn,
  newestIn,
  rollbackTargetIn,
  skippedForHookIn,
  wayBackFrom,
} from "../../../kernel/client/releases.ts";
import type { ImageId, VPath } from "../../../kernel/ids.ts";
import type { SigningKey } from "../../keys/private.ts";
import { command, type Decided } from "../command.ts";
import { EXIT, EXIT_OF, OLD_STATUSES } from "../exit.ts";
import { signing } from "../opening.ts";
import { namesOf } from "../output/servers.ts";
import { printable, shortId } from "../output/text.ts";
import type { Operation } from "../output/terminal/operation.ts";
import { displayId, type Voice } from "../output/voice.ts";
import { allOf, dirOf } from "../words/arguments.ts";
import { oneClusterOf } from "../words/entry-points.ts";
import {
  flag,
  ONE_CLUSTER_OPTIONS,
  optional,
  PLAIN,
  trustedKeys,
  type Values,
  version,
} from "../words/options.ts";
import { amountsOf, amountsSentence, changesBetween, tellChanges } from "../steps/changes.ts";
import { readingSentence } from "../steps/read.ts";
import {
  announce,
  failing,
  failWithoutVersion,
  type Plan,
  refusedIn,
  signAgain,
  type Situation,
  situationOf,
  tellDryRun,
} from "../steps/sign-again.ts";
import {
  acceptedIn,
  chosenIn,
  readVersion,
  type ShownVersion,
  signedSentence,
  versionsSentence,
} from "../steps/versions.ts";

const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  to: optional(
    "--to <VERSION>",
    "image ID or ID prefix from `ciruela history` (default: the previous version)",
    version,
  ),
  trustedKeys: trustedKeys("require the rollback target to be signed by a key in FILE"),
  dryRun: flag("--dry-run", "show the target version and the differences without rolling back"),
  plain: PLAIN,
};
type RollbackCommand = Decided<typeof OPTIONS, typeof parse>;

export default command({
  options: OPTIONS,
  common: ["--dir", "--to", "--identity", "--dry-run"],
  examples: [
    "ciruela rollback -d /site/current web1",
    "ciruela rollback -d /site/current --to 3f9c --confirm all web1",
  ],
  remarks: [
    "The client signs the earlier version again with your deploy key and uploads no files. Servers that no longer have that version fetch it from those that kept it.",
    "A second rollback without --to undoes the first. To go further back, choose a version with --to.",
  ],
  statuses: {
    ...OLD_STATUSES,
    [EXIT.ok]:
      "enough servers have the earlier version, by the same rules as `sync`; with `--dry-run`, the differences were printed",
    [EXIT.destination]: "the `--dir` path is invalid",
    [EXIT.upload]:
      "no server has the target version, it is not signed by a key in `--trusted-keys`, another version was deployed first, a server rejected it, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_OF,
  parse,
  run: signing(rollback),
});

function parse({ dir }: Values<typeof OPTIONS>, hosts: readonly string[]) {
  return allOf({ path: dirOf(dir), clusters: oneClusterOf(hosts) });
}

async function rollback(
  command: RollbackCommand,
  voice: Voice,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, dryRun } = command;
  const fail = failing(voice, path);
  const found = await situationOf(command, keys, voice);
  if (typeof found === "number") return found;
  const named = command.to === null ? null : chosenIn(found, command.to);
  if (named?.ok === false) return fail(named.code, versionsSentence(path, named));
  const target = named?.value ?? defaultTargetOf(found);
  if (target === null) return failWithoutVersion(voice, path, found, noTargetMessage(path, found, voice));
  const newest = newestIn(found) ?? target;
  const from = found.versions.find(({ image }) => image === newest.image);
  const signed = from === undefined ? "which is still being deployed" : signedSentence(from);
  const isSame = newest.image === target.image;
  const isOnItsWay = found.arriving?.image === newest.image;
  const lacking = [
    ...((isOnItsWay ? found.arriving?.servers : null) ?? []),
    ...found.behind,
    ...found.silent,
  ];
  if (isSame && lacking.length === 0) {
    voice.note(
      `${printable(path)}: ${displayId(voice, target.image)} is already the current version: nothing to do`,
    );
    return EXIT.ok;
  }
  const refusal = refusedIn(command, found, target.image, voice);
  if (refusal !== null) return refusal;
  const skipped = named === null ? skippedForHookIn(found, newest, target) : null;
  if (skipped !== null)
    voice.note(
      `${printable(path)}: skipped ${displayId(voice, skipped.image)} because its \`after\` hook failed; to roll back to it, use --to ${displayId(voice, skipped.image)}`,
    );
  const sentence = isSame
    ? `${printable(path)}: deploying ${target.image} again for ${namesOf(lacking)}; to roll back to another version, use --to`
    : `${printable(path)}: from ${newest.image}, ${signed}, back to ${target.image}, ${signedSentence(target)}`;
  if (named === null && !isSame && from !== undefined && wasRestoredAfter(from, target))
    voice.note(
      `warning: ${printable(path)} was already rolled back from ${shortId(target.image)} to ${shortId(from.image)}, so this rollback restores ${shortId(target.image)}; to go further back, use --to with an ID from \`ciruela history\``,
    );
  const isStop = isOnItsWay && target === beforeIn(found, newest);
  const isReversible =
    named === null && !isStop && from?.afterFailed === false && !wasRestoredAfter(from, target);
  const operation: Operation = isSame
    ? { kind: "redeploy", path, target }
    : { kind: "rollback", path, target, from: newest.image, isReversible };
  if (dryRun) return tellDifference(command, newest, from ?? null, target, { message: sentence, operation }, voice);
  announce(voice, { message: sentence, operation });
  if (isStop) return signAgain(command, target.image, { signedAt: wayBackFrom(newest) }, voice, keys);
  // The target is already being deployed. Reuse its timestamp, so that we only wait for it and any version it cancels
  // stays cancelled.
  if (isSame && isOnItsWay)
    return signAgain(command, target.image, { signedAt: newest.timestamp }, voice, keys);
  const way = { oldImage: newest.image, newest: newest.timestamp };
  return signAgain(command, target.image, way, voice, keys);
}

/**
 * Returns true if `current` was first deployed before `replaced`, which means that its latest deployment undid
 * `replaced`.
 */
function wasRestoredAfter(current: ShownVersion, replaced: ShownVersion): boolean {
  return current.first !== null && current.first.timestamp < replaced.timestamp;
}

function defaultTargetOf(found: Situation): ShownVersion | null {
  const newest = newestIn(found);
  if (newest === null) return null;
  return (
    comingBackIn(found, Date.now()) ??
    rollbackTargetIn(found, newest, acceptedIn(found.versions, found.trust)) ??
    // Fall back to an untrusted version, so that the caller can reject it and name its signing key.
    rollbackTargetIn(found, newest)
  );
}

/** Explains why there is no default target. Retained versions that were skipped remain available through `--to`. */
function noTargetMessage(path: VPath, found: Situation, voice: Voice): string {
  const newest = newestIn(found);
  const skipped = found.versions.filter(
    ({ image, afterFailed, isTakenBack }) => image !== newest?.image && (afterFailed || isTakenBack),
  );
  const suggested = skipped.find(({ isTakenBack }) => !isTakenBack) ?? skipped[0];
  if (suggested === undefined)
    return versionsSentence(path, {
      code: "no_such_version",
      detail: "no previous version was kept",
    });
  const causes = new Set(
    skipped.map((each) => (each.isTakenBack ? "was cancelled" : "failed its `after` hook")),
  );
  const problem = `other versions are retained, but each of them ${[...causes].join(" or ")}, so nothing was changed`;
  const remedy = `to roll back anyway, choose one from \`ciruela history\`, such as --to ${displayId(voice, suggested.image)}`;
  return `${printable(path)}: no_such_version: ${problem}; ${remedy}`;
}

async function tellDifference(
  command: RollbackCommand,
  newest: { readonly image: ImageId },
  from: ShownVersion | null,
  target: ShownVersion,
  plan: Plan,
  voice: Voice,
): Promise<number> {
  const fail = failing(voice, command.path);
  const then = await readVersion(command, target);
  if (!then.ok) return fail(then.code, readingSentence(`${command.path} ${target.image}`, then));
  const now = from === null ? null : await readVersion(command, from);
  if (now?.ok === false) return fail(now.code, readingSentence(`${command.path} ${from?.image}`, now));
  const changes = now === null ? [] : changesBetween(now.index, then.index);
  tellChanges(changes, voice);
  const amounts = now === null ? null : amountsSentence(amountsOf(changes));
  const change = { path: command.path, image: target.image, old_image: newest.image };
  return tellDryRun(voice, plan, change, amounts);
}
