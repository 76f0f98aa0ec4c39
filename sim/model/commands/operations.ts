/** The operations of a command sequence. Each is one word: a command and its modifiers, such as `sync+retain+rejected`. */

/**
 * What happens to a deployment. `rejected` and `unhealthy` fail its `check` and its `after` hook. During its first `check`
 * hook, the client is `killed`, or `paused` until the next operation has ended. During the canary's `after` hook, the
 * rollout is `stopped` with `release stop`, or `reverted` with `rollback`.
 *
 * During the first `check` hook, another user may also run a rollback: the deployment is `withdrawn` with `--from`, or only
 * `doubted` by a plain one with `on-ambiguity: refuse`.
 *
 * The last two start while another job's rollout is stuck: its canary's `after` hook hangs, and its client was killed. The
 * deployment is `replacing` that rollout, or it stalls before it signs, and is `overtaken` by a `rollback` that cancels it.
 */
const FATES = [
  "rejected",
  "unhealthy",
  "killed",
  "paused",
  "stopped",
  "reverted",
  "withdrawn",
  "doubted",
  "replacing",
  "overtaken",
] as const;
const OPTIONS = ["retain", "exclude", "canary", "expires"] as const;

/**
 * An incident is a story of several commands, which `incidents.ts` checks. Only other incidents can follow it.
 *
 * - `outage`: the `after` hook fails for every version, while a job with `--rollback-on-failure` runs twice.
 * - `smoke`: the `after` hook of such a job is about to fail. Meanwhile, a second job deploys a healthy, `rejected` or `unhealthy`
 *   build, or the files are `patched`. Or the job is `late` for its deadline or `killed`, and runs again, unless it is `abandoned`.
 *   If the build is `displaced`, its hook passes, but may have tested the unhealthy build of a second job instead. If it
 *   is `continued`, its hook passes while the files are patched.
 * - `recall`: `rollback --from` runs between the steps of a job with `retain`, or `early`, during the first. It names the commit
 *   or `id`, in full or `short`, of the coming build, or of the `live`, a `replaced` or an `unknown` one. With `patched`, it names a
 *   live build whose files were changed, and no job is running. `retain` applies to the earlier builds.
 * - `schedule`: with `keep-versions` of 1, `two` or `three`, a scheduled job changes a file of each build more often than that.
 *   `rollback --to` then names the commit or `id` of the earliest build that must be kept.
 * - `probe`: the job's own test fails, has `passed` or is `unfinished`. Or it fails although the job has left the path `unchanged`.
 */
const INCIDENTS = {
  probe: { options: ["retain", "canary"], variants: ["passed", "unfinished", "unchanged"] },
  schedule: { options: ["retain", "id"], variants: ["two", "three"] },
  outage: { options: ["retain", "canary"], variants: [] },
  smoke: {
    options: ["retain"],
    variants: ["rejected", "unhealthy", "patched", "late", "killed", "abandoned", "displaced", "continued"],
  },
  recall: {
    options: ["retain", "id", "short", "early"],
    variants: ["live", "replaced", "unknown", "patched"],
  },
} as const;

/**
 * Each command takes any of its `options`, and at most one of its `variants`. `again` deploys the first build, `colleague`
 * signs with the key that `revoke` removes, and `untested` promotes a build whose `after` hook is running on staging.
 * `wait` lets every period run out.
 *
 * `undo` is `--rollback-on-failure`, and with `twice`, two people run the command at once. A rollback is `refusing` if it is
 * ambiguous, goes `from` the commit of the last `sync` or `promote`, or goes `further` from the commit that is live.
 */
export const COMMANDS = {
  sync: { options: [...OPTIONS, "undo", "twice"], variants: [...FATES, "again", "empty", "colleague"] },
  promote: { options: OPTIONS, variants: [...FATES, "untested", "empty"] },
  patch: { options: [], variants: [] },
  rollback: { options: ["twice"], variants: ["refusing", "from", "further"] },
  retry: { options: ["canary"], variants: ["stopped"] },
  stop: { options: [], variants: [] },
  delete: { options: [], variants: [] },
  wait: { options: [], variants: [] },
  revoke: { options: [], variants: [] },
  ...INCIDENTS,
} as const;

export type CommandName = keyof typeof COMMANDS;
export type CommandOption = (typeof COMMANDS)[CommandName]["options"][number];
export type CommandOperation = {
  readonly command: CommandName;
  readonly options: readonly CommandOption[];
  readonly variant: (typeof COMMANDS)[CommandName]["variants"][number] | undefined;
};

/** The operations of which every short sequence is run. */
export const BASIC_OPERATIONS = [
  "sync+again",
  "sync+expires",
  "sync+expires+rejected",
  "sync+retain+exclude",
  "sync+retain+rejected",
  "sync+retain+paused",
  "sync+canary+unhealthy",
  "sync+canary+stopped",
  "sync+undo+unhealthy",
  "promote+exclude",
  "patch",
  "rollback",
  "rollback+twice+from",
  "retry",
  "stop",
  "delete",
] as const;

/** Returns true if an operation fails or interrupts a `check` hook. */
export function needsCheckHook({ command, variant }: CommandOperation): boolean {
  if (command === "recall") return variant !== "patched";
  if (command === "smoke") return variant === "rejected";
  return ["rejected", "killed", "paused", "withdrawn", "doubted"].includes(variant ?? "");
}

export const BASIC_INCIDENTS = [
  "outage",
  "outage+retain",
  "smoke+retain",
  "smoke+retain+rejected",
  "smoke+unhealthy",
  "smoke+patched",
  "smoke+continued",
  "smoke+late",
  "smoke+retain+killed",
  "smoke+abandoned",
  "probe+retain+canary",
  "schedule",
  "schedule+retain+id+two",
  "recall+short",
  "recall+id+live",
  "recall+retain+id+patched",
] as const;

export function isIncident(command: CommandName): command is keyof typeof INCIDENTS {
  return command in INCIDENTS;
}

/** Returns true if the user interrupts a canary rollout. */
export function isInterruption(variant: CommandOperation["variant"]): boolean {
  return variant === "stopped" || variant === "reverted";
}

/** Returns null if the word is not an operation. */
export function parseOperation(word: string): CommandOperation | null {
  const [name, ...modifiers] = word.split("+");
  const command = (Object.keys(COMMANDS) as CommandName[]).find((each) => each === name);
  if (command === undefined) return null;
  const options = COMMANDS[command].options.filter((each) => modifiers.includes(each));
  const variant = COMMANDS[command].variants.find((each) => modifiers.includes(each));
  const isComplete = options.length + Number(variant !== undefined) === modifiers.length;
  // The result of two plain rollbacks depends on whether they overlap, and only one client can be interrupted.
  const canRepeat =
    command === "sync"
      ? variant === undefined || variant === "rejected" || variant === "unhealthy"
      : variant !== undefined;
  return isComplete &&
    (!isInterruption(variant) || options.includes("canary")) &&
    (canRepeat || !options.includes("twice"))
    ? { command, options, variant }
    : null;
}

export function printOperation({ command, options, variant }: CommandOperation): string {
  return [command, ...options, ...(variant ? [variant] : [])].join("+");
}
