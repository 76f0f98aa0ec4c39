/**
 * Runs a sequence of operations, and compares the cluster with the model after each one.
 *
 *   first build -> [a server stops] -> operations -> dry run of a rollback -> [incidents] -> [it returns] -> expiry -> a server joins
 */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { EXEMPTIONS } from "../../invariants/exemptions.ts";
import type { HookEvent } from "../../../kernel/core/model/hook-events.ts";
import { IncidentRunner } from "./incidents.ts";
import { type CommandOperation, isIncident, printOperation } from "./operations.ts";
import {
  PathModel,
  buildOf,
  commitOfBuild,
  type Files,
  type DeploymentPrediction,
  type Prediction,
  type ServedFiles,
} from "./path-model.ts";
import type {
  SequenceDriver,
  Signer,
  Waiting,
  RunningCommand,
  Invocation,
  CommandResult,
} from "./sequence-driver.ts";
import { StatementChecker } from "./statements.ts";

/** The build that staging has had before, and still retains. */
const ABANDONED_BUILD = 0;
/** The build of a stuck rollout has this number, plus that of the operation's own build. */
const STUCK_BUILDS = 100;

type Sequence<Wait> = {
  readonly driver: SequenceDriver<Wait>;
  readonly model: PathModel;
  readonly statements: StatementChecker;
  /** Names the current step in a failure. */
  step: string;
  approver: Signer;
  /** Null until the first promotion. */
  staging: PathModel | null;
  /** A deployment without a commit has no record, so commits are recorded only in sequences that name one. */
  readonly recordsCommits: boolean;
  /** The commit of the last `sync` or `promote`. */
  lastCommit: number;
};

export function* runSequence<Wait>(
  driver: SequenceDriver<Wait>,
  operations: readonly CommandOperation[],
): Waiting<Wait, void> {
  const model = new PathModel(driver, driver.exemptions);
  const run: Sequence<Wait> = {
    driver,
    model,
    statements: new StatementChecker(),
    step: "the first build",
    approver: "colleague",
    staging: null,
    recordsCommits: operations.some(
      ({ command, options, variant }) =>
        ((command === "recall" || command === "schedule") && !options.includes("id")) ||
        variant === "from" ||
        variant === "further" ||
        variant === "withdrawn",
    ),
    lastCommit: 1,
  };
  yield* perform(run, { command: "sync", options: [], variant: undefined }, 1);
  if (driver.hasServerDown) yield* driver.changeServers("stop");
  let paused: Waiting<Wait, void> | undefined;
  const firstIncident = operations.findLastIndex(({ command }) => !isIncident(command)) + 1;
  for (const [at, operation] of operations.slice(0, firstIncident).entries()) {
    run.step = `operation ${at + 1}, ${printOperation(operation)}`;
    if (operation.command === "wait" || operation.command === "revoke") yield* paused ?? [];
    const next = yield* perform(run, operation, at + 2);
    yield* paused ?? [];
    paused = next;
  }
  yield* paused ?? [];

  const [target, page] = [model.rollbackTarget(), yield* driver.previewRollback()];
  const expected = target && (target["index.html"] ?? "");
  if (page !== expected)
    driver.fail(`a rollback would restore ${page ?? "nothing"} instead of ${expected ?? "nothing"}`);
  run.step = "the last build";
  if (!model.canCatchUp())
    yield* perform(run, { command: "sync", options: [], variant: undefined }, operations.length + 2);
  if (firstIncident < operations.length) {
    yield* endWithIncidents(run, operations, firstIncident);
    return;
  }
  run.step = "the return of a server";
  if (driver.hasServerDown) {
    yield* driver.changeServers("start");
    yield* expectFiles(run);
  }
  run.step = "the expiry";
  if (operations.some(({ options }) => options.includes("expires")))
    yield* perform(run, { command: "wait", options: [], variant: undefined }, 0);
  run.step = "a new server";
  yield* driver.changeServers("join");
  yield* expectFiles(run);
}

function* endWithIncidents<Wait>(
  run: Sequence<Wait>,
  operations: readonly CommandOperation[],
  firstIncident: number,
): Waiting<Wait, void> {
  const { driver, model } = run;
  const incidents = new IncidentRunner(
    {
      driver,
      start: (invocation, held) => startApproved(run, invocation, held),
      commitOf: (build) => commitOf(run, build),
      fail: (message) => driver.fail(`${run.step}: ${message}`),
    },
    model.hasHealthyVersion() && !model.isExpiring(),
  );
  for (const [at, operation] of [...operations.entries()].slice(firstIncident)) {
    run.step = `operation ${at + 1}, ${printOperation(operation)}`;
    yield* incidents.perform(operation, at + 2);
  }
  run.step = driver.hasServerDown ? "the return of a server" : "a new server";
  yield* driver.changeServers(driver.hasServerDown ? "start" : "join");
  yield* incidents.expectUnchanged();
}

/** Returns the rest of the operation if its client is paused. `number` is that of its build. */
function* perform<Wait>(
  run: Sequence<Wait>,
  drawn: CommandOperation,
  number: number,
): Waiting<Wait, Waiting<Wait, void> | undefined> {
  const { driver, model } = run;
  const operation = withPossibleModifiers(run, drawn);
  const { command, options, variant } = operation;
  if (isIncident(command)) return driver.fail(`${run.step}: only another incident can follow an incident`);
  const common = { path: "site", signer: variant === "colleague" ? variant : "owner", options } as const;
  const files = variant === "empty" ? {} : buildOf(variant === "again" ? 1 : number);
  let paused: Waiting<Wait, void> | undefined;
  switch (command) {
    case "sync":
    case "promote": {
      run.lastCommit = variant === "again" ? 1 : number;
      const commit = commitOf(run, run.lastCommit);
      const staging =
        command === "promote" ? yield* stage(run, { files, commit }, variant === "untested") : null;
      driver.failHooks(
        variant === "rejected" || variant === "unhealthy"
          ? [{ event: variant === "rejected" ? "check" : "after", number }]
          : [],
      );
      const invocation = { ...common, command, files, commit };
      const isStuck = yield* startStuckRollout(run, operation, buildOf(STUCK_BUILDS + number));
      const hasManifest = command === "promote" && run.staging?.hasOnlyManifest() === true;
      if (isStuck && variant === "overtaken") yield* overtake(run, invocation);
      else {
        const predicted = model.deploy(operation, files, run.lastCommit, hasManifest);
        paused = yield* deploy(run, invocation, variant, predicted);
        if (yield* hasFollowedUndo(run, operation)) model.deploy(operation, files, run.lastCommit);
      }
      if (staging !== null) expectResult(run, yield* staging.exit(), { statuses: [0] });
      break;
    }
    case "retry":
      yield* deploy(run, { ...common, command }, variant, model.retry(operation));
      break;
    case "patch": {
      const script = model.retainedScript();
      const written = { "index.html": `page ${number}`, ...(script && { [script]: script }) };
      yield* deploy(run, { ...common, command, files: written }, variant, model.patch(written));
      break;
    }
    case "rollback": {
      const faulty =
        variant === "further"
          ? (model.liveCommit() ?? run.lastCommit)
          : variant === "from"
            ? run.lastCommit
            : null;
      const refusesAmbiguity = variant === "refusing";
      const predicted = faulty === null ? model.rollBack(refusesAmbiguity) : model.rollBackFrom(faulty);
      yield* runToExit(
        run,
        { ...common, command, commit: commitOf(run, faulty), refusesAmbiguity },
        predicted,
      );
      break;
    }
    case "stop":
    case "delete":
      yield* runToExit(run, { ...common, command }, model[command]());
      break;
    case "wait":
      yield* driver.outlastPeriod();
      model.wait();
      run.staging?.wait();
      break;
    case "revoke":
      yield* driver.revokeColleague();
      run.approver = "approver";
      model.revoke();
      break;
    default:
      unreachable(command);
  }
  yield* expectFiles(run);
  driver.failHooks([]);
  return paused;
}

/** Drops a modifier for which the path is not in the right state. */
function withPossibleModifiers<Wait>(
  { driver, model }: Sequence<Wait>,
  operation: CommandOperation,
): CommandOperation {
  const { command, options, variant } = operation;
  const interruptsCheck = variant === "withdrawn" || variant === "doubted";
  return {
    command,
    options: options.filter((each) => each !== "twice" || command !== "sync" || !driver.needsApproval),
    variant: interruptsCheck && !model.hasHealthyVersion() ? undefined : variant,
  };
}

function commitOf<Wait>({ recordsCommits }: Sequence<Wait>, number: number | null): string | undefined {
  return recordsCommits && number !== null ? commitOfBuild(number) : undefined;
}

/** With `twice`, both people get the predicted status, except that the later plain rollback may refuse. */
function* runToExit<Wait>(
  run: Sequence<Wait>,
  invocation: Invocation,
  predicted: Prediction,
): Waiting<Wait, void> {
  const first = run.driver.start(invocation);
  if (!invocation.options.includes("twice")) {
    expectResult(run, yield* first.exit(), predicted);
    return;
  }
  const second = yield* run.driver.startBeside(invocation);
  const results = [yield* first.exit(), yield* second.exit()].toSorted((a, b) => a.status - b.status);
  const { statuses } = predicted;
  const log = run.driver.exemptions;
  for (const [at, { statement, ...result }] of results.entries()) {
    const isRefused = at > 0 && result.status === 3 && !statuses.includes(3);
    const isExcused = log.excuse(
      "second_rollback_ambiguous",
      isRefused && invocation.refusesAmbiguity === true,
    );
    // The report of a failure describes the servers while the other command may be running, but is checked afterwards.
    const lasting =
      statement?.succeeded === false ? { ...statement, live: new Map(), mayGoLive: false } : statement;
    expectResult(run, { ...result, statement: lasting }, isExcused ? { statuses: [3] } : { statuses });
  }
}

/**
 * Returns true if two jobs have not had the effect of one, so that they must have had that of two in sequence. If the live version
 * is revoked, the first job retains nothing, but the second may add its assets to the version that the first one's undo restores.
 */
function* hasFollowedUndo<Wait>(run: Sequence<Wait>, { options }: CommandOperation): Waiting<Wait, boolean> {
  if (!(["twice", "undo", "retain"] as const).every((each) => options.includes(each))) return false;
  yield* run.driver.settle(() => true);
  return findDifferences(run).length > 0;
}

/** Leaves a rollout in its canary's `after` hook, without a client. Returns false if the operation needs none. */
function* startStuckRollout<Wait>(
  run: Sequence<Wait>,
  operation: CommandOperation,
  files: Files,
): Waiting<Wait, boolean> {
  const { variant } = operation;
  if (variant !== "replacing" && variant !== "overtaken") return false;
  if (!run.model.startStuckRollout(operation, files)) return false;
  const sync = {
    command: "sync",
    path: "site",
    signer: "owner",
    options: ["retain", "canary"],
    files,
  } as const;
  (yield* startApproved(run, sync, "after")).signal("kill");
  return true;
}

/** Cancels the stuck rollout after a job has started, and before it signs. */
function* overtake<Wait>(run: Sequence<Wait>, invocation: Invocation): Waiting<Wait, void> {
  const { driver } = run;
  const job = yield* driver.startStalled(invocation);
  const rollback = driver.start({ command: "rollback", path: "site", signer: "owner", options: [] });
  expectResult(run, yield* rollback.exit(), { statuses: [0] });
  job.signal("resume");
  expectResult(run, yield* job.exit(), { statuses: [3] });
}

/** Deploys a build to staging, which retains an abandoned one. */
function* stage<Wait>(
  run: Sequence<Wait>,
  build: Pick<Invocation, "commit"> & { readonly files: Files },
  isUntested: boolean,
): Waiting<Wait, RunningCommand<Wait>> {
  const sync = { command: "sync", path: "staging", signer: "owner", allowEmpty: true } as const;
  const operation = { command: "sync", options: [], variant: undefined } as const;
  if (run.staging === null) {
    run.staging = new PathModel(run.driver, run.driver.exemptions);
    run.staging.deploy(operation, buildOf(ABANDONED_BUILD), null);
    yield* startApproved(run, { ...sync, options: [], files: buildOf(ABANDONED_BUILD) });
  }
  run.staging.deploy({ ...operation, options: ["retain"] }, build.files, null);
  return yield* startApproved(
    run,
    { ...sync, options: ["retain"], ...build },
    isUntested ? "after" : undefined,
  );
}

/** Runs a command up to its held hook or its exit. If it asks for an approval, it gets one and runs again. */
function* startApproved<Wait>(
  run: Sequence<Wait>,
  invocation: Invocation,
  held?: HookEvent,
): Waiting<Wait, RunningCommand<Wait>> {
  const { driver } = run;
  const first = driver.start(invocation, held);
  const images = (yield* first.reachHook())?.unapproved ?? [];
  if (images.length === 0 || !driver.needsApproval) return first;
  const signer = invocation.signer === "owner" ? run.approver : "owner";
  expectResult(
    run,
    yield* driver.start({ command: "approve", path: invocation.path, signer, options: [], images }).exit(),
    { statuses: [0] },
  );
  const second = driver.start(invocation, held);
  yield* second.reachHook();
  return second;
}

function* deploy<Wait>(
  run: Sequence<Wait>,
  invocation: Invocation,
  variant: CommandOperation["variant"],
  predicted: DeploymentPrediction,
): Waiting<Wait, Waiting<Wait, void> | undefined> {
  const { resume } = predicted;
  const isSignalled = variant === "killed" || variant === "paused";
  const interruptsCheck = variant === "withdrawn" || variant === "doubted";
  if (invocation.options.includes("twice")) {
    yield* runToExit(run, invocation, predicted);
    return undefined;
  }
  const client = yield* startApproved(
    run,
    invocation,
    resume && (isSignalled || interruptsCheck ? "check" : "after"),
  );
  if (resume === undefined) {
    expectResult(run, yield* client.exit(), predicted);
    return undefined;
  }
  function* finish(predict: () => Prediction): Waiting<Wait, void> {
    run.step = `the ${variant} command, after ${run.step}`;
    if (variant === "paused") client.signal("resume");
    const [result, prediction] = [yield* client.exit(), predict()];
    expectResult(run, result, prediction);
    yield* expectFiles(run, variant === "paused" || prediction.statuses.length > 1);
  }
  if (isSignalled) {
    client.signal(variant === "killed" ? "kill" : "pause");
    return variant === "paused" ? finish(resume) : undefined;
  }
  const command = variant === "stopped" ? "stop" : "rollback";
  const intent = {
    commit: variant === "withdrawn" ? invocation.commit : undefined,
    refusesAmbiguity: variant === "doubted",
  };
  yield* runToExit(run, { command, path: "site", signer: "owner", options: [], ...intent }, predicted);
  yield* finish(resume);
  return undefined;
}

function expectResult<Wait>(
  { driver, step, statements }: Sequence<Wait>,
  { status, warnings, output, statement }: CommandResult,
  { statuses, warning, isAmbiguous, reported = [] }: Prediction,
): void {
  statements.record(statement);
  if (!statuses.includes(status))
    driver.fail(`${step}: exit status ${status} instead of ${statuses.join(" or ")}: ${output}`);
  if (warning !== undefined && !warnings.includes(warning))
    driver.fail(`${step}: no warning ${warning}: ${output}`);
  for (const name of reported)
    if (!driver.exemptions.excuseReported(name, true, warnings))
      driver.fail(`${step}: no warning ${EXEMPTIONS[name].reports.join(" or ")}: ${output}`);
  if (isAmbiguous !== undefined && warnings.includes("ambiguous_rollback") !== isAmbiguous)
    driver.fail(`${step}: ${isAmbiguous ? "no" : "a needless"} warning ambiguous_rollback: ${output}`);
}

function* expectFiles<Wait>(run: Sequence<Wait>, mayBeReplaced = false): Waiting<Wait, void> {
  const { driver, step, statements } = run;
  yield* driver.settle(() => findDifferences(run).length === 0);
  const difference = findDifferences(run)[0] ?? statements.check(driver.read(), mayBeReplaced);
  if (difference !== null) driver.fail(`${step}: ${difference}`);
}

function findDifferences<Wait>({ driver, model }: Sequence<Wait>): readonly string[] {
  return [...driver.read()].flatMap(([server, files], at) =>
    describeDifferences(files, model.servedBy(at === 0)).map((each) => `${server} ${each}`),
  );
}

function describeDifferences(found: Files | null, expected: ServedFiles | null): readonly string[] {
  if (found === null || expected === null)
    return found === expected
      ? []
      : [
          found === null
            ? "does not have the path"
            : `serves ${found["index.html"] ?? "the path"} instead of nothing`,
        ];
  return Object.keys({ "index.html": "", ...expected.files, ...found }).flatMap((name) => {
    const [actual, wanted] = [found[name], expected.files[name]];
    if (actual === wanted || (wanted === undefined && expected.optional.includes(name))) return [];
    return actual === undefined
      ? `is missing ${name}`
      : `serves ${actual}${wanted === undefined ? "" : ` instead of ${wanted}`}`;
  });
}
