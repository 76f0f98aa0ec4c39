/**
 * `ciruela release`: cancels a version that is not yet live on every server (`stop`), or redeploys a rejected or
 * cancelled version (`retry`).
 */
import { againIn, beforeIn, newestIn, takenBackBy, wayBackFrom } from "../../../kernel/client/releases.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { SigningKey } from "../../keys/private.ts";
import { command, type Decided } from "../command.ts";
import { EXIT, EXIT_OF, OLD_STATUSES } from "../exit.ts";
import { signing } from "../opening.ts";
import { namesOf } from "../output/servers.ts";
import { printable } from "../output/text.ts";
import { displayId, type Voice } from "../output/voice.ts";
import { allOf, dirOf } from "../words/arguments.ts";
import { canarySteps } from "../words/canary-steps.ts";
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
import { exitOfCanaries, withCanaries } from "../steps/canary.ts";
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
import { NO_SIGNER } from "../steps/signer.ts";
import { chosenIn, signedSentence, versionsSentence } from "../steps/versions.ts";

const VERBS = ["stop", "retry"] as const;
const OPTIONS = {
  ...ONE_CLUSTER_OPTIONS,
  to: optional(
    "--to <VERSION>",
    "with `retry`, the image ID or ID prefix to retry (default: the last version that was rejected or cancelled)",
    version,
  ),
  canary: optional(
    "--canary <STEPS>",
    "with `retry`, roll out in steps, as `sync --canary` does",
    canarySteps,
  ),
  trustedKeys: trustedKeys("require the target version to be signed by a key in FILE"),
  dryRun: flag("--dry-run", "show what would happen without changing anything"),
  plain: PLAIN,
};
type ReleaseCommand = Decided<typeof OPTIONS, typeof parse>;

export default command({
  usage: "[options] stop|retry -d PATH [--] HOST...",
  options: OPTIONS,
  common: ["--dir", "--identity", "--dry-run"],
  examples: [
    "ciruela release stop -d /site/current web1",
    "ciruela release retry -d /site/current web1",
    "ciruela release retry -d /site/current --canary 1,all web1",
  ],
  remarks: [
    "`stop` cancels a version that is not yet live on every server, because it is still replicating, being checked by a hook or running on canaries. All servers keep or return to the previous version. `ciruela rollback` skips cancelled versions.",
    "`retry` deploys a version again after it was rejected by a `check` hook or cancelled. You do not need the original files, but at least one server must still have the version, which requires `keep-versions` in server.yaml.",
    "Both subcommands sign with your deploy key. Neither uploads any files.",
  ],
  statuses: {
    ...OLD_STATUSES,
    [EXIT.ok]:
      "enough servers have the previous version (`stop`) or the retried version (`retry`), by the same rules as `sync`; with `--dry-run`, the plan was printed",
    [EXIT.destination]: "the `--dir` path is invalid",
    [EXIT.upload]:
      "there is nothing to stop or retry, no server has the target version, it is not signed by a key in `--trusted-keys`, a server rejected it, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_OF,
  parse,
  run: signing(async (command: ReleaseCommand, voice, keys) => {
    const found = await situationOf(command, keys, voice);
    if (typeof found === "number") return found;
    return (command.wanted === "stop" ? stop : retry)(command, found, voice, keys);
  }),
});

function parse({ dir, to, canary }: Values<typeof OPTIONS>, words: readonly string[]) {
  const [verb, ...hosts] = words.filter((word) => word !== "--");
  const wanted = VERBS.find((each) => each === verb);
  if (wanted === undefined)
    return refused("see_help", "missing subcommand: use `ciruela release stop` or `ciruela release retry`");
  if (wanted === "stop" && (canary !== null || to !== null))
    return refused("see_help", "--canary and --to apply only to `release retry`");
  return allOf({ wanted: accepted(wanted), path: dirOf(dir), clusters: oneClusterOf(hosts) });
}

async function stop(
  command: ReleaseCommand,
  found: Situation,
  voice: Voice,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, dryRun } = command;
  const fail = failing(voice, path);
  const newest = newestIn(found);
  const isOpen = found.arriving !== null || found.behind.length > 0;
  if (newest === null || !isOpen)
    return fail(
      "nothing_open",
      `${printable(path)}: there is nothing to stop, because every reachable server is serving ${newest === null ? "nothing" : displayId(voice, newest.image)}; use \`ciruela rollback\` to return to the previous version`,
    );
  const stopped = takenBackBy(found, newest);
  const before = beforeIn(found, newest);
  const staying = stopped === null ? before : newest;
  const refusal = staying === null ? null : refusedIn(command, found, staying.image, voice);
  if (refusal !== null) return refusal;
  if (stopped !== null) {
    const sentence = `${printable(path)}: ${stopped.image} is already cancelled; keeping ${newest.image}`;
    const target = found.versions.find(({ image }) => image === newest.image) ?? { ...newest, ...NO_SIGNER };
    const plan: Plan = { message: sentence, operation: { kind: "stop", path, target, from: stopped.image } };
    if (dryRun) return tellDryRun(voice, plan, { path, image: newest.image, old_image: stopped.image });
    announce(voice, plan);
    return signAgain(command, newest.image, { signedAt: newest.timestamp }, voice, keys);
  }
  if (before === null)
    return failWithoutVersion(
      voice,
      path,
      found,
      `${printable(path)}: there is no version to return to, because ${displayId(voice, newest.image)} is the first one or no server kept the previous one; deploy a corrected version instead`,
    );
  const sentence = `${printable(path)}: cancelling ${newest.image} and keeping ${before.image}, ${signedSentence(before)}`;
  const plan: Plan = { message: sentence, operation: { kind: "stop", path, target: before, from: newest.image } };
  if (dryRun) return tellDryRun(voice, plan, { path, image: before.image, old_image: newest.image });
  announce(voice, plan);
  return signAgain(command, before.image, { signedAt: wayBackFrom(newest) }, voice, keys);
}

async function retry(
  command: ReleaseCommand,
  found: Situation,
  voice: Voice,
  keys: readonly SigningKey[],
): Promise<number> {
  const { path, canary, dryRun } = command;
  const fail = failing(voice, path);
  const { refused, arriving } = found;
  if (arriving !== null)
    return fail(
      "nothing_open",
      `${printable(path)}: ${displayId(voice, arriving.image)} is still being deployed: wait for it, or run \`ciruela release stop\` first`,
    );
  const named = command.to === null ? null : chosenIn(found, command.to);
  if (named?.ok === false) return fail(named.code, versionsSentence(path, named));
  const target = named?.value ?? againIn(found);
  if (target === null && refused !== null)
    return failWithoutVersion(
      voice,
      path,
      found,
      `${printable(path)}: a \`check\` hook rejected ${displayId(voice, refused.image)}, and no server has kept it: deploy it again with \`ciruela sync\``,
    );
  if (target === null)
    return fail(
      "nothing_open",
      `${printable(path)}: there is nothing to retry, because no version was rejected or cancelled`,
    );
  const refusal = refusedIn(command, found, target.image, voice);
  if (refusal !== null) return refusal;
  // There is no current version if the path's first deployment failed.
  const present = found.versions.find(({ isPresent }) => isPresent) ?? null;
  const where = target === present && found.behind.length > 0 ? `, for ${namesOf(found.behind)}` : "";
  const sentence = `${printable(path)}: retrying ${target.image}, ${signedSentence(target)}${where}`;
  const plan: Plan = { message: sentence, operation: { kind: "redeploy", path, target } };
  if (dryRun)
    return tellDryRun(voice, plan, {
      path,
      image: target.image,
      old_image: present?.image ?? target.image,
    });
  announce(voice, plan);
  const job: UploadJob = {
    source: "" as RootName, // No local files are read.
    path,
    mode: "replace",
    oldImage: present?.image ?? null,
    newest: Math.max(target.timestamp, present?.timestamp ?? 0),
  };
  if (canary === null) return signAgain(command, target.image, job, voice, keys);
  const jobs = await withCanaries({ ...command, uploads: [job] }, canary, keys, voice);
  if (!jobs.ok) return fail(jobs.code, jobs.detail, exitOfCanaries(jobs.code));
  return signAgain(command, target.image, jobs.value[0] ?? job, voice, keys);
}
