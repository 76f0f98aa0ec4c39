/**
 * Shrinks a failing script to a smaller one that fails in the same way. It removes lines, first in large chunks and
 * then individually, then removes servers, then simplifies each line. It repeats these steps until none succeeds.
 */
import {
  serverNames,
  type ScriptAction,
  type Line,
  type Script,
  type Verb,
} from "../../scenarios/script/script.ts";
import { missingServers, namedServers, withoutServers, withRenamedServer } from "./server-references.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { DEFAULT_DEADLINE_MICROS, CHANGE_DEFAULTS } from "../../scenarios/script/client-verbs.ts";

const REMOVABLE_SETTINGS = ["turn", "zones", "beside", "versions", "uploadRate", "downloadRate"] as const;
/** Number of servers that the shrinker tries to remove before it accepts the size of the cluster. */
const SERVER_ATTEMPTS_MAX = 4;

/**
 * @param fails returns true if a candidate script still fails in the same way, at the host that has this name in the
 *   candidate; called at most `runsMax` times
 * @param failedHost the host at which `script` fails
 * @returns a failing script from which no single line can be removed, unless `runsMax` was reached first
 */
export function shrinkScript(
  script: Script,
  fails: (smaller: Script, host: string | null) => boolean,
  runsMax: number,
  failedHost: string | null = null,
): Script {
  let best = script;
  let host = failedHost;
  let runs = 0;

  function acceptIfFailing(candidate: Script | null, hostInCandidate = host): boolean {
    if (candidate === null || runs >= runsMax) return false;
    // The references to a server are removed together with its `join` line.
    const alreadyMissing = missingServers(best);
    const removed = missingServers(candidate).filter((name) => !alreadyMissing.includes(name));
    if (removed.length > 0) return acceptIfFailing(withoutServers(candidate, removed), hostInCandidate);
    runs += 1;
    if (!fails(candidate, hostInCandidate)) return false;
    [best, host] = [candidate, hostInCandidate];
    return true;
  }

  /** Tries to remove each chunk of `size` lines. Returns true if any chunk was removed. */
  function removeChunks(size: number): boolean {
    let hasShrunk = false;
    let from = 0;
    while (from < best.lines.length) {
      const lines = best.lines.filter((_, at) => at < from || at >= from + size);
      if (acceptIfFailing({ ...best, lines })) hasShrunk = true;
      else from += size;
    }
    return hasShrunk;
  }

  /** Tries to remove a server, whose name passes to the last one. */
  function removeServer(name: string): boolean {
    const { nodes } = best.cluster;
    const without = withoutServers(best, [name]);
    const renamed = without && withRenamedServer(without, `n${nodes}`, name);
    const smaller = renamed && { ...renamed, cluster: { ...renamed.cluster, nodes: nodes - 1 } };
    return acceptIfFailing(smaller, host === `n${nodes}` ? name : host);
  }

  function removeServers(): boolean {
    const before = best;
    for (const name of missingServers(best)) acceptIfFailing(withoutServers(best, [name]));
    while (best.cluster.nodes > 1 && removableServers(best, host).some(removeServer));
    return best !== before;
  }

  function removeSetting(name: (typeof REMOVABLE_SETTINGS)[number]): void {
    const { [name]: value, ...cluster } = best.cluster;
    if (value !== undefined) acceptIfFailing({ ...best, cluster });
  }

  /** Tries to restore the defaults of these limits or constants, first all at once and then by halves. */
  function restoreDefaults(
    field: "limits" | "constants",
    names = Object.keys(best.cluster[field] ?? {}),
  ): void {
    if (names.length === 0) return;
    const { [field]: overrides = {}, ...others } = best.cluster;
    const kept = Object.entries(overrides).filter(([name]) => !names.includes(name));
    const cluster = kept.length === 0 ? others : { ...others, [field]: Object.fromEntries(kept) };
    if (acceptIfFailing({ ...best, cluster }) || names.length === 1) return;
    restoreDefaults(field, names.slice(0, names.length >> 1));
    restoreDefaults(field, names.slice(names.length >> 1));
  }

  /** Replaces each line with the first of its simpler variants that still fails. Returns true if any line changed. */
  function simplifyLines(): boolean {
    const before = best;
    for (let at = 0; at < best.lines.length; at++) {
      const withLine = (form: Line): Script => ({
        ...best,
        lines: best.lines.with(at, form).toSorted((a, b) => a.at - b.at),
      });
      simplerVariants(
        best.lines[at] as Line,
        serverNames(best.cluster.nodes).find((name) => name === host),
      )
        .map(withLine)
        .some((each) => acceptIfFailing(each));
    }
    return best !== before;
  }

  if (script.expectations !== undefined) acceptIfFailing(withoutExpectations(script));
  for (let size = Math.ceil(best.lines.length / 2); size > 1; size = Math.ceil(size / 2)) removeChunks(size);
  // The settings come after the large chunks, because each attempt is then much cheaper.
  restoreDefaults("constants");
  restoreDefaults("limits");
  for (const name of REMOVABLE_SETTINGS) removeSetting(name);
  // Repeat until nothing changes, because removing a server or simplifying a line can make other lines unnecessary.
  for (let hasShrunk = true; hasShrunk;) {
    while (removeChunks(1));
    const removedServer = removeServers();
    hasShrunk = simplifyLines() || removedServer;
  }
  return best;
}

/** Removes the expectations, which would fail first in most candidates, but preserves the duration of the faults. */
function withoutExpectations({ expectations = [], ...script }: Script): Script {
  const at = Math.max(0, ...expectations.map((each) => (each.isFinal ? 0 : each.at)));
  return { ...script, lines: [...script.lines, { at, verb: { kind: "run" } }] };
}

/** Returns the servers that the failure is least likely to need, starting with those that no line names. */
function removableServers(script: Script, failedHost: string | null): readonly string[] {
  const named = namedServers(script);
  return serverNames(script.cluster.nodes)
    .filter((name) => name !== failedHost)
    .toReversed()
    .toSorted((a, b) => Number(named.has(a)) - Number(named.has(b)))
    .slice(0, SERVER_ATTEMPTS_MAX);
}

function simplerVariants({ at, verb }: Line, failedServer: string | undefined): readonly Line[] {
  const forms: Line[] = simplerVerbs(verb).map((each) => ({ at, verb: each }));
  // A direct upload to the failed server can make the other servers unnecessary.
  if (verb.kind === "upload" && failedServer !== undefined && !verb.to.includes(failedServer))
    forms.unshift({ at, verb: { ...verb, to: [failedServer] } });
  const rounded = Math.floor(at / (100 * MILLISECOND)) * 100 * MILLISECOND;
  if (rounded !== at) forms.push({ at: rounded, verb });
  return forms;
}

function simplerVerbs(verb: Verb): readonly Verb[] {
  if (verb.kind === "config" || verb.kind === "run") return [];
  if (verb.kind !== "when") return simplerActions(verb);
  const { nth, call, delay, deed: action } = verb;
  return [
    ...(nth > 1 ? [{ ...verb, nth: nth - 1 }] : []),
    ...(call === null ? [] : [{ ...verb, call: null }]),
    ...(delay > 0 ? [{ ...verb, delay: 0 }] : []),
    ...simplerActions(action).map((each) => ({ ...verb, deed: each })),
  ];
}

function simplerActions(verb: ScriptAction): readonly ScriptAction[] {
  switch (verb.kind) {
    case "upload":
      return [
        ...withEachItem(verb, "to"),
        ...withEachField(verb, { skew: 0, old: null, back: undefined, isPart: undefined, looks: undefined }),
        ...withEachField(verb, { files: verb.files >> 1, bytes: Math.min(verb.bytes, 200) }),
        ...(verb.bytes > 65_536 ? [{ ...verb, bytes: verb.bytes >> 1 }] : []),
      ];
    case "change":
      return [
        ...withEachField(verb, { isMount: undefined, isService: undefined }),
        ...withEachItem(verb, "to"),
        ...withEachField(verb, { ...CHANGE_DEFAULTS, redo: 0, think: 0, skew: 0 }),
      ];
    case "deploy":
      return [
        ...withEachItem(verb, "to"),
        ...withEachField(verb, {
          skew: 0,
          canary: undefined,
          confirm: undefined,
          deadline: CHANGE_DEFAULTS.deadline,
        }),
      ];
    case "command":
      return [
        ...withEachItem(verb, "to"),
        ...withEachField(verb, {
          skew: 0,
          key: "known",
          confirm: undefined,
          deadline: DEFAULT_DEADLINE_MICROS,
        }),
        ...withEachField(verb, { retain: undefined, hasCanary: undefined, omitsCommit: undefined }),
        ...withEachField(verb, {
          undoes: undefined,
          isOlder: undefined,
          namesId: undefined,
          isShort: undefined,
        }),
      ];
    case "read": {
      const plain = { isSigned: false, key: undefined, asksOthers: true, deadline: DEFAULT_DEADLINE_MICROS };
      return [...withEachItem(verb, "from"), ...withEachField(verb, plain)];
    }
    case "watch":
      return withEachItem(verb, "from");
    case "fail":
      return withEachField(verb, { count: 1 });
    case "clock":
      return verb.step === 0 ? [] : withEachField(verb, { drift: 0 });
    case "join":
      return withEachItem(verb, "peers");
    case "betray":
      return withEachItem(verb, "how");
    default:
      return [];
  }
}

/** Returns one copy of `verb` for each of these fields that has another value. `undefined` removes the field. */
function withEachField<Of extends ScriptAction>(
  verb: Of,
  simple: { [Name in keyof Of]?: Of[Name] | undefined },
): Of[] {
  return (Object.keys(simple) as (keyof Of)[]).flatMap((name) => {
    const { [name]: value, ...others } = verb;
    if (value === simple[name]) return [];
    return [(simple[name] === undefined ? others : { ...verb, [name]: simple[name] }) as Of];
  });
}

/** Returns one copy of `verb` for each item of a list field, unless the list has only one. */
function withEachItem<Of extends ScriptAction>(verb: Of, name: keyof Of): Of[] {
  const items = verb[name] as readonly string[];
  return items.length > 1 ? items.map((item) => ({ ...verb, [name]: [item] })) : [];
}
