/**
 * A server logs an error or a problem only if the model knows a cause for it. The kernel recovers from most errors, so a
 * bug often shows only in the log.
 */
import { OLDER_INDEX_UNREADABLE } from "../../../kernel/storage/database/index-delta.ts";
import type { Model } from "../../model/model.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { hasOnlyUtf8Names } from "../../world/disk/content/generated-trees.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasFixedLayout, hasIntactDisk, hasTrueMessages } from "./preconditions.ts";
import { directoryKeyOf } from "../../model/configuration.ts";
import { hasPolicy } from "../../model/records.ts";

type Cause = (model: Model, host: string) => boolean;

const ownDisk: Cause = (model, host) => !hasIntactDisk(model, host) || !hasFixedLayout(model, host);
const ownClock: Cause = (model, host) => model.host(host).clockSteps.length > 0 || ownDisk(model, host);
const configured =
  (has: (config: NodeSpec) => boolean): Cause =>
  (model, host) =>
    model.configsSince(host, 0).some(has);
/** A cause on any server, or a message that pretends one. */
const anywhere =
  (cause: Cause): Cause =>
  (model) =>
    !hasTrueMessages(model) || [...model.servers.keys()].some((host) => cause(model, host));
const changedId: Cause = (model, host) =>
  configured(({ machine }) =>
    [...model.servers.values()].some((each) => (each.machine === machine) !== (each.name === host)),
  )(model, host);

/** A server has a policy, or its keys or its rule on deletion have differed from another configuration of the cluster. */
const mayRefuseRemoval: Cause = (model, host) => {
  const rulesOf = ({ keys, append, settings }: NodeSpec): string =>
    JSON.stringify([keys, settings?.everywhere.allowDelete ?? !append]);
  const all = [...model.servers.keys()].flatMap((each) => model.configsSince(each, 0));
  return configured(hasPolicy)(model, host) || new Set(all.map(rulesOf)).size > 1;
};

/** A server has let a path expire, so a peer may still have an older version. */
const hasExpiredPath: Cause = (model, host) =>
  [...model.statements.values()]
    .flat()
    .some(
      ({ kind, path, time, expires }) =>
        kind === "deploy" && expires !== null && time <= (model.replica(host, path).removing?.timestamp ?? 0),
    );

/** Each pattern matches the name of a log event, followed by its subject or reason code. */
const CAUSES: readonly (readonly [RegExp, Cause])[] = [
  [/^(disk_failed|looks_again|image_missing|image_damaged|start_failed|version_evicted) /, ownDisk],
  [/^problem (damage of|images of|mount in|cleanup of|removal of|space in) /, ownDisk],
  [
    /^download_(resting|aborted) (?!clock_behind|index_conflict|index_not_text|cluster_abort|cant_fetch_index|canary_|check_|path_)/,
    ownDisk,
  ],
  // `delta_refused` needs no fault, because the 32-bit checksums of pieces can collide.
  [/^(block|index|difference)_refused /, anywhere(ownDisk)],
  [/^(frame_refused|page_failed|problem listing of) /, anywhere(() => false)],
  [/ index_conflict$/, anywhere(configured(({ folds }) => folds === true))],
  [/^problem clock$/, ownClock],
  [/^problem clocks of peers/, anywhere(ownClock)],
  [/^(peer_id_changed|problem machine id)/, anywhere(changedId)],
  [
    /^(hook_failed|problem hooks of|problem service |download_aborted check_)/,
    anywhere(configured(({ hooks }) => hooks != null)),
  ],
  [/^problem (key of|modes)/, anywhere(configured(({ security }) => (security?.mode ?? "open") !== "open"))],
  [/^problem policy of/, configured(hasPolicy)],
  [
    /^problem deletion of/,
    anywhere((model, host) => mayRefuseRemoval(model, host) || hasExpiredPath(model, host)),
  ],
  [/^problem approval of/, configured(hasPolicy)],
  [/^problem keep list of/, configured(({ clean }) => clean?.list === true)],
];

export const foundedErrors: InvariantFactory = ({ model }) => {
  /** By subject, the texts that were logged since the problem began. */
  const problemsAt = perProcess(() => new Map<string, Set<unknown>>());
  /** The paths that a client has sent straight to a server. No peer can keep these from a 0.6.12 server. */
  const uploaded = new Set<string>();
  /** By server, the paths whose upload it has stored. A copy of its disk has them too, and no peer has sent those. */
  const stored = new Map<string, Set<string>>();
  return {
    onFact(fact) {
      if (fact.kind === "disk_replaced" && fact.origin !== null)
        for (const path of stored.get(fact.origin) ?? []) uploaded.add(locationKey(fact.host, path));
    },
    onLog(host, { mark, fields, path, image, reason }) {
      const { name } = host;
      if (!model.servers.has(name)) return;
      const about = String(fields["about"] ?? fields["code"] ?? reason);
      const cause = CAUSES.find(([pattern]) => pattern.test(`${mark} ${about}`))?.[1];
      // The base of an index delta may have been collected without any fault.
      if (cause?.(model, name) === false && fields["detail"] !== OLDER_INDEX_UNREADABLE)
        throw new Violation(
          mark === "problem" ? "problem_unfounded" : "falsely_blamed",
          `${name} logged ${mark} without a cause: ${JSON.stringify(fields)}`,
        );
      const subject =
        mark === "image_damaged"
          ? "damage of"
          : mark === "download_resting" && about === "io"
            ? "download"
            : null;
      const state = runningStateOf(host);
      // A reload that has waited for start-up can drop the directory, and its problems, in the same step.
      if (
        subject !== null &&
        state?.config.directories.some(({ key }) => key === directoryKeyOf(path)) === true &&
        !state.problems.list.has(`${subject} ${path as VPath}`)
      )
        throw new Violation("problem_untold", `${name} logged ${mark}, but has no problem for ${path}`);
      if (mark === "problem_over" && !problemsAt(host).delete(about))
        throw new Violation(
          "problem_untold",
          `${name} logged the end of the problem ${about}, but not its start`,
        );
      if (mark === "problem") {
        const texts = getOrCreate(problemsAt(host), about, () => new Set());
        // A failed reload is logged every time.
        if (texts.has(fields["what"]) && about !== "configuration")
          throw new Violation("problem_untold", `${name} logged the problem ${about} twice`);
        texts.add(fields["what"]);
      }
      if (mark === "upload_accepted" || mark === "upload_refused") uploaded.add(locationKey(name, path));
      if (mark === "upload_accepted" || mark === "upload_learnt")
        getOrCreate(stored, name, () => new Set()).add(path);
      const isFatal = mark === "download_resting" && about === "index_not_text" && model.config(name).isOld;
      if (isFatal && !uploaded.has(locationKey(name, path)) && hasTrueMessages(model))
        throw new Violation("old_server_ended", `${name} runs 0.6.12, but a peer sent it ${path}`);
      if (mark !== "download_done" || hasOnlyUtf8Names(model.contentOf(path, image) ?? new Map())) return;
      const isLegacy = (peer: { readonly name: string }): boolean =>
        model.host(peer.name).configs[0]?.config.isOld === true;
      if (model.configsSince(name, 0).every(({ peers }) => peers.some(isLegacy)) && hasTrueMessages(model))
        throw new Violation("old_server_ended", `${name} accepted ${path} although a peer runs 0.6.12`);
    },
  };
};
