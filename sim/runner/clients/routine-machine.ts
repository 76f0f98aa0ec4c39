/**
 * The simulator's interpreter for the kernel's update routines (`kernel/client/update/routine.ts`).
 *
 * A routine runs several state machines at once, but a simulated process has only one. This machine therefore contains
 * the others, and renumbers their operations and connections so that they do not collide.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { TaskKind, TaskOf, UpdateRoutine, UpdateTasks } from "../../../kernel/client/update/routine.ts";
import { assert, unreachable } from "../../../kernel/core/base/assert.ts";
import type { ConnId, MonoMs, Now, OpId } from "../../../kernel/core/model/ids.ts";
import { CONNS_PER_MACHINE } from "../../world/hosts/multiplexing.ts";

/** A state machine that performs one task. `result` is called after it has emitted `stopped`. */
export type TaskMachine<Kind extends TaskKind> = Machine & {
  readonly state: object;
  result(): UpdateTasks[Kind]["result"];
};

type MachineFactory<Kind extends TaskKind> = (
  request: UpdateTasks[Kind]["request"],
  now: Now,
) => TaskMachine<Kind>;

export type TaskMachineFactories = {
  readonly [Kind in
    | "read"
    | "index"
    | "survey"
    | "upload"
    | "uploads"
    | "submit"
    | "branch"]: MachineFactory<Kind>;
} & {
  /** Observes the `page` tasks, which need no machine of the caller. */
  readonly onPage?: (target: string) => void;
};

type RunningTask = {
  readonly machine: Machine & { readonly state: object };
  readonly finish: () => void;
  /** Added to the machine's connection IDs. Those of a branch are already unique. */
  readonly offset: number;
};

/** Counts the machines of a process, including those of its branches. */
export type MachineCounter = { count: number };

const IDLE_MS = 3_600_000;

/** Returns a machine that runs the routine, and then emits the effects of `onResult` and stops. */
export function createRoutineMachine<Result>(
  routine: UpdateRoutine<Result>,
  machines: Partial<TaskMachineFactories>,
  onResult: (result: Result) => readonly Effect[],
  counter: MachineCounter = { count: 0 },
  onNotice?: (kind: string) => void,
): Machine & { inspect(): object } {
  const factories: { readonly [Kind in TaskKind]?: MachineFactory<Kind> } = {
    ...machines,
    resolve: ({ name }) =>
      singleRequest(
        (op) => ({ kind: "resolve", op, name }),
        (event) => (event.kind === "resolved" ? event.addresses : []),
      ),
    page({ address, target }) {
      machines.onPage?.(target);
      return singleRequest(
        (op) => ({ kind: "http_get", op, address, path: target }),
        (event) => (event.kind === "http_got" ? parseJsonPage(event.body) : null),
      );
    },
  };
  const running = new Map<TaskOf<TaskKind>, RunningTask>();
  const operations = new Map<OpId, { readonly task: TaskOf<TaskKind>; readonly op: OpId }>();
  const connections = new Map<ConnId, TaskOf<TaskKind>>();
  let nextOp = 1;
  let waitsUntil = 0;
  let hasEnded = false;

  function start<Kind extends TaskKind>(task: TaskOf<Kind>, now: Now, out: Effect[]): void {
    const create: MachineFactory<Kind> | undefined = factories[task.kind];
    assert(create !== undefined, "the caller supplies a machine for every task of its routine");
    const machine = create(task.request, now);
    const offset = task.kind === "branch" ? 0 : ++counter.count * CONNS_PER_MACHINE;
    running.set(task, { machine, finish: () => void (task.result = machine.result()), offset });
    feed(task, { kind: "wake" }, now, out);
  }

  function feed(task: TaskOf<TaskKind>, event: Event, now: Now, out: Effect[]): void {
    const own = running.get(task);
    if (own === undefined) return;
    for (const effect of own.machine.step(event, now)) {
      if (effect.kind === "stopped") {
        running.delete(task);
        for (const [conn, owner] of connections)
          if (owner === task && connections.delete(conn)) out.push({ kind: "close", conn });
        return own.finish();
      }
      if ("op" in effect) {
        const op = nextOp++ as OpId;
        operations.set(op, { task, op: effect.op });
        out.push({ ...effect, op });
      } else if ("conn" in effect) {
        const conn = (own.offset + effect.conn) as ConnId;
        if (effect.kind === "dial") connections.set(conn, task);
        out.push({ ...effect, conn });
      } else out.push(effect);
    }
  }

  function route(event: Event, now: Now, out: Effect[]): void {
    if ("op" in event) {
      const owner = operations.get(event.op);
      if (event.kind !== "disk_moves") operations.delete(event.op);
      if (owner !== undefined) feed(owner.task, { ...event, op: owner.op }, now, out);
    } else if ("conn" in event) {
      const task = connections.get(event.conn);
      if (task === undefined) return;
      if (event.kind === "conn_closed") connections.delete(event.conn);
      feed(task, { ...event, conn: (event.conn - (running.get(task)?.offset ?? 0)) as ConnId }, now, out);
    } else if (event.kind === "wake") {
      for (const [task, { machine }] of running)
        if (machine.wakeAt() <= now.mono) feed(task, event, now, out);
    }
  }

  /** Performs the routine's steps until it waits or returns. */
  function resume(now: Now, out: Effect[]): void {
    for (;;) {
      const next = routine.next(now.mono);
      if (next.done === true) {
        hasEnded = true;
        return void out.push(...onResult(next.value), { kind: "stopped" });
      }
      const step = next.value;
      switch (step.kind) {
        case "wait":
          waitsUntil = Math.min(step.until, now.mono + IDLE_MS);
          return;
        case "start":
          start(step.task, now, out);
          break;
        case "stop":
          feed(step.task, { kind: "stop" }, now, out);
          break;
        case "local":
          step.work();
          break;
        case "notify":
          onNotice?.(step.notice.kind);
          break;
        case "now":
          break;
        default:
          unreachable(step);
      }
    }
  }

  return {
    step(event, now) {
      const out: Effect[] = [];
      if (hasEnded) return out;
      route(event, now, out);
      resume(now, out);
      return out;
    },
    wakeAt() {
      const times = Array.from(running.values(), ({ machine }) => machine.wakeAt());
      return (hasEnded ? Infinity : Math.min(waitsUntil, ...times)) as MonoMs;
    },
    inspect: () => ({ tasks: Array.from(running.values(), ({ machine }) => machine.state) }),
  };
}

/** Returns the machine of a `branch` task. */
export function createBranchMachine(
  routine: UpdateRoutine<void>,
  machines: Partial<TaskMachineFactories>,
  counter?: MachineCounter,
): TaskMachine<"branch"> {
  const machine = createRoutineMachine(routine, machines, () => [], counter);
  return {
    ...machine,
    get state() {
      return machine.inspect();
    },
    result: () => null,
  };
}

/** Returns a machine that stops at once. */
export function immediateTask<Result>(result: Result): ReturnType<typeof singleRequest<Result>> {
  return singleRequest(
    () => ({ kind: "stopped" }),
    () => result,
  );
}

export function* immediately<Value>(value: Value): UpdateRoutine<Value> {
  yield { kind: "now" };
  return value;
}

/** Returns a machine that emits one request when it starts, and stops at the response. */
function singleRequest<Result>(
  request: (op: OpId) => Effect,
  parse: (response: Event) => Result,
): Machine & { readonly state: object; result(): Result } {
  let response: Event = { kind: "wake" };
  return {
    state: {},
    step(event) {
      response = event;
      return [event.kind === "wake" ? request(1 as OpId) : { kind: "stopped" }];
    },
    wakeAt: () => Infinity as MonoMs,
    result: () => parse(response),
  };
}
