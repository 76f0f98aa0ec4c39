/**
 * Checks the arguments that hooks receive, and the effect of their results on canary releases.
 *
 * A release advances only after the hooks of the earlier canary servers have passed, and fails only if the server that
 * it blames really had a failure.
 */
import type { HookRun } from "../../../kernel/boundary/effect.ts";
import { utf8Decode } from "../../../kernel/core/base/text.ts";
import { type Content, changedEntries } from "../../world/disk/content/generated-trees.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import {
  contentAt,
  type HasFault,
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  signersOf,
  type InspectedCluster,
  type WhiteBoxChecker,
  committedImageAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import { deleteHost } from "../tables.ts";

const FAILURE_EVENTS = ["hook_failed", "download_aborted", "upload_refused"];
const CHANGE_KINDS = ["added", "removed", "changed"];

/** Returns the numbers of added, removed and changed files and links, in the order of `CHANGE_KINDS`. */
function changesBetween(old: Content, content: Content): readonly number[] {
  const isLeaf = (tree: Content, path: string): boolean =>
    (tree.get(path)?.kind ?? "directory") !== "directory";
  const other = [...changedEntries(content, old).keys()].filter((path) => isLeaf(content, path));
  const added = other.filter((path) => !isLeaf(old, path)).length;
  return [
    added,
    [...old.keys()].filter((path) => isLeaf(old, path) && !isLeaf(content, path)).length,
    other.length - added,
  ];
}

export function createReleaseChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES, "clone", "swap")) return {};
  const { nodes, script } = cluster;
  const hasAfter = script.cluster.hooks?.after != null && !has("*", ...DISK_FAULT_CAUSES, "config", "reload");
  /**
   * Versions that failed on a server (`failed`), and versions whose `after` hook succeeded (`passed`), keyed by server,
   * path and image.
   */
  const [failed, passed] = [new Set<string>(), new Set<string>()];
  /** The running hooks, by server and operation ID. */
  const running = new Map<string, HookRun>();
  /**
   * The previous version that each pending `after` hook should receive, by server, path and image. It skips versions
   * whose hook never started.
   */
  const replaced = new Map<string, string | null>();
  /** Versions whose `after` hook has started in this process and has not failed, by server, path and image. */
  const startedHooks = new Set<string>();
  /** By server and path: the image that was in place when the last download started. */
  const before = new Map<string, string | null>();
  /**
   * Servers blamed for a failed release in this step. They are checked at the end of the step, because the failure may
   * be logged later in it.
   */
  let blamed: { readonly server: string; readonly path: string; readonly image: string }[] = [];

  /** Some upload of the image must allow this server to serve it. A rollback whose target a client chose allows nothing. */
  function checkCanaryOrder({ name }: Host, path: string, image: string): void {
    const uploads = signersOf(cluster, path, image).filter(({ rollback }) => rollback === undefined);
    const blockers = uploads.map(({ upload: { canary: steps = [] } }) => {
      const own = steps.findIndex((hosts) => hosts.includes(name));
      const awaited = (own < 0 ? steps : steps.slice(0, own)).flat();
      return awaited.find((each) => !passed.has(`${each} ${path} ${image}`));
    });
    const [unpassed] = hasAfter && !blockers.includes(undefined) ? blockers : [];
    if (unpassed !== undefined)
      throw new Violation(
        "taken_early",
        `${name} serves ${path} before the hooks of ${unpassed} have passed`,
      );
  }

  function recordReplacement(location: string, image: string, old: string | null): void {
    const skipped = replaced.get(`${location} ${old}`);
    replaced.delete(`${location} ${old}`);
    // The previous version's `after` hook may still be pending, from before a restart or for a new signature, so we
    // cannot tell whether it should be reported as skipped.
    if (skipped === undefined && !startedHooks.has(`${location} ${old}`) && old !== null)
      replaced.delete(`${location} ${image}`);
    else replaced.set(`${location} ${image}`, skipped === undefined || skipped === image ? old : skipped);
  }

  function checkPreviousVersion({ name }: Host, { event, place: { path }, image, old }: HookRun): void {
    const key = `${name} ${path} ${image}`;
    const expected = event === "check" ? committedImageAt(cluster, name, path) : replaced.get(key);
    if (event === "after") replaced.delete(key);
    if (event === "after") startedHooks.add(key);
    if (expected !== undefined && expected !== old && !has(name, ...DISK_FAULT_CAUSES, "reload"))
      throw new Violation(
        "hook_blind",
        `${name} passed the wrong previous version of ${path} to its ${event} hook`,
      );
  }

  /**
   * Checks the list of changes that a hook receives. After a restart, the old index may be gone, and every file then
   * counts as added.
   */
  function checkChangeList({ name }: Host, { event, place: { path }, image, old, changes }: HookRun): void {
    const words = (utf8Decode(changes) ?? "").match(/^\w+/gm) ?? [];
    const reportedCounts = CHANGE_KINDS.map((word) => words.filter((each) => each === word).length).join();
    const olds = event === "after" && has(name, "crash", "restart") ? [old, null] : [old];
    const matchesReport = (each: string | null): boolean =>
      changesBetween(contentAt(cluster, path, each), contentAt(cluster, path, image)).join() ===
      reportedCounts;
    if (!olds.some(matchesReport) && !has(name, ...DISK_FAULT_CAUSES, "reload"))
      throw new Violation(
        "hook_blind",
        `${name} passed the wrong list of changes of ${path} to its ${event} hook`,
      );
  }

  return {
    onStart: ({ name }) => deleteHost(name, replaced, startedHooks),
    onTraceEvent(host, { mark, fields, path, image }) {
      const location = `${host.name} ${path}`;
      if (FAILURE_EVENTS.includes(mark)) failed.add(`${location} ${image}`);
      if (mark === "hook_failed") startedHooks.delete(`${location} ${image}`);
      if (mark === "download_started") before.set(location, committedImageAt(cluster, host.name, path));
      if (mark === "download_done") {
        if (before.get(location) !== image) recordReplacement(location, image, before.get(location) ?? null);
        checkCanaryOrder(host, path, image);
      }
      if (mark !== "canary_failed") return;
      const server = [...nodes.values()].find(({ machine }) => machine === fields["machine"])?.name ?? "";
      blamed.push({ server, path, image });
    },
    onStep(host, { event, effects }) {
      const ended = event.kind === "hook_done" ? running.get(`${host.name} ${event.op}`) : undefined;
      if (event.kind === "hook_done" && ended?.event === "after" && event.end.kind === "ok")
        passed.add(`${host.name} ${ended.place.path} ${ended.image}`);
      for (const effect of effects) {
        if (effect.kind !== "run_hook") continue;
        running.set(`${host.name} ${effect.op}`, effect);
        checkPreviousVersion(host, effect);
        checkChangeList(host, effect);
      }
      if (blamed.length === 0) return;
      const wrong = blamed.find(({ server, path, image }) => !failed.has(`${server} ${path} ${image}`));
      blamed = [];
      if (wrong !== undefined)
        throw new Violation(
          "falsely_blamed",
          `${host.name} aborted the release of ${wrong.path}, but ${wrong.server} had no failure`,
        );
    },
  };
}
