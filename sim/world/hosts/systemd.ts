/**
 * A model of the services of systemd 252 on one host. A unit outlives the server's process, but not a power cut.
 *
 *   inactive, failed --start--> activating --> active --crash--> auto-restart --RestartSec--> activating
 *                       `--start limit--> failed          `--without Restart=--> failed
 *
 * A unit loads the deployed files at each start and reload, and a broken build crashes after a delay. Manual and
 * automatic starts count towards one start limit, which only `reset-failed` or the end of its interval clears.
 */
import type { UnitVerb } from "../../../kernel/boundary/config.ts";
import type { SystemctlRequest, SystemctlResult, UnitStatus } from "../../../kernel/boundary/systemd.ts";
import { assert, unreachable } from "../../../kernel/core/base/assert.ts";
import { MILLISECOND, SECOND, type Timeline } from "./timeline.ts";

/** A unit file. Times are in microseconds. */
export type UnitFile = {
  readonly name: string;
  /** The only command that an older polkit rule allows, or null if the rule allows all. */
  readonly onlyVerb: UnitVerb | null;
  readonly isOneshot: boolean;
  readonly isEnabled: boolean;
  /** The duration of a start job. For a oneshot unit, that is its whole run. */
  readonly startMicros: number;
  /** `RestartSec` of `Restart=always`, or null for `Restart=no`. */
  readonly restartMicros: number | null;
  /** `StartLimitBurst`, or 0 for no limit. */
  readonly startsMax: number;
};

/** The files that a unit has loaded. */
export type Build = {
  /** The image at each deployed path. */
  readonly images: ReadonlyMap<string, string>;
  /** How long the program runs after its start or reload has finished, or null if it is healthy. */
  readonly crashMicros: number | null;
};

export type UnitState = "inactive" | "activating" | "active" | "deactivating" | "auto-restart" | "failed";
export type Initiator = "server" | "operator" | "systemd";

export type UnitEvent =
  | { readonly type: "loaded"; readonly by: Initiator; readonly from: UnitState; readonly build: Build }
  /** `exit` is the end of the program, or the start limit. */
  | {
      readonly type: "entered";
      readonly state: UnitState;
      readonly cause: "start" | "exit" | "restart" | "stop" | "reset" | "power_cut";
    }
  /** The start limit has refused a start, because of the `counted` ones. */
  | { readonly type: "refused"; readonly by: Initiator; readonly counted: readonly Initiator[] };

export type SystemdEnvironment = {
  readonly timeline: Timeline;
  readonly load: () => Build;
  readonly notify: (unit: string, event: UnitEvent) => void;
};

export type SimSystemd = {
  /** Runs a command of the server. `done` is called when its job ends, unless the power fails first. */
  execute(request: SystemctlRequest, done: JobCallback): void;
  /** Runs a command as root. Returns false if it has no effect. */
  operate(command: "start" | "stop", unit: string): boolean;
  /** Starts the enabled units, unless the host is already up. */
  boot(): void;
  powerOff(): void;
  /** Returns true between a `reset-failed` and the next start of its unit. */
  isResetting(): boolean;
  states(): readonly (readonly [unit: string, state: UnitState])[];
};

type JobCallback = (result: SystemctlResult) => void;

type Unit = {
  readonly file: UnitFile;
  state: UnitState;
  result: "success" | "exit-code" | "start-limit-hit";
  invocation: number;
  activeSince: number;
  restarts: number;
  /** Set when the unit ends without an automatic restart. The next start then zeroes `restarts`. */
  flushesRestarts: boolean;
  limit: { readonly since: number; readonly counted: Initiator[] } | null;
  isReset: boolean;
  /** The commands that wait for the pending start. */
  waiting: JobCallback[];
  /** Identifies the unit's only timer. */
  timer: number;
};

const START_LIMIT_MICROS = 10 * SECOND;
const STOP_MICROS = 5 * MILLISECOND;
const SUCCESS: SystemctlResult = { kind: "ok", how: "", output: "" };

const failure = (output: string): SystemctlResult => ({
  kind: "refused",
  how: "exit code 1",
  output: `${output}\n`,
});

function initialStateOf(file: UnitFile): Omit<Unit, "invocation" | "timer"> {
  const counters = { activeSince: 0, restarts: 0, flushesRestarts: false, limit: null, isReset: false };
  return { file, state: "inactive", result: "success", waiting: [], ...counters };
}

export function createSimSystemd(files: readonly UnitFile[], environment: SystemdEnvironment): SimSystemd {
  const { timeline, load, notify } = environment;
  const units: readonly Unit[] = files.map((file) => ({ ...initialStateOf(file), invocation: 0, timer: 0 }));
  let isUp = false;

  function unitNamed(name: string): Unit {
    const unit = units.find(({ file }) => file.name === name);
    assert(unit !== undefined, "a command names an installed unit");
    return unit;
  }

  function enter(
    unit: Unit,
    state: UnitState,
    cause: Extract<UnitEvent, { type: "entered" }>["cause"],
  ): void {
    unit.state = state;
    unit.timer += 1;
    notify(unit.file.name, { type: "entered", state, cause });
  }

  function setTimer(unit: Unit, micros: number | null, run: () => void): void {
    const timer = ++unit.timer;
    if (micros !== null)
      timeline.after(micros, () => {
        if (unit.timer === timer) run();
      });
  }

  function finishJob(unit: Unit, result: SystemctlResult): void {
    for (const done of unit.waiting.splice(0)) done(result);
  }

  function loadBuild(unit: Unit, by: Initiator): Build {
    const build = load();
    notify(unit.file.name, { type: "loaded", by, from: unit.state, build });
    return build;
  }

  function start(unit: Unit, by: Initiator): void {
    const { file } = unit;
    unit.isReset = false;
    if (unit.limit === null || timeline.now() - unit.limit.since > START_LIMIT_MICROS)
      unit.limit = { since: timeline.now(), counted: [] };
    if (file.startsMax > 0 && unit.limit.counted.length >= file.startsMax) {
      notify(file.name, { type: "refused", by, counted: [...unit.limit.counted] });
      return fail(unit, "start-limit-hit");
    }
    unit.limit.counted.push(by);
    if (unit.flushesRestarts) unit.restarts = 0;
    unit.flushesRestarts = false;
    unit.result = "success";
    unit.invocation += 1;
    const { crashMicros } = loadBuild(unit, by);
    enter(unit, "activating", "start");
    setTimer(unit, file.startMicros, () => {
      if (file.isOneshot && crashMicros !== null) return fail(unit, "exit-code");
      if (file.isOneshot) enter(unit, "inactive", "exit");
      else {
        unit.activeSince = timeline.now();
        enter(unit, "active", "start");
        setTimer(unit, crashMicros, () => crash(unit));
      }
      finishJob(unit, SUCCESS);
    });
  }

  /** The first failure stays the result, so a crash loop that reaches the start limit shows `exit-code`. */
  function fail(unit: Unit, result: Unit["result"]): void {
    if (unit.result === "success") unit.result = result;
    unit.flushesRestarts = true;
    enter(unit, "failed", "exit");
    finishJob(unit, failure(`Job for ${unit.file.name} failed.`));
  }

  function crash(unit: Unit): void {
    const { restartMicros } = unit.file;
    if (restartMicros === null) return fail(unit, "exit-code");
    unit.result = "exit-code";
    enter(unit, "auto-restart", "exit");
    setTimer(unit, restartMicros, () => {
      unit.restarts += 1;
      start(unit, "systemd");
    });
  }

  /** A start joins the pending one. In `auto-restart`, it waits for `RestartSec`. */
  function requestStart(unit: Unit, by: Initiator, done: JobCallback): void {
    if (unit.state === "active") {
      unit.isReset = false;
      return done(SUCCESS);
    }
    unit.waiting.push(done);
    if (unit.state === "inactive" || unit.state === "failed") start(unit, by);
  }

  function restart(unit: Unit, done: JobCallback): void {
    unit.waiting.push(done);
    if (unit.state === "deactivating") return;
    if (unit.state !== "active" && unit.state !== "activating") return start(unit, "server");
    unit.flushesRestarts = true;
    enter(unit, "deactivating", "restart");
    setTimer(unit, STOP_MICROS, () => start(unit, "server"));
  }

  function reload(unit: Unit, done: JobCallback): void {
    // systemd merges a reload into a pending start job, which has already loaded its files.
    if (unit.state === "activating") return void unit.waiting.push(done);
    if (unit.state !== "active") return done(failure(`${unit.file.name} is not active, cannot reload.`));
    setTimer(unit, loadBuild(unit, "server").crashMicros, () => crash(unit));
    done(SUCCESS);
  }

  function resetFailed(unit: Unit): void {
    Object.assign(unit, { result: "success", restarts: 0, flushesRestarts: false, limit: null });
    if (unit.state === "failed") enter(unit, "inactive", "reset");
  }

  function statusOf({ file, state, result, invocation, restarts, activeSince }: Unit): UnitStatus {
    const subStates = {
      inactive: "dead",
      activating: "start",
      active: "running",
      deactivating: "stop-sigterm",
    };
    const intervalMs = START_LIMIT_MICROS / MILLISECOND;
    return {
      state: state === "auto-restart" ? "activating" : state,
      subState: state === "auto-restart" || state === "failed" ? state : subStates[state],
      result,
      isOneshot: file.isOneshot,
      invocation: state === "inactive" ? "" : invocation.toString(16).padStart(32, "0"),
      restarts,
      uptimeMs: Math.floor((timeline.now() - activeSince) / MILLISECOND),
      startLimit: file.startsMax === 0 ? null : { burst: file.startsMax, intervalMs },
    };
  }

  return {
    execute({ command, unit: name }, done) {
      const unit = unitNamed(name);
      if (command !== "show" && command !== (unit.file.onlyVerb ?? command))
        return done({ ...failure(`Failed to ${command} ${name}: Access denied`), isDenied: true });
      switch (command) {
        case "show":
          return done({ ...SUCCESS, status: statusOf(unit) });
        case "reset-failed":
          resetFailed(unit);
          unit.isReset = true;
          return done(SUCCESS);
        case "start":
          return requestStart(unit, "server", done);
        case "restart":
          return restart(unit, done);
        case "reload":
          return reload(unit, done);
        default:
          return unreachable(command);
      }
    },
    operate(command, name) {
      const unit = units.find(({ file }) => file.name === name);
      if (!isUp || unit === undefined) return false;
      const isDown = unit.state === "inactive" || unit.state === "failed";
      if (isDown !== (command === "start")) return false;
      if (command === "start") {
        resetFailed(unit);
        start(unit, "operator");
        return true;
      }
      unit.flushesRestarts = true;
      enter(unit, "inactive", "stop");
      finishJob(unit, failure(`Job for ${name} canceled.`));
      return true;
    },
    boot() {
      if (isUp) return;
      isUp = true;
      for (const unit of units) if (unit.file.isEnabled) start(unit, "systemd");
    },
    powerOff() {
      isUp = false;
      for (const unit of units)
        enter(Object.assign(unit, initialStateOf(unit.file)), "inactive", "power_cut");
    },
    states: () => units.map(({ file, state }) => [file.name, state]),
    isResetting: () => units.some(({ isReset }) => isReset),
  };
}
