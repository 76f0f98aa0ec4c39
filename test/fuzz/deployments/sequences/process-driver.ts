/**
 * Runs a command sequence (`sim/model/commands/`) with real servers and the built command line.
 *
 * The model assumes that no period of `retain` or `expires` ends except in `outlastPeriod`. If the machine is too slow for
 * that, the run has no verdict, and throws `PeriodOverrun`.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { open } from "node:fs/promises";
import type { HookEvent } from "../../../../kernel/core/model/hook-events.ts";
import { ExemptionLog } from "../../../../sim/invariants/exemptions.ts";
import type { Files } from "../../../../sim/model/commands/path-model.ts";
import { runSequence } from "../../../../sim/model/commands/run-sequence.ts";
import {
  confirmOf,
  heldBuildOf,
  type CommandResult,
  type HookFailure,
  type Invocation,
  type RunningCommand,
  type SequenceDriver,
  type Waiting,
} from "../../../../sim/model/commands/sequence-driver.ts";
import type { CommandSequence } from "../../../../sim/scenarios/fast-check/command-sequences.ts";
import { pause, type RunningProcess } from "../../../support/rig/child-processes.ts";
import { findRows, parseResult, PATHS, prepareCommand, parseStatement } from "./command-line.ts";
import type { HookHold } from "./controlled-hooks.ts";
import type { SequenceCluster } from "./sequence-cluster.ts";

const POLL_MS = 100;
const DEADLINE_MS = 120_000;
/** A client that may be paused has to outlast the next operation. */
const PAUSED_DEADLINE_MS = 600_000;
/** Long enough to reach the `after` hook on a loaded machine. */
const MISSED_DEADLINE_MS = 15_000;
const STALL_MS = DEADLINE_MS + 30_000;
const SETTLE_TIMEOUT_MS = 60_000;
/** Idle servers have settled once they have logged nothing for this long. */
const QUIET_MS = 200;
/** An inherited expiry starts again if less than this remains. */
const PERIOD_MARGIN_MS = 5_000;
/** Gives the servers time to remove a path that should stay. An expected removal is awaited separately. */
const EXPIRY_GRACE_MS = 3_000;
/** Commands that start closer together than this may have no particular order. */
const ORDER_GAP_MS = 300;
const SIGNALS = { kill: "SIGKILL", pause: "SIGSTOP", resume: "SIGCONT" } as const;

type Wait = Promise<unknown>;
type Condition = () => boolean | Promise<boolean>;
export type TranscriptEntry = { readonly text: string; readonly client: RunningProcess | null };
type DriverOptions = {
  readonly periodMs: number;
  readonly signal: AbortSignal;
  /** Waits for this long, and lets another sequence run meanwhile. */
  sleep(ms: number): Promise<void>;
};

export class PeriodOverrun extends Error {}

export class ProcessDriver implements SequenceDriver<Wait> {
  readonly exemptions = new ExemptionLog();
  readonly hasCheckHook = true;
  readonly servers: number;
  readonly hasServerDown: boolean;
  readonly needsApproval: boolean;
  readonly transcript: TranscriptEntry[] = [];
  readonly #cluster: SequenceCluster;
  readonly #sequence: CommandSequence;
  readonly #options: DriverOptions;
  readonly #startedAt = performance.now();
  #commands = 0;
  /** The held hook, which the next command releases. */
  #held: HookHold | null = null;
  /** Once the site has had a period, any command can inherit it. */
  #hasUsedPeriod = false;
  /** The earliest time at which a running period can have started. */
  #periodStartedAt: number | null = null;

  constructor(cluster: SequenceCluster, sequence: CommandSequence, options: DriverOptions) {
    this.#cluster = cluster;
    this.#sequence = sequence;
    this.#options = options;
    this.servers = sequence.servers;
    this.hasServerDown = sequence.hasServerDown;
    this.needsApproval = sequence.needsApproval;
  }

  async run(): Promise<void> {
    await Promise.all(this.#cluster.servers.slice(0, -1).map((server) => this.#cluster.start(server)));
    await this.#expect("the servers never found each other", () => this.#cluster.isConnected());
    for (const wait of runSequence(this, this.#sequence.operations)) await wait;
    this.#checkRun();
  }

  start(invocation: Invocation, held?: HookEvent): RunningCommand<Wait> {
    const [cluster, path, interrupted] = [this.#cluster, PATHS[invocation.path], this.#held];
    const hold = held === undefined ? null : cluster.hooks.hold(path, held, heldBuildOf(invocation, held));
    const acceptedBefore = cluster.countAcceptedChanges();
    const deadlineMs = held === "check" ? PAUSED_DEADLINE_MS : DEADLINE_MS;
    const client = this.#spawn(invocation, invocation.missesDeadline ? MISSED_DEADLINE_MS : deadlineMs);
    const name = `command ${this.#commands}`;
    this.#held = null;

    const exitOr = (condition: Condition): Promise<void> =>
      this.#expect(`${name} has stalled`, () => client.end() !== null || condition());
    const releaseInterrupted = async (): Promise<void> => {
      if (interrupted === null) return;
      // A server that has not received the cancellation would continue the rollout.
      await exitOr(() => cluster.countAcceptedChanges() > acceptedBefore && cluster.agreesOn(path));
      interrupted.release();
    };
    const exit = async (): Promise<CommandResult> => {
      await releaseInterrupted();
      await exitOr(() => false);
      hold?.release();
      const ended = await client.ended;
      return {
        ...parseResult(ended),
        statement: parseStatement(invocation, ended, (image) => cluster.hooks.pageOf(image)),
      };
    };
    const reachHook = async (): Promise<CommandResult | null> => {
      if (hold === null) return exit();
      const servers = invocation.options.includes("canary") ? cluster.running.slice(0, 1) : cluster.running;
      await releaseInterrupted();
      await exitOr(() => servers.every((server) => hold.hasStartedOn(server)) && cluster.agreesOn(path));
      if (client.end() !== null) return exit();
      this.#note(`the ${held} hook of ${name} is held`);
      this.#held = hold;
      return null;
    };
    return {
      reachHook: () => waitFor(reachHook()),
      exit: () => waitFor(exit()),
      signal: (signal) => {
        this.#note(`${signal} ${name}`);
        client.signal(SIGNALS[signal]);
        if (held !== "check") return;
        hold?.release();
        if (this.#held === hold) this.#held = null;
      },
    };
  }

  startBeside(invocation: Invocation): Waiting<Wait, RunningCommand<Wait>> {
    return waitFor(Promise.resolve(this.start(invocation)));
  }

  /** The command reads its key from a pipe, so it has certainly started, and certainly signed nothing. */
  *startStalled(invocation: Invocation): Waiting<Wait, RunningCommand<Wait>> {
    const [{ file }, pipe] = [
      this.#cluster.keys[invocation.signer],
      this.#cluster.path(`key-${this.#commands}`),
    ];
    execFileSync("mkfifo", [pipe]);
    const client = this.#spawn(invocation, PAUSED_DEADLINE_MS, { keyFile: pipe });
    const writer = yield* waitFor(open(pipe, "w"));
    yield pause(ORDER_GAP_MS);
    const exit = async (): Promise<CommandResult> => {
      await this.#expect("the resumed command has stalled", () => client.end() !== null);
      return parseResult(await client.ended);
    };
    return {
      reachHook: () => waitFor(exit()),
      exit: () => waitFor(exit()),
      signal: () => void writer.writeFile(readFileSync(file)).finally(() => writer.close()),
    };
  }

  failHooks(failures: readonly HookFailure[]): void {
    for (const { event, number } of failures)
      this.#note(`the ${event} hook fails for ${number === null ? "every build" : `build ${number}`}`);
    this.#cluster.hooks.setFailures(failures);
  }

  *previewRollback(): Waiting<Wait, string | null> {
    const rollback = { command: "rollback", path: "site", signer: "owner", options: [] } as const;
    const client = this.#spawn(rollback, DEADLINE_MS, { more: ["--dry-run"] });
    yield this.#expect("the dry run has stalled", () => client.end() !== null);
    const { status, stdout } = yield* waitFor(client.ended);
    if (status === 3) return null;
    if (status !== 0) this.fail(`the dry run exited with status ${status}`);
    const image = findRows(stdout, "dry_run")[0]?.image ?? this.fail("the dry run printed no image");
    return (
      this.#cluster.hooks.pageOf(image) ?? this.fail(`the dry run chose ${image}, which no server has had`)
    );
  }

  read(): ReadonlyMap<string, Files | null> {
    return new Map(this.#cluster.running.map((server) => [`n${server}`, this.#cluster.readSite(server)]));
  }

  *settle(condition: () => boolean): Waiting<Wait, void> {
    const cluster = this.#cluster;
    const logSize = (): number =>
      cluster.running.reduce((sum, server) => sum + cluster.logOf(server).length, 0);
    const isSettled = async (): Promise<boolean> => {
      const size = logSize();
      await pause(QUIET_MS);
      return condition() && (await cluster.isIdle()) && size === logSize();
    };
    // If the condition is false, the caller reports the difference.
    if (!(yield* waitFor(this.#poll(isSettled, SETTLE_TIMEOUT_MS))) && condition())
      this.fail("a hook or a download never ended");
  }

  *outlastPeriod(): Waiting<Wait, void> {
    this.#checkRun();
    if (this.#periodStartedAt === null) return;
    this.#periodStartedAt = null;
    this.#note("wait for the period to end");
    yield this.#options.sleep(this.#options.periodMs + EXPIRY_GRACE_MS);
  }

  *revokeColleague(): Waiting<Wait, void> {
    const signers = ["owner", "approver"] as const;
    this.#note("revoke the colleague's key");
    this.#cluster.setSigners(signers);
    yield this.#expect("a server still accepts the revoked key", () =>
      this.#cluster.hasKeyCount(signers.length),
    );
  }

  *keepVersions(count: number): Waiting<Wait, void> {
    this.#note(`set keep-versions to ${count}`);
    this.#cluster.setKeepVersions(count);
    yield this.#expect("a server still has the old keep-versions", () => this.#cluster.keepsVersions(count));
  }

  *changeServers(change: "stop" | "start" | "join"): Waiting<Wait, void> {
    const [cluster, server] = [this.#cluster, this.servers + Number(change === "join")];
    this.#note(`${change} n${server}`);
    if (change === "stop") {
      // Creating the voter list needs every server. A pair has none.
      if (this.servers > 2)
        yield this.#expect("the servers never chose their voters", () => cluster.hasVoters());
      yield cluster.shutDown(server, "SIGTERM");
      return;
    }
    if (change === "join") cluster.setPeers(cluster.servers);
    yield cluster.start(server);
    yield this.#expect(`n${server} never caught up`, () => cluster.hasCaughtUp(server));
  }

  fail(message: string): never {
    this.#checkRun();
    throw new Error(message);
  }

  #spawn(
    invocation: Invocation,
    deadlineMs: number,
    { more = [], keyFile }: { readonly more?: readonly string[]; readonly keyFile?: string } = {},
  ): RunningProcess {
    const [cluster, number, { path, signer, options }] = [this.#cluster, ++this.#commands, invocation];
    // The simulator chooses the same entry point.
    const entryPoint = 1 + ((this.#sequence.seed + number) % (this.servers - Number(this.hasServerDown)));
    const directory = cluster.path(`command-${number}`);
    const args = prepareCommand(invocation, {
      directory,
      deadlineMs,
      host: `${cluster.addressOf(entryPoint)}:${cluster.port}`,
      periodMs: this.#options.periodMs,
      confirm: confirmOf(this),
    }).concat(more);
    this.#hasUsedPeriod ||= path === "site" && (options.includes("retain") || options.includes("expires"));
    if (this.#hasUsedPeriod) this.#periodStartedAt ??= performance.now();
    const client = cluster.spawnClient(
      [...args, "--json", "-i", keyFile ?? cluster.keys[signer].file],
      directory,
    );
    this.#note(`command ${number} (${signer}, n${entryPoint}): ciruela ${args.join(" ")}`, client);
    return client;
  }

  #note(text: string, client: RunningProcess | null = null): void {
    const seconds = ((performance.now() - this.#startedAt) / 1_000).toFixed(1);
    this.transcript.push({ text: `${seconds.padStart(6)} s  ${text}`, client });
  }

  /** Throws if the run has been aborted, a server has failed, or a period may have ended. */
  #checkRun(): void {
    this.#options.signal.throwIfAborted();
    this.#cluster.expectHealthy();
    const { periodMs } = this.#options;
    if (performance.now() > (this.#periodStartedAt ?? Infinity) + periodMs - PERIOD_MARGIN_MS)
      throw new PeriodOverrun(`the commands outlasted their period of ${periodMs / 1_000} s`);
  }

  async #expect(failure: string, condition: Condition): Promise<void> {
    if (!(await this.#poll(condition, STALL_MS))) this.fail(failure);
  }

  /** Returns false after the timeout. */
  async #poll(condition: Condition, timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs;
    while (!(await condition())) {
      this.#checkRun();
      if (performance.now() > deadline) return false;
      await pause(POLL_MS);
    }
    return true;
  }
}

function* waitFor<Value>(promise: Promise<Value>): Waiting<Wait, Value> {
  let result: Value | undefined;
  yield promise.then((value) => (result = value));
  return result as Value;
}
