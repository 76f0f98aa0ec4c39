/**
 * Completes Reversible with the rules of `sync --rollback-on-failure` and `rollback --from`, under any fault:
 *
 * - An automatic undo returns to the last build that succeeded, even if its hook fails now.
 * - A build that is reported as not live or rolled back is gone. A later healthy build wins, and a later change to files stays.
 * - A command acts only on the build that it names.
 *
 * A command can know only the servers that respond to it, so each check takes those and their kept versions from its survey. What
 * they serve, what a version contains and which hooks have passed come from the model. `model/commands/incidents.ts` checks the
 * same rules, with exact results, on a cluster without faults.
 */
import { serves, trusts } from "../../model/configuration.ts";
import { type Fact, imageOf, isOlder, isSame, newestOf, type Version } from "../../model/facts.ts";
import { allowsDeletion, hasSaved, statementsOf } from "../../model/records.ts";
import { isSameRelease, ownFilesOf } from "../../model/releases.ts";
import { changedEntries, type Content, isSameEntry } from "../../world/disk/content/generated-trees.ts";
import { PAGE } from "../../world/disk/content/web-builds.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { trackReachability } from "../reachability.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";

type UndoFact = Fact<"undo_signed" | "undo_ended">;

/** A change to files keeps the page and the number of its build. */
function containsBuild(content: Content | null, build: Content): boolean {
  return (
    content !== null && [PAGE, "number"].every((name) => isSameEntry(content.get(name), build.get(name)))
  );
}

function isBuild(content: Content | null, build: Content): boolean {
  if (content === null) return false;
  const [one, other] = [ownFilesOf(content), ownFilesOf(build)];
  return one.size === other.size && changedEntries(one, other).size === 0;
}

export function undone(run: CheckedRun): Invariant {
  const { model } = run;
  const hasBeenReachable = trackReachability(run);
  /** By server, path and image, when the `after` hook first passed while the image was live. */
  const passedAt = new Map<string, number>();
  /** The undos that have told their user that the build is rolled back. */
  const rolledBack: Fact<"undo_ended">[] = [];

  /** The older clients that state neither an origin nor a commit. */
  const withoutOrigin = new Set<string>();

  /** Like `containsBuild`. If neither a build nor its change has an origin or a commit, the manual counts both as builds. */
  function descendsFrom(path: string, content: Content | null, build: Content): boolean {
    const omitsOrigin = (of: Content): boolean =>
      (model.signatures.get(path) ?? []).some(
        (each) => withoutOrigin.has(each.client) && isBuild(each.content, of),
      );
    if (content === null || !containsBuild(content, build)) return false;
    return isBuild(content, build) || !(omitsOrigin(build) && omitsOrigin(content));
  }

  const servedOn = (host: string, path: string): Content | null =>
    model.contentOf(path, imageOf(model.replica(host, path).tree) ?? "");
  const isLiedTo = (): boolean =>
    model.excuse("compromised_server", model.isAnyImpaired("byzantine")) ||
    model.excuse("altered_message", model.isAnyImpaired("corrupt_stream"));

  /** Returns true if a version was cancelled or deleted, or its key revoked. An undo skips those. */
  function isWithdrawn(path: string, version: Version): boolean {
    const [all, own] = [model.signatures.get(path) ?? [], model.signaturesOf(path, version)];
    const configs = [...model.servers.keys()].flatMap((host) => model.configsSince(host, 0));
    return (
      all.some(({ timestamp }) => timestamp === version.timestamp + 1) ||
      own.some(({ steps }) => steps.length > 0) ||
      statementsOf(model, path, "delete").some(({ time }) => time >= version.timestamp) ||
      all.some((each) => each.image === version.image && configs.some((config) => !trusts(config, each)))
    );
  }

  /** Returns the last version before `timestamp` whose deployment succeeded, and that a responding server keeps. */
  function lastSuccessOf({ path, build, survey }: UndoFact, timestamp: number): Version | null {
    return newestOf(
      ...survey.kept.filter(
        (each) =>
          each.timestamp < timestamp &&
          !containsBuild(model.contentOf(path, each.image), build) &&
          (passedAt.get(locationKey(each.holder, path, each.image)) ?? Infinity) < survey.startedAt &&
          model.outcomes.some(({ ok, image, path: at }) => ok && at === path && image === each.image) &&
          !isWithdrawn(path, each),
      ),
    );
  }

  function checkCancellation(fact: Fact<"undo_signed">): void {
    const { host, path, build, cancellation, survey } = fact;
    const cancelled = (model.signatures.get(path) ?? []).filter(
      ({ timestamp }) => timestamp === cancellation.timestamp - 1,
    );
    if (!cancelled.some(({ content }) => isBuild(content, build)) && !isLiedTo())
      throw new Violation(
        "wrong_build_undone",
        `${host} cancels ${model.describe(path, cancelled[0] ?? null)} at ${path}, which is not its build`,
      );
    const success = lastSuccessOf(fact, cancellation.timestamp - 1);
    if (success === null || isSameRelease(model, path, success.image, cancellation.image)) return;
    const isTarget = (image: string): boolean => isSameRelease(model, path, image, cancellation.image);
    const isPast = !survey.kept.some((each) => isTarget(each.image) && isOlder(success, each));
    const target = model.contentOf(path, cancellation.image) ?? new Map();
    const replicas = [...model.servers.keys()].map((each) => model.replica(each, path));
    const isRelated = (image: string): boolean => containsBuild(model.contentOf(path, image), target);
    const hasOnlyFailed =
      replicas.some(({ results }) => results.after.has(cancellation.image)) &&
      !replicas.some(({ passed }) => [...passed.after].some((each) => isTarget(each) || isRelated(each)));
    if ((isPast || hasOnlyFailed) && !isLiedTo())
      throw new Violation(
        "wrong_undo_target",
        `${host} returns ${path} to ${model.describe(path, cancellation.image)}, although ${model.describe(path, success)} is the last that succeeded`,
      );
  }

  /** Fails if a responding server has served a suspect version since before the survey. */
  function checkGone(
    { host, path, survey }: Fact<"undo_ended" | "recall_succeeded">,
    isSuspect: (content: Content | null, version: Version) => boolean,
  ): void {
    const holder = survey.responding.find((each) => {
      const { history, confirmed, committedAt } = model.replica(each, path);
      const isUnchanged = Math.max(committedAt, history.at(-1)?.at ?? 0) < survey.startedAt;
      return confirmed !== null && isUnchanged && isSuspect(servedOn(each, path), confirmed);
    });
    if (holder !== undefined && !isLiedTo())
      throw new Violation(
        "build_not_gone",
        `${host} reports that its build is not live at ${path}, but ${holder} serves ${model.describe(path, model.replica(holder, path).version)}`,
      );
  }

  function checkEnding(fact: Fact<"undo_ended">): void {
    const { host, path, build, ending, survey } = fact;
    if (ending === "undone") checkGone(fact, (content) => isBuild(content, build));
    if (ending === "undone") rolledBack.push(fact);
    const own = model.signatures
      .get(path)
      ?.findLast((each) => each.client === host && isBuild(each.content, build));
    if (own === undefined) return;
    // A server that is behind gets the version that has replaced the build. An earlier change to the same build is no part of it.
    const newest = newestOf(...survey.responding.map((each) => model.env.records(each, path).committed));
    const isLater = ({ image }: Version): boolean =>
      !isOlder(model.signaturesOf(path, image)[0] ?? null, own);
    // Likewise, it gets a later deletion that a responding server has applied.
    const isDeleted = ({ timestamp }: Version): boolean =>
      survey.responding.every((each) => allowsDeletion(model.config(each))) &&
      statementsOf(model, path, "delete").some(
        (record) =>
          record.time >= timestamp && survey.responding.some((each) => hasSaved(model, each, record)),
      );
    if (ending === "not_live")
      checkGone(
        fact,
        (content, version) =>
          isSame(version, newest) &&
          !isDeleted(version) &&
          (isBuild(content, build) || (descendsFrom(path, content, build) && isLater(version))),
      );
    const success = ending === "no_target" ? lastSuccessOf(fact, own.timestamp) : null;
    if (success !== null && !isLiedTo())
      throw new Violation(
        "wrong_undo_target",
        `${host} finds no version to return ${path} to, although a server keeps ${model.describe(path, success)}`,
      );
    const hasFailedOn = (server: string): boolean => {
      const { failed, results } = model.replica(server, path);
      const at = failed.get(own.image) ?? -1;
      return (
        results.after.get(own.image) === "refused" &&
        own.signedAt < at &&
        at < survey.startedAt &&
        model.host(server).startedAt < at
      );
    };
    const witness = ending === "not_rejected" ? survey.responding.find(hasFailedOn) : undefined;
    if (witness !== undefined && !isLiedTo())
      throw new Violation(
        "wrong_undo_target",
        `${host} leaves its build live at ${path} as not rejected, although its hook has failed on ${witness}`,
      );
  }

  function checkRecall({ host, path, build, from, target, survey }: Fact<"recall_planned">): void {
    // A change that is still arriving is cancelled with its build, and its command fails.
    const wasLive = survey.responding.some((each) => {
      const { history, download, confirmed, committedAt } = model.replica(each, path);
      // A version is arriving until its commit has ended, which is later than the switch.
      if (download?.image === from || (confirmed?.image === from && committedAt >= survey.startedAt))
        return false;
      return history.some(({ at, tree }) => at < survey.startedAt && imageOf(tree) === from);
    });
    const [replaced, restored] = [model.contentOf(path, from), model.contentOf(path, target)];
    const problem = descendsFrom(path, restored, build)
      ? `returns ${path} to ${model.describe(path, target)}, which has the build that it names`
      : wasLive && descendsFrom(path, replaced, build) && !isBuild(replaced, build)
        ? `discards ${model.describe(path, from)} at ${path}, which is a later change to files`
        : isSameRelease(model, path, from, target) || hasTrace(path, build, from)
          ? null
          : `replaces ${model.describe(path, from)} at ${path}, which is not the build that it names`;
    if (problem !== null && !isLiedTo()) throw new Violation("wrong_build_undone", `${host} ${problem}`);
  }

  /** A rollback does not wait for a server that goes down after the survey, but must report it. */
  function checkRecalled(fact: Fact<"recall_succeeded">): void {
    const { host, path, build, survey, unreachable } = fact;
    const responding = survey.responding.filter(
      (each) => !unreachable.includes(each) || hasBeenReachable(host, each),
    );
    checkGone({ ...fact, survey: { ...survey, responding } }, (content) =>
      descendsFrom(path, content, build),
    );
  }

  /** Returns true if an image has the build or its assets, or if some server has yet to replace the build with that image. */
  function hasTrace(path: string, build: Content, image: string): boolean {
    const content = model.contentOf(path, image);
    const signedAt = model.signaturesOf(path, image).at(-1)?.signedAt ?? 0;
    return (
      [...build.keys()].every((name) => content?.has(name)) ||
      [...model.servers.keys()].some((host) => {
        const { history } = model.replica(host, path);
        return history
          .slice(
            Math.max(
              0,
              history.findLastIndex(({ at }) => at < signedAt),
            ),
          )
          .some(({ tree }) => containsBuild(model.contentOf(path, imageOf(tree) ?? ""), build));
      })
    );
  }

  return {
    onFact(fact) {
      if (fact.kind === "undo_signed") checkCancellation(fact);
      else if (fact.kind === "origin_omitted") withoutOrigin.add(fact.host);
      else if (fact.kind === "undo_ended") checkEnding(fact);
      else if (fact.kind === "recall_planned") checkRecall(fact);
      else if (fact.kind === "recall_succeeded") checkRecalled(fact);
      else if (fact.kind === "hook_ended" && fact.hook === "after" && fact.result === "ok")
        if (imageOf(model.replica(fact.host, fact.path).tree) === fact.image)
          getOrCreate(passedAt, locationKey(fact.host, fact.path, fact.image), model.env.now);
    },
    onConverged(healthy) {
      for (const { host, path, build, survey } of rolledBack) {
        // A server whose configuration no longer has the path keeps its files, but neither receives nor relays versions.
        const names = healthy.map(({ name }) => name).filter((name) => serves(model.config(name), path));
        // A server belongs to the cluster only while peer files lead from it to a server that the command has used.
        const cluster = new Set(survey.responding.filter((name) => names.includes(name)));
        for (const name of cluster) {
          for (const other of names)
            if (model.config(other).peers.some((peer) => peer.name === name)) cluster.add(other);
          const { version } = model.replica(name, path);
          const signatures = version === null ? [] : model.signaturesOf(path, version);
          const isOwn = signatures.length > 0 && signatures.every(({ client }) => client === host);
          const isRefused = model.replica(name, path).aborts.size > 0;
          if (
            isOwn &&
            isBuild(servedOn(name, path), build) &&
            !model.excuse("not_admitted", isRefused) &&
            !isLiedTo()
          )
            throw new Violation(
              "build_not_gone",
              `${host} has reported that its build is rolled back at ${path}, but ${name} still serves it`,
            );
        }
      }
    },
  };
}
