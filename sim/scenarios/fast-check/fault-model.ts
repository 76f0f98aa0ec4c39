/**
 * The rules that make a syntactically valid line meaningful.
 *
 * Discard a scenario only if no user could cause it, or no correct server could satisfy the invariants in it, and say why.
 */
import { HOOK_EVENTS } from "../../../kernel/core/model/hook-events.ts";
import { actionOfVerb, type Line, type Script, type UploadVerb, type Verb } from "../script/script.ts";
import { hasHook } from "../script/hook-rules.ts";
import type { Scene } from "./line-arbitrary.ts";
import type { ClusterSettings } from "../script/cluster-grammar.ts";

/** Returns false for a cluster with hook options but no hook, which cannot be printed. */
export function isMeaningfulCluster({ hooks }: ClusterSettings): boolean {
  return hooks === undefined || HOOK_EVENTS.some((event) => hasHook(hooks, event));
}

/** Adapts a line to the script that it is appended to. Returns null if the line must be discarded. */
export function fitToFaultModel({ at, verb }: Line, script: Script, scene: Scene): Line | null {
  const action = fitAction(actionOfVerb(verb), script, scene);
  if (action === null) return null;
  if (verb.kind !== "when") return { at: action.kind === "config" ? 0 : at, verb: action };
  // A trigger fires at an unknown time, so later lines could not know which servers exist.
  if (action.kind === "join" || action.kind === "leave") return null;
  return { at, verb: { ...verb, deed: action as typeof verb.deed } };
}

function fitAction(verb: Verb, { cluster }: Script, { servers, earlier }: Scene): Verb | null {
  switch (verb.kind) {
    case "upload":
      return fitUpload(verb, cluster.append, earlier);
    case "read": // A user with a key of their own does not trust the keys that sign the uploads.
      return { ...verb, isSigned: verb.isSigned && verb.key === undefined };
    case "split": {
      const from = verb.from.slice(0, servers.length - 1);
      const groups = [verb.to, servers].map((group) => group.filter((name) => !from.includes(name)));
      return from.length === 0 ? null : { ...verb, from, to: groups.find(({ length }) => length > 0) ?? [] };
    }
    case "systemctl": {
      const kinds = cluster.hooks?.units?.kinds ?? [];
      return kinds.includes(verb.unit) ? verb : { ...verb, unit: kinds[0] ?? verb.unit };
    }
    case "command":
      return verb;
    case "leave":
      return servers.length > 2 ? verb : null;
    default:
      return "from" in verb && "to" in verb && verb.from === verb.to ? { ...verb, to: "*" } : verb;
  }
}

/** Makes the cluster's mode the default of an upload, and supplies the options that its other options need. */
function fitUpload(
  { isEmpty, ...verb }: UploadVerb,
  isAppendOnly: boolean,
  earlier: readonly Verb[],
): UploadVerb {
  const last = earlier.findLast((each) => each.kind === "upload")?.client;
  const back = verb.back ?? (verb.stops === undefined ? undefined : last);
  const isSwitched = verb.switches !== undefined || verb.every !== undefined || verb.excludes === true;
  const mode = isAppendOnly === (verb.mode === "replace") ? "append" : "replace";
  const isCached = verb.caches === true || verb.cacheFault !== undefined;
  return {
    ...(isSwitched ? { other: verb.content + 1 } : {}),
    ...verb,
    // A rollback has no source directory.
    ...(back !== undefined ? { back } : isEmpty === true ? { isEmpty } : {}),
    mode,
    files: Math.max(1, verb.files), // Some contents have no other entries, and `empty` covers an empty source.
    // A client caches only a large source, and finds its cache by its name.
    ...(isCached ? { caches: true, client: "c0", files: 256 + verb.files, bytes: 20 } : {}),
    // The client refuses a condition on an append.
    old: mode === "append" ? null : (verb.old ?? (verb.isPart === true ? (last ?? null) : null)),
  };
}
