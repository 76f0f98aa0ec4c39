/**
 * Checks the arguments that hooks receive, and the effect of their results on canary releases.
 *
 * A release advances only after the hooks of the earlier canary servers have passed, and fails only if the server that
 * it blames really had a failure.
 */
import type { HookRun } from "../../kernel/effect.ts";
import { utf8Decode } from "../../kernel/text.ts";
import { type Content, newIn } from "../disk/content.ts";
import { Violation } from "../oracle/oracle.ts";
import { imageAt } from "../run/histories.ts";
import type { Host } from "../world/host-types.ts";
import { contentAt, type Has, OF_DISK, OF_LIES, signersOf, type Watched, type Watcher } from "./watcher.ts";

const TROUBLES = ["hook_failed", "download_aborted", "upload_refused"];
const CHANGES = ["added", "removed", "changed"];

/** Returns the numbers of added, removed and changed files and links, in the order of `CHANGES`. */
function changesBetween(old: Content, content: Content): readonly number[] {
  const isLeaf = (tree: Content, path: string): boolean =>
    (tree.get(path)?.kind ?? "directory") !== "directory";
  const other = [...newIn(content, old).keys()].filter((path) => isLeaf(content, path));
  const added = other.filter((path) => !isLeaf(old, path)).length;
  return [
    added,
    [...old.keys()].filter((path) => isLeaf(old, path) && !isLeaf(content, path)).length,
    other.length - added,
  ];
}

export function watchReleases(cluster: Watched, has: Has): Watcher {
  if (has("*", ...OF_LIES, "clone", "swap")) return {};
  const { nodes, script } = cluster;
  const hasAfter = script.cluster.hooks?.after != null && !has("*", ...OF_DISK, "config", "reload");
  /** Versions that had a failure, and versions whose `after` hook passed, keyed by server, path and image. */
  const [troubled, content] = [new Set<string>(), new Set<string>()];
  /** The running hooks, by server and operation ID. */
  const running = new Map<string, HookRun>();
  /**
   * The previous version that each pending `after` hook should receive, by server, path and image. It skips versions
   * whose hook never started.
   */
  const replaced = new Map<string, string | null>();
  /** Versions whose `after` hook has started in this process and has not failed, by server, path and image. */
  const begun = new Set<string>();
  /** By server and path: the image that was in place when the last download started. */
  const before = new Map<string, string | null>();
  /**
   * Servers blamed for a failed release in this step. They are checked at the end of the step, because the failure may
   * be logged later in it.
   */
  let blamed: { readonly server: string; readonly path: string; readonly image: string }[] = [];

  function judgeTurn({ name }: Host, path: string, image: string): void {
    const [only, other] = signersOf(cluster, path, image);
    const steps = only?.upload.canary ?? [];
    // Skip images that are uploaded twice or are the rollback target of a later release, because a rollback has no
    // canary plan.
    const isOnce =
      other === undefined && [...cluster.clients.values()].every((each) => each.canary?.before !== image);
    if (!hasAfter || !isOnce) return;
    const own = steps.findIndex((hosts) => hosts.includes(name));
    const awaited = (own < 0 ? steps : steps.slice(0, own)).flat();
    const open = awaited.find((each) => !content.has(`${each} ${path} ${image}`));
    if (open !== undefined)
      throw new Violation("taken_early", `${name} serves ${path} before the hooks of ${open} have passed`);
  }

  function replace(place: string, image: string, old: string | null): void {
    const skipped = replaced.get(`${place} ${old}`);
    replaced.delete(`${place} ${old}`);
    // The previous version's hook may still be pending from before a restart or for a new signature, so the expected
    // value is unknown.
    if (skipped === undefined && !begun.has(`${place} ${old}`) && old !== null)
      replaced.delete(`${place} ${image}`);
    else replaced.set(`${place} ${image}`, skipped === undefined || skipped === image ? old : skipped);
  }

  function judgeOld({ name }: Host, { event, place: { path }, image, old }: HookRun): void {
    const key = `${name} ${path} ${image}`;
    const wanted = event === "check" ? imageAt(cluster, name, path) : replaced.get(key);
    if (event === "after") replaced.delete(key);
    if (event === "after") begun.add(key);
    if (wanted !== undefined && wanted !== old && !has(name, ...OF_DISK, "reload"))
      throw new Violation(
        "hook_blind",
        `${name} passed the wrong previous version of ${path} to its ${event} hook`,
      );
  }

  /**
   * Checks the list of changes that a hook receives. After a restart, the old index may be gone, and every file then
   * counts as added.
   */
  function judgeChanges({ name }: Host, { event, place: { path }, image, old, changes }: HookRun): void {
    const words = (utf8Decode(changes) ?? "").match(/^\w+/gm) ?? [];
    const told = CHANGES.map((word) => words.filter((each) => each === word).length).join();
    const olds = event === "after" && has(name, "crash", "restart") ? [old, null] : [old];
    const isTrue = (each: string | null): boolean =>
      changesBetween(contentAt(cluster, path, each), contentAt(cluster, path, image)).join() === told;
    if (!olds.some(isTrue) && !has(name, ...OF_DISK, "reload"))
      throw new Violation(
        "hook_blind",
        `${name} passed the wrong list of changes of ${path} to its ${event} hook`,
      );
  }

  return {
    started({ name }) {
      for (const key of replaced.keys()) if (key.startsWith(`${name} `)) replaced.delete(key);
      for (const key of begun) if (key.startsWith(`${name} `)) begun.delete(key);
    },
    said(host, { mark, fields, path, image }) {
      const place = `${host.name} ${path}`;
      if (TROUBLES.includes(mark)) troubled.add(`${place} ${image}`);
      if (mark === "hook_failed") begun.delete(`${place} ${image}`);
      if (mark === "download_started") before.set(place, imageAt(cluster, host.name, path));
      if (mark === "download_done") {
        if (before.get(place) !== image) replace(place, image, before.get(place) ?? null);
        judgeTurn(host, path, image);
      }
      if (mark !== "canary_failed") return;
      const server = [...nodes.values()].find(({ machine }) => machine === fields["machine"])?.name ?? "";
      blamed.push({ server, path, image });
    },
    stepped(host, event, effects) {
      const ended = event.kind === "hook_done" ? running.get(`${host.name} ${event.op}`) : undefined;
      if (event.kind === "hook_done" && ended?.event === "after" && event.end.kind === "ok")
        content.add(`${host.name} ${ended.place.path} ${ended.image}`);
      for (const effect of effects) {
        if (effect.kind !== "run_hook") continue;
        running.set(`${host.name} ${effect.op}`, effect);
        judgeOld(host, effect);
        judgeChanges(host, effect);
      }
      if (blamed.length === 0) return;
      const wrong = blamed.find(({ server, path, image }) => !troubled.has(`${server} ${path} ${image}`));
      blamed = [];
      if (wrong !== undefined)
        throw new Violation(
          "falsely_blamed",
          `${host.name} aborted the release of ${wrong.path}, but ${wrong.server} had no failure`,
        );
    },
  };
}
