/**
 * Decides whether the playground runs a script. A script from an address is untrusted, so every quantity that costs
 * memory or time has a limit, and verbs and cluster options are allowed by name.
 *
 * These checks run nothing, so they refuse at once. The worker's client enforces `events` and `wallSeconds`.
 */
import { existingServers } from "../runner/checking/server-references.ts";
import { DEFAULT_CLUSTER } from "../scenarios/script/cluster-grammar.ts";
import { parseScript } from "../scenarios/script/parse-script.ts";
import { actionsOf, type Script, type UploadVerb, type Verb } from "../scenarios/script/script.ts";
import { SECOND } from "../world/hosts/timeline.ts";

export const LIMITS = {
  characters: 8_000,
  servers: 6,
  uploads: 20,
  files: 50,
  fileBytes: 200_000,
  /** The sum over all uploads of `files` times `bytes`. */
  totalBytes: 50_000_000,
  simulatedSeconds: 600,
  events: 60_000,
  wallSeconds: 30,
} as const;

/** The only path that the playground displays. */
export const SITE_PATH = "/site/current";

export const ALLOWED_VERBS: readonly Verb["kind"][] = [
  "upload",
  "link",
  "rate",
  "cut",
  "split",
  "flap",
  "heal",
  "crash",
  "stop",
  "start",
  "restart",
  "pause",
  "resume",
  "join",
  "peers",
  "dns",
  "clock",
  "slow",
  "fail",
  "rot",
  "run",
];
const ALLOWED_SETTINGS = [
  ...Object.keys(DEFAULT_CLUSTER),
  "uploadRate",
  "downloadRate",
  "versions",
  "hooks",
  "scrubEveryMs",
];
/** A syntax error quotes the script, and one word can be as long as the whole script. */
const QUOTE_CHARACTERS_MAX = 200;

export type CheckedScript =
  | { readonly ok: true; readonly script: Script }
  | { readonly ok: false; readonly reason: string; readonly line?: number };

export function checkScript(text: string): CheckedScript {
  if (text.length > LIMITS.characters) return refuse(exceeds(text.length, LIMITS.characters, "characters"));
  const parsed = parseScript(text);
  if (!parsed.ok)
    return {
      ok: false,
      reason: `Line ${parsed.line}: ${parsed.what.slice(0, QUOTE_CHARACTERS_MAX)}`,
      line: parsed.line,
    };
  const problem = findUnsupported(parsed.script) ?? findExcess(parsed.script);
  return problem === null ? parsed : refuse(problem);
}

/** Returns the time of the last line or expectation, at which the runner ends all faults. */
export function endOf({ lines, expectations = [] }: Script): number {
  return Math.max(0, ...[...lines, ...expectations].map(({ at }) => at));
}

export function uploadsOf(script: Script): readonly UploadVerb[] {
  return actionsOf(script).filter((action) => action.kind === "upload");
}

export function withRemedy(problem: string): string {
  return `${problem}. The command line has no such limit: npm run sim -- run FILE`;
}

function refuse(problem: string): CheckedScript {
  return { ok: false, reason: withRemedy(problem) };
}

function exceeds(amount: number, limit: number, unit: string): string {
  return `The script needs ${amount} ${unit}, but the playground allows ${limit}`;
}

function findUnsupported(script: Script): string | null {
  const actions = actionsOf(script);
  const other = actions.find(({ kind }) => !ALLOWED_VERBS.includes(kind));
  if (other !== undefined) return `The playground does not run the verb ${other.kind}`;
  const { limits = {}, ...settings } = script.cluster;
  if (Object.keys({ ...settings, ...limits }).some((key) => !ALLOWED_SETTINGS.includes(key)))
    return "The playground allows only the cluster options levels, append, disk, upload-rate, download-rate, versions, scrubEveryMs and those of hooks";
  if (uploadsOf(script).some(({ path }) => path !== SITE_PATH))
    return `The playground shows only uploads to ${SITE_PATH}`;
  const isMisnamed = actions.some(
    (action) =>
      (action.kind === "join" && !/^n[1-9]$/.test(action.host)) ||
      (action.kind === "upload" && !/^c[1-9]\d?$/.test(action.client)),
  );
  return isMisnamed ? "The playground needs servers named n1 to n9, and clients named c1 to c99" : null;
}

function findExcess(script: Script): string | null {
  const uploads = uploadsOf(script);
  const amounts: readonly (readonly [amount: number, limit: number, unit: string])[] = [
    [new Set(existingServers(script)).size, LIMITS.servers, "servers"],
    [uploads.length, LIMITS.uploads, "uploads"],
    [Math.max(...uploads.map(({ files }) => files)), LIMITS.files, "files in one upload"],
    [Math.max(...uploads.map(({ bytes }) => bytes)), LIMITS.fileBytes, "bytes in one file"],
    [uploads.reduce((sum, { files, bytes }) => sum + files * bytes, 0), LIMITS.totalBytes, "bytes in all"],
    [Math.ceil(endOf(script) / SECOND), LIMITS.simulatedSeconds, "simulated seconds"],
  ];
  const excess = amounts.find(([amount, limit]) => amount > limit);
  return excess === undefined ? null : exceeds(...excess);
}
