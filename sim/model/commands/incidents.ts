/**
 * Runs the incidents that end a sequence, and checks the rules of an undo against the files that the servers hold:
 *
 * - An automatic undo returns to the last build that succeeded, even if its hook fails now.
 * - A build that is reported as not live or rolled back is gone. A later healthy build wins, and a later change to files stays.
 * - A healthy job succeeds, even if a change to its files overlaps its hook.
 * - A command acts only on the build that it names.
 * - No number of changes to files prevents the return to one of the last `keep-versions` builds.
 *
 * The order of overlapping commands is open, so these checks predict no history, unlike `path-model.ts`. They recognise a build
 * by its file `number`, which interim images and changes to files keep.
 */
import type { HookEvent } from "../../../kernel/core/model/hook-events.ts";
import type { CommandOperation, CommandOption } from "./operations.ts";
import { buildOf, type Files } from "./path-model.ts";
import {
  type CommandResult,
  type HookFailure,
  type Invocation,
  type RunningCommand,
  SEQUENCE_KEEP_VERSIONS,
  type SequenceDriver,
  type Waiting,
} from "./sequence-driver.ts";

/** An incident's other builds have these numbers, plus that of its own. */
const [SECOND_BUILDS, BASELINE_BUILDS, UNRELATED_BUILDS, SCHEDULED_BUILDS] = [200, 300, 400, 500];
const SHORT_NAME_DIGITS = 8;
const OUTAGE_ATTEMPTS = 2;
export const DATA_FILE = "rates.json";
const OWNER = { path: "site", signer: "owner", options: [] } as const;

export type IncidentContext<Wait> = {
  readonly driver: SequenceDriver<Wait>;
  /** Runs a command up to its held hook or its exit, with any approval that it needs. */
  start(invocation: Invocation, held?: HookEvent): Waiting<Wait, RunningCommand<Wait>>;
  commitOf(build: number): string | undefined;
  fail(message: string): never;
};

/** Names the version that a server holds, whatever it retains. */
function describeFiles(files: Files | null): string {
  if (files?.["number"] === undefined) return "no build";
  const { number, "index.html": page, [DATA_FILE]: data } = files;
  const changes = [page === `page ${number}` ? [] : (page ?? "no page"), data ?? []].flat();
  if (!(`assets/${number}.js` in files)) changes.push("no script");
  return [`build ${number}`, ...changes].join(" with ");
}

export class IncidentRunner<Wait> {
  readonly #context: IncidentContext<Wait>;
  readonly #driver: SequenceDriver<Wait>;
  /** A faulty build fails its hook whenever that runs again. */
  readonly #failures: HookFailure[] = [];
  /** The version that the servers last agreed on, and the last one that succeeded, or null if that is unknown. */
  #live: string;
  #good: string | null;

  /** @param isHealthy true if the live version has succeeded, and an undo may restore it */
  constructor(context: IncidentContext<Wait>, isHealthy: boolean) {
    this.#context = context;
    this.#driver = context.driver;
    this.#live = this.#served()[0] ?? describeFiles(null);
    this.#good = isHealthy && this.#live !== describeFiles(null) ? this.#live : null;
  }

  *perform(operation: CommandOperation, build: number): Waiting<Wait, void> {
    const options = operation.options.filter((each) => each === "retain" || each === "canary");
    const good = this.#good ?? (yield* this.#deployHealthy(BASELINE_BUILDS + build, []));
    if (operation.command === "outage") yield* this.#runOutage(build, options, good);
    else if (operation.command === "smoke") yield* this.#runSmokeTest({ ...operation, options }, build, good);
    else if (operation.command === "probe") yield* this.#runJobTest({ ...operation, options }, build, good);
    else if (operation.command === "schedule") yield* this.#runSchedule(operation, build, options);
    else if (operation.variant === "patched") yield* this.#recallChanged(operation, build, options);
    else yield* this.#recallDuringJob(operation, build, options);
  }

  *expectUnchanged(): Waiting<Wait, void> {
    yield* this.#expectServed("without a command", this.#live);
  }

  *#runOutage(build: number, options: readonly CommandOption[], good: string): Waiting<Wait, void> {
    this.#driver.failHooks([...this.#failures, { event: "after", number: null }]);
    for (let attempt = 1; attempt <= OUTAGE_ATTEMPTS; attempt++) {
      const result = yield* this.#run(this.#syncOf(build, [...options, "undo"]));
      this.#expectStatus("the job", result, 3);
      // A job that fails on its canary or in the first step of `retain` has not replaced the live version.
      yield* this.#expectServed(`after attempt ${attempt}`, good, options.length > 0 ? this.#live : good);
      if (options.length === 0) this.#expectWarning("the job", result, "restored_unhealthy");
    }
    this.#driver.failHooks(this.#failures);
  }

  *#runSmokeTest({ options, variant }: CommandOperation, build: number, good: string): Waiting<Wait, void> {
    const job = this.#syncOf(build, [...options, "undo"]);
    const faulty = describeFiles(buildOf(build));
    if (variant !== "displaced" && variant !== "continued") this.#failHook("after", build);
    const client = yield* this.#context.start({ ...job, missesDeadline: variant === "late" }, "after");
    if (variant === "abandoned") {
      client.signal("kill");
      yield* client.exit();
      yield* this.#expectServed("after the kill", faulty);
    } else if (variant === "killed") {
      client.signal("kill");
      yield* this.#runAgain(job, good);
    } else if (variant === "late") {
      const result = yield* client.exit();
      yield* this.#expectServed("after the deadline", good, faulty);
      this.#expectTrueReport(result, build);
      yield* this.#runAgain(job, good);
    } else if (variant === "patched") yield* this.#overlapWithChange(client, build);
    else if (variant === "continued") yield* this.#continueWithChange(client, build);
    else if (variant === "displaced") yield* this.#displace(client, job.options, build, good);
    else yield* this.#overlapWithJob(client, { variant, options: job.options }, SECOND_BUILDS + build, good);
  }

  *#runJobTest({ options, variant }: CommandOperation, build: number, good: string): Waiting<Wait, void> {
    if (variant === "unchanged") yield* this.#deployHealthy(build, options);
    const test = variant === "passed" || variant === "unfinished" ? variant : "failed";
    const result = yield* this.#run({ ...this.#syncOf(build, [...options, "undo"]), test });
    this.#good = variant === undefined ? good : describeFiles(buildOf(build));
    yield* this.#expectServed("after the test", this.#good);
    if (variant === "passed") this.#expectStatus("the job", result, 0);
    else this.#expectTrueReport(result, build);
  }

  *#runSchedule(
    operation: CommandOperation,
    build: number,
    options: readonly CommandOption[],
  ): Waiting<Wait, void> {
    const kept = operation.variant === "three" ? 3 : operation.variant === "two" ? 2 : 1;
    const { commit: to = "" } = yield* this.#rollbackOf(operation, build);
    yield* this.#driver.keepVersions(kept);
    let expected = "";
    for (let later = 0; later <= kept; later++) {
      const number = later * SCHEDULED_BUILDS + build;
      yield* this.#deployHealthy(number, options);
      for (let change = 0; change <= kept; change++)
        this.#expectStatus("the change", yield* this.#writeData(10 * number + change), 0);
      yield* this.#expectServed("after the changes");
      expected ||= this.#live;
    }
    const result = yield* this.#run({ ...OWNER, command: "rollback", to });
    this.#expectStatus("the rollback", result, 0);
    this.#expectWarning("the rollback", result, "build_changed");
    yield* this.#expectServed("after the rollback", expected);
    this.#good = expected;
    yield* this.#driver.keepVersions(SEQUENCE_KEEP_VERSIONS);
  }

  *#runAgain(job: Invocation, good: string): Waiting<Wait, void> {
    this.#expectStatus("the second run", yield* this.#run(job), 3);
    yield* this.#expectServed("after the job has run again", good);
  }

  *#overlapWithChange(client: RunningCommand<Wait>, build: number): Waiting<Wait, void> {
    const [change, result] = [yield* this.#writeData(build), yield* client.exit()];
    yield* this.#expectServed("after the change");
    // A change that needs an approval first may lose against the undo.
    if (change.status === 0 || !this.#driver.needsApproval) this.#expectData(build);
    this.#expectTrueReport(result, build);
    yield* this.#followAdvice(result, build);
  }

  *#continueWithChange(client: RunningCommand<Wait>, build: number): Waiting<Wait, void> {
    this.#expectStatus("the change", yield* this.#writeData(build), 0);
    this.#expectStatus("the healthy job", yield* client.exit(), 0);
    this.#good = `${describeFiles(buildOf(build))} with data ${build}`;
    yield* this.#expectServed("after the change", this.#good);
  }

  *#overlapWithJob(
    client: RunningCommand<Wait>,
    { variant, options }: Omit<CommandOperation, "command">,
    second: number,
    good: string,
  ): Waiting<Wait, void> {
    if (variant !== undefined) this.#failHook(variant === "rejected" ? "check" : "after", second);
    const later = yield* this.#run(this.#syncOf(second, options));
    const result = yield* client.exit();
    this.#expectStatus("the second job", later, variant === undefined ? 0 : 3);
    this.#good = variant === undefined ? describeFiles(buildOf(second)) : good;
    yield* this.#expectServed("after both jobs", this.#good);
    this.#expectStatus("the first job", result, 3);
  }

  *#displace(
    client: RunningCommand<Wait>,
    options: readonly CommandOption[],
    build: number,
    good: string,
  ): Waiting<Wait, void> {
    this.#failHook("after", SECOND_BUILDS + build);
    this.#expectStatus("the second job", yield* this.#run(this.#syncOf(SECOND_BUILDS + build, options)), 3);
    const { status } = yield* client.exit();
    // A `check` hook, and the first step of `retain`, make the second job wait until the first build has passed.
    const hasPassed = status === 0 || this.#driver.hasCheckHook || options.includes("retain");
    this.#good = hasPassed ? describeFiles(buildOf(build)) : good;
    yield* this.#expectServed("after both jobs", this.#good);
  }

  *#recallChanged(
    operation: CommandOperation,
    build: number,
    options: readonly CommandOption[],
  ): Waiting<Wait, void> {
    const rollback = yield* this.#rollbackOf(operation, build);
    yield* this.#deployHealthy(build, options);
    // The second change is not based on the build itself.
    for (const number of [SECOND_BUILDS + build, build])
      this.#expectStatus("the change", yield* this.#writeData(number), 0);
    const result = yield* this.#run(rollback);
    yield* this.#expectServed("after the rollback");
    this.#expectData(build);
    this.#expectStatus(`with ${this.#live} still live, the rollback`, result, 3);
    yield* this.#followAdvice(result, build);
  }

  *#recallDuringJob(
    operation: CommandOperation,
    build: number,
    options: readonly CommandOption[],
  ): Waiting<Wait, void> {
    const { variant } = operation;
    const [coming, unrelated] = [SECOND_BUILDS + build, UNRELATED_BUILDS + build];
    const named = variant === undefined ? coming : variant === "live" ? build : unrelated;
    const rollback = yield* this.#rollbackOf(operation, named);
    const hasPrevious = variant === "live" || variant === "replaced";
    const previous = hasPrevious ? yield* this.#deployHealthy(unrelated, options) : this.#live;
    const live = yield* this.#deployHealthy(build, options);
    const job = yield* this.#context.start(this.#syncOf(coming, ["retain"]), "check");
    const isBetweenSteps = !operation.options.includes("early");
    if (isBetweenSteps) {
      job.signal("pause");
      yield* this.#driver.settle(() =>
        [...this.#driver.read().values()].every((files) => `assets/${coming}.js` in (files ?? {})),
      );
    }
    const result = yield* this.#run(rollback);
    if (isBetweenSteps) job.signal("resume");
    const ended = yield* job.exit();
    // A job that keeps running may replace the named build first, which leaves the rollback nothing to do.
    const hasJobWon = named === unrelated || (named === build && !isBetweenSteps && ended.status === 0);
    this.#good = hasJobWon ? describeFiles(buildOf(coming)) : named === coming ? live : previous;
    yield* this.#expectServed(`after a rollback from build ${named}`, this.#good);
    if (variant !== "unknown") this.#expectStatus("the rollback", result, 0);
    this.#expectStatus("the job", ended, hasJobWon ? 0 : 3);
    if (hasJobWon && result.warnings.includes("deployment_superseded"))
      this.#context.fail(`the rollback reports that it has superseded ${this.#live}, which is live`);
    if (named === build && !hasJobWon) this.#expectWarning("the rollback", result, "deployment_superseded");
  }

  /** If the build is still live, runs the command that the failed one has printed. */
  *#followAdvice({ advisedTarget, output }: CommandResult, build: number): Waiting<Wait, void> {
    this.#good = null;
    if (!this.#isServed(build)) return;
    if (advisedTarget === undefined)
      this.#context.fail(`no command is printed that removes build ${build}: ${output}`);
    const result = yield* this.#run({ ...OWNER, command: "rollback", to: advisedTarget });
    this.#expectStatus("the printed command", result, 0);
    yield* this.#expectServed("after the printed command");
    if (this.#isServed(build)) this.#context.fail(`the printed command leaves ${this.#live} live`);
  }

  /** The user knows a build's ID from its deployment to staging. */
  *#rollbackOf({ options }: CommandOperation, build: number): Waiting<Wait, Invocation> {
    const name = options.includes("id")
      ? (yield* this.#run({ ...this.#syncOf(build, []), path: "staging" })).image
      : this.#context.commitOf(build);
    if (name === undefined) this.#context.fail(`no command has printed the ID of build ${build}`);
    const commit = options.includes("short") ? name.slice(0, SHORT_NAME_DIGITS) : name;
    return { ...OWNER, command: "rollback", commit };
  }

  #syncOf(build: number, options: readonly CommandOption[]): Invocation {
    return {
      ...OWNER,
      command: "sync",
      options,
      files: buildOf(build),
      commit: this.#context.commitOf(build),
    };
  }

  *#deployHealthy(build: number, options: readonly CommandOption[]): Waiting<Wait, string> {
    this.#expectStatus(`the job of build ${build}`, yield* this.#run(this.#syncOf(build, options)), 0);
    this.#good = describeFiles(buildOf(build));
    yield* this.#expectServed("after a healthy job", this.#good);
    return this.#good;
  }

  #writeData(number: number): Waiting<Wait, CommandResult> {
    return this.#run({ ...OWNER, command: "patch", files: { [DATA_FILE]: `data ${number}` } });
  }

  *#run(invocation: Invocation): Waiting<Wait, CommandResult> {
    return yield* (yield* this.#context.start(invocation)).exit();
  }

  #failHook(event: HookEvent, number: number): void {
    this.#failures.push({ event, number });
    this.#driver.failHooks(this.#failures);
  }

  #served(): readonly string[] {
    return [...new Set([...this.#driver.read().values()].map(describeFiles))];
  }

  #isServed(build: number): boolean {
    return [...this.#driver.read().values()].some((files) => files?.["number"] === `${build}`);
  }

  /** Waits until all servers hold the same version, which must be one of `allowed`, if any is given. */
  *#expectServed(when: string, ...allowed: readonly string[]): Waiting<Wait, void> {
    const isAllowed = ([first = "", ...others]: readonly string[]): boolean =>
      others.length === 0 && (allowed.length === 0 || allowed.includes(first));
    yield* this.#driver.settle(() => isAllowed(this.#served()));
    const served = this.#served();
    this.#live = served.join(" and ");
    if (!isAllowed(served))
      this.#context.fail(`${when}, the servers hold ${this.#live} instead of ${allowed[0] ?? "one version"}`);
  }

  #expectData(number: number): void {
    if (!this.#live.endsWith(`data ${number}`))
      this.#context.fail(`a change to files was discarded: the servers hold ${this.#live}`);
  }

  /** A failed job that does not warn has told its user that its build is gone. */
  #expectTrueReport(result: CommandResult, build: number): void {
    this.#expectStatus("the job", result, 3);
    if (this.#isServed(build))
      this.#expectWarning(`with ${this.#live} still live, the job`, result, "not_rolled_back");
  }

  #expectWarning(subject: string, { warnings, output }: CommandResult, code: string): void {
    if (!warnings.includes(code)) this.#context.fail(`${subject} does not warn with ${code}: ${output}`);
  }

  #expectStatus(subject: string, { status, output }: CommandResult, expected: number): void {
    if (status !== expected)
      this.#context.fail(`${subject} exits with status ${status} instead of ${expected}: ${output}`);
  }
}
