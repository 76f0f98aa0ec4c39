/**
 * A simulated computer: a disk that outlives its processes, clocks, a network endpoint, and at most one process. The
 * process is a state machine run by the production driver.
 *
 *   down --start--> running <--pause, resume--> paused        running, paused --crash, stop--> down
 *
 * A crash either kills only the process, or cuts the power and loses unsynced data. Every deferred callback must check
 * the incarnation number, so that it never reaches a later process.
 */
import { createDriver, type Driver } from "../../adapters/driver.ts";
import type { Machine, Ports, Signer } from "../../adapters/port.ts";
import { assert } from "../../kernel/assert.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import { below, keyed } from "../../kernel/prng.ts";
import { OPEN } from "../../kernel/security.ts";
import type { FsCall } from "../../kernel/storage/call.ts";
import { createClock } from "./clock.ts";
import { type Commands, createCommands } from "./commands.ts";
import type { Crash, Host, HostSpec, Observer, Process, Tamper } from "./host-types.ts";
import type { Crypto } from "../digest/crypto.ts";
import { createSimDisk } from "../disk/disk.ts";
import type { Draws } from "./draw.ts";
import { MachineFailure } from "./failure.ts";
import type { Processor } from "./processor.ts";
import type { LinkTable } from "../network/links.ts";
import type { Network } from "../network/network.ts";
import { Violation } from "../oracle/violation.ts";
import { disorder, type Known } from "../digest/state-digest.ts";
import { createSimStorage, type SimStorage } from "../disk/storage-threads.ts";
import { printMoment, type Trace } from "../digest/trace.ts";

export type Surroundings = {
  readonly network: Network;
  readonly links: LinkTable;
  readonly draws: Draws;
  readonly seed: string;
  readonly crypto: Crypto;
  readonly trace: Trace;
  readonly observer: Observer;
  /**
   * If positive, seeds a shuffle of the unordered collections in each state before every event. This must not affect
   * behaviour.
   */
  readonly shuffle: number;
};

type Life = {
  readonly driver: Driver;
  readonly storage: SimStorage;
  readonly process: Process;
  readonly commands: Commands | null;
};

// Number of events between hashes of a process's state. State grows with the cluster, so large clusters hash it less
// often.
const STATE_EACH = 128;
const STATE_EACH_SERVER = 8;
const DIGEST_MICROS_MIN = 20;
const VERIFY_MICROS = 150; // cost of one Ed25519 verification
/** Minimum interval between reports of undecryptable datagrams from one address, as in `udp.ts`. */
const UNOPENED_EACH = 1_000_000;
const SIGN_MICROS = 60; // cost of one signature
const AGENT_MICROS_MAX = 5_000; // maximum round trip to an SSH agent

/** The calls that block while the file system is frozen. */
const WRITES: readonly FsCall["call"][] = [
  "create_file",
  "open_for_write",
  "write",
  "truncate",
  "set_mode",
  "set_times",
  "make_directory",
  "link",
  "make_link",
  "rename",
  "unlink",
  "remove_directory",
];

const NO_BAGS: Known["bags"] = new Set();

function knownOf({ inspect, bags = NO_BAGS }: Process): Known | null {
  return inspect === undefined ? null : { inspect, bags };
}

export function createHost(spec: HostSpec, around: Surroundings): Host {
  const { network, links, draws, crypto, trace, observer } = around;
  const { timeline } = network;
  const { name } = spec;
  const disk = createSimDisk(spec.disk, crypto);
  const clock = createClock(timeline);
  let life: Life | null = null;
  let lives = 0;
  let ready = false;
  let paused = false;
  let slowness = 1;
  let processor: Processor | null = null;
  let held: (() => void)[] = [];
  let hangs: { readonly call: FsCall["call"] | "*"; readonly micros: number; readonly met: () => void }[] =
    [];
  let frozen = { until: 0, met: () => {} };
  const dialling = new Set<ConnId>();
  /** For each source address, the time at which the process was last notified of an undecryptable datagram. */
  const unopenedAt = new Map<Address, number>();
  // `wanted` counts the effects that the state machine has returned, and `performed` those that the driver has
  // executed.
  let tamper: Tamper | null = null;
  let wanted = 0;
  let performed = 0;
  // Counts of the events that the state machine has handled, and of the alarms that the driver has set.
  let steps = 0;
  let alarms = 0;

  const station = network.attach(name, spec.address, spec.listens, {
    datagram(from, bytes, seal) {
      tamper?.datagramIn(bytes);
      hear({ kind: "datagram", from, bytes, ...(seal === undefined ? {} : { seal }) });
    },
    unopened(from) {
      const now = timeline.now();
      if (now - (unopenedAt.get(from) ?? -Infinity) < UNOPENED_EACH) return;
      unopenedAt.set(from, now);
      hear({ kind: "datagram_unopened", from });
    },
    opened(conn, address, side, offer, proof) {
      dialling.delete(conn);
      const said = { ...(offer === undefined ? {} : { offer }), ...(proof === undefined ? {} : { proof }) };
      hear({ kind: "conn_open", conn, address, side, ...said });
    },
    frame(conn, bytes) {
      tamper?.frameIn(conn, bytes);
      hear({ kind: "frame", conn, bytes });
    },
    arriving: (conn) => hear({ kind: "arriving", conn }),
    closed(conn, why) {
      dialling.delete(conn);
      hear({ kind: "conn_closed", conn, why });
    },
    page: (path, proof) => life?.process.page?.(path, proof) ?? null,
    http: (path, proof) => life?.process.http?.(path, proof),
    wall: () => clock.now().wall,
  });

  function hear(event: Event): void {
    const bytes = event.kind === "frame" || event.kind === "datagram" ? event.bytes.length : null;
    whenFree(bytes, () => life?.driver.feed(event));
  }

  /**
   * Calls `run` once the simulated CPU has processed a message of this size. With null, it only waits for earlier
   * messages.
   */
  function whenFree(bytes: number | null, run: () => void): void {
    if (processor === null) return whenRunning(run);
    const mine = lives;
    const due = (): void => {
      if (mine === lives) whenRunning(run);
    };
    if (bytes === null) processor.follow(due);
    else processor.take(bytes, due);
  }

  /** Calls `run` now, or after the process resumes if it is paused. The call is dropped if the process exits first. */
  function whenRunning(run: () => void): void {
    if (life === null) return;
    if (!paused) return atOnce(run);
    const cause = timeline.cause();
    held.push(() => {
      timeline.setCause(cause);
      run();
    });
  }

  /**
   * Calls `run` and checks that the driver is synchronous: it must deliver the event, perform all effects and set the
   * alarm before it returns. Deferred work would make runs diverge.
   */
  function atOnce(run: () => void): void {
    const mine = life;
    const before = steps;
    const alarmsBefore = alarms;
    run();
    if (wanted !== performed) throw leftForLater(`${wanted - performed} effects were`);
    if (mine === null || mine !== life) return;
    if (steps === before) throw leftForLater("an event was");
    if (alarms === alarmsBefore) throw leftForLater("the alarm was");
  }

  function leftForLater(what: string): MachineFailure {
    const [last] = trace.recent().slice(-1);
    const where = last === undefined ? "before the first event of all" : printMoment(last);
    return new MachineFailure(name, where, new Error(`invariant broken: ${what} left for later`));
  }

  function counted<A extends readonly unknown[]>(run: (...given: A) => void): (...given: A) => void {
    return (...given) => {
      performed += 1;
      run(...given);
    };
  }

  /** Schedules a callback, which is dropped if the current process exits first. */
  function later(delay: number, run: () => void): void {
    const mine = lives;
    station.turns.at(timeline.now() + delay, () => {
      if (mine === lives) whenRunning(run);
    });
  }

  function tried<T>(event: Event, run: () => T): T {
    try {
      return run();
    } catch (failure) {
      if (failure instanceof Violation) throw failure;
      const moment = {
        step: trace.steps() + 1,
        time: timeline.now(),
        host: name,
        event,
        effects: [],
        cause: 0,
        id: 0,
      };
      throw new MachineFailure(name, printMoment(moment), failure);
    }
  }

  /** Wraps a state machine to count and trace its steps, and to add the failing event to any exception. */
  function watched(process: Process): Machine {
    const { machine } = process;
    const known = knownOf(process);
    const order = keyed("disorder", String(around.shuffle), name);
    let untold = 0;
    return {
      step(event, now) {
        if (around.shuffle > 0 && known !== null) disorder(known, order);
        const effects = tried(event, () => machine.step(event, now));
        steps += 1;
        untold += 1;
        const due = untold >= Math.max(STATE_EACH, STATE_EACH_SERVER * network.size());
        if (due) untold = 0;
        trace.record(name, event, effects, known, due);
        wanted += effects.length;
        observer.changed?.(host);
        if (effects.length > 1 && repeats(effects)) observer.repeated?.(host);
        observer.stepped?.(host, event, effects);
        return effects;
      },
      wakeAt: () => machine.wakeAt(),
    };
  }

  function commandsOf(): Commands | null {
    const { commandOf } = spec;
    const mine = lives;
    if (commandOf === undefined) return null;
    return createCommands({
      commandOf,
      draw: () => draws.next("command", name),
      after(micros, run) {
        station.turns.at(timeline.now() + micros, () => {
          if (mine === lives) run();
        });
      },
      whenRunning,
      changed: () => observer.changed?.(host),
    });
  }

  function portsOf(storage: SimStorage, { sign }: Process, commands: Commands | null): Ports {
    const mine = lives;
    return {
      clock: {
        now: () => clock.now(),
        setAlarm(at, ring) {
          if (mine !== lives) return;
          alarms += 1;
          clock.setAlarm(at, () => {
            if (mine === lives) whenRunning(ring);
          });
        },
      },
      datagrams: {
        send: counted((to, bytes, sealed) => {
          if (tamper === null) network.send(station, to, bytes, sealed);
          else tamper.datagramOut(bytes, to, sealed);
        }),
      },
      links: {
        dial: counted((conn, address, tls) => {
          dialling.add(conn);
          links.dial(station, conn, address, tls);
          observer.changed?.(host);
        }),
        send: counted((conn, bytes, sent) => {
          const told = sent === undefined ? undefined : () => mine === lives && whenRunning(sent);
          if (tamper === null) links.send(station, conn, bytes, told);
          else tamper.frameOut(bytes, conn, told);
        }),
        close: counted((conn) => links.close(station, conn)),
      },
      storage: {
        run: counted((request, done, moves) =>
          storage.run(
            request,
            (result) => {
              if (mine === lives) whenFree(0, () => done(result));
            },
            () => {
              if (mine === lives && moves !== undefined) whenRunning(moves);
            },
          ),
        ),
      },
      digester: {
        digest: counted((bytes, done) =>
          later(DIGEST_MICROS_MIN + (bytes.length >> 9), () => done(crypto.digest(bytes))),
        ),
      },
      verifier: {
        verify: counted((checks, done) =>
          later(VERIFY_MICROS * checks.length, () => done(checks.map((each) => crypto.verify(each)))),
        ),
      },
      names: {
        resolve: counted((host, done) =>
          network.resolve(station, host, (addresses) => {
            if (mine === lives) whenRunning(() => done(addresses));
          }),
        ),
      },
      pages: {
        get: counted((address, path, done, tls) => {
          const got: typeof done = (body, date, info) => {
            if (mine === lives) whenRunning(() => done(body, date, info));
          };
          network.getPage(station, address, path, got, tls);
        }),
      },
      taker: { take: counted(() => {}) },
      tracer: { trace: counted((mark, fields) => observer.traced?.(host, mark, fields)) },
      ready: counted(listen),
      settleMode: counted((mode) => later(0, () => observer.settled?.(host, mode))),
      measureSpace: counted(() => undefined), // Ignored: the process gets the next periodic measurement instead.
      failed: counted(stop),
      ...(sign === undefined ? {} : { signer: signerOf(sign) }),
      ...(commands === null
        ? {}
        : {
            hooks: {
              run: counted((...given) => commands.run(...given)),
              end: counted((op) => commands.end(op)),
            },
          }),
      reporter: { report: counted((report) => observer.reported?.(host, report)) },
      stopped: counted(stop),
    };
  }

  function signerOf(sign: NonNullable<Process["sign"]>): Signer {
    return {
      sign: counted((payloads, done) => {
        const asked = below(draws.next("sign", name), AGENT_MICROS_MAX);
        later(asked + SIGN_MICROS * payloads.length, () => done(payloads.map((payload) => sign(payload))));
      }),
    };
  }

  function stallOf({ call }: FsCall): number {
    const left = frozen.until - timeline.now();
    if (left > 0 && WRITES.includes(call)) {
      frozen.met();
      return left;
    }
    const found = hangs.find((each) => each.call === "*" || each.call === call);
    if (found === undefined) return 0;
    hangs = hangs.filter((each) => each !== found);
    found.met();
    return found.micros;
  }

  function listen(): void {
    ready = true;
    network.setState(station, "up");
  }

  function stop(): void {
    later(0, () => {
      end("kept");
      observer.stopped?.(host);
    });
  }

  function end(how: Crash): void {
    assert(life !== null, "only a running process can exit");
    observer.ending?.(host);
    life.storage.kill();
    life = null;
    lives += 1;
    ready = false;
    paused = false;
    held = [];
    dialling.clear();
    clock.boot();
    // Close the connections before changing the endpoint's state, which then decides whether peers learn of the exit.
    links.drop(station);
    network.setState(station, how === "kept" ? "closed" : "off");
    observer.changed?.(host);
    if (how === "kept") return disk.kill();
    if (typeof how === "object") {
      disk.restore(how.disk);
      observer.replaced?.(host, how.name);
      return;
    }
    const stream = draws.next("crash", name);
    disk.crash((bound) => below(stream, bound), how);
    observer.crashed?.(host);
  }

  const host: Host = {
    name,
    station,
    disk,
    clock,
    state: () => (life === null ? "down" : paused ? "paused" : "running"),
    machine: () => life?.process.machine ?? null,
    known: () => (life === null ? null : knownOf(life.process)),
    inspect: () => life?.process.inspect?.() ?? null,
    start() {
      if (life !== null) return;
      lives += 1;
      clock.boot();
      const now = clock.now();
      const seed = `${around.seed}/${name}/${lives}`;
      const process = spec.boot({ host: name, seed, now, crypto });
      station.offer = process.offer ?? "";
      const { security = OPEN, user = [] } = process;
      Object.assign(station.secrets, { security, user, run: `${name}/${lives}`, count: 0 });
      unopenedAt.clear();
      const storage = createSimStorage({
        host: name,
        timeline,
        turns: station.turns,
        draws,
        disk,
        programOf: process.programOf,
        isUserProtocol: process.hasOwnDisk === true,
        performed: (call, request, op) => observer.performed?.(host, call, request, op),
        stallOf,
        changed: () => observer.changed?.(host),
      });
      storage.setSlowness(slowness);
      const commands = commandsOf();
      const driver = createDriver(watched(process), portsOf(storage, process, commands));
      life = { driver, storage, process, commands };
      wanted = performed;
      trace.note(`start ${name}`, name);
      observer.started?.(host);
      if (process.listens === "at_once") listen();
      else network.setState(station, "closed");
      for (const event of process.events) atOnce(() => driver.feed(event));
      atOnce(() => driver.feed({ kind: "wake" }));
    },
    crash(how) {
      if (life === null) {
        if (typeof how !== "object") return;
        disk.restore(how.disk);
        return observer.replaced?.(host, how.name);
      }
      trace.note(`crash ${name} ${typeof how === "object" ? how.name : how}`, name);
      end(how);
    },
    pause() {
      if (life === null || paused) return;
      trace.note(`pause ${name}`, name);
      paused = true;
      life.storage.setPaused(true);
      if (ready) network.setState(station, "paused");
    },
    resume() {
      if (life === null || !paused) return;
      trace.note(`resume ${name}`, name);
      paused = false;
      life.storage.setPaused(false);
      if (ready) network.setState(station, "up");
      for (const run of held.splice(0)) later(0, run);
    },
    feed: hear,
    setProcessor(next) {
      processor = next;
    },
    setTamper(next) {
      tamper = next;
    },
    hang(call, micros, met) {
      hangs.push({ call, micros, met });
    },
    freeze(until, met) {
      frozen = { until, met };
    },
    isFrozen: () => frozen.until > timeline.now(),
    unhang() {
      hangs = [];
      frozen.until = 0;
    },
    record: () => life?.process.record?.() ?? false,
    requests: () => life?.storage.kinds() ?? new Set(),
    isConnecting: () => dialling.size > 0,
    isHooking: () => (life?.commands?.count() ?? 0) > 0,
    isReconciling: () => life?.process.isReconciling?.() ?? false,
    setSlowness(factor) {
      slowness = factor;
      life?.storage.setSlowness(factor);
    },
  };
  return host;
}

/**
 * Returns true if two consecutive datagrams go to the same address, which means that one update was split across
 * packets.
 */
function repeats(effects: readonly Effect[]): boolean {
  let before: Address | null = null;
  for (const each of effects) {
    if (each.kind !== "send_datagram") continue;
    if (each.to === before) return true;
    before = each.to;
  }
  return false;
}
