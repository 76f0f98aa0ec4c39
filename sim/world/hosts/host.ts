/**
 * A simulated computer: a disk that outlives its processes, clocks, a network endpoint, and at most one process. The
 * process is a state machine run by the production driver.
 *
 *   down --start--> running <--pause, resume--> paused        running, paused --crash, stop--> down
 *
 * A crash either kills only the process, or cuts the power and loses unsynced data. Every deferred callback must check
 * the incarnation number, so that it never reaches a later process.
 */
import { createDriver, type Driver } from "../../../adapters/runtime/driver.ts";
import type { Machine, Ports, Signer } from "../../../adapters/runtime/ports.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { takenBufferOf } from "../../../kernel/core/base/headroom.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address, ConnId } from "../../../kernel/core/model/ids.ts";
import { randomBelow, keyedPrng } from "../../../kernel/core/base/prng.ts";
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import { createHostClock } from "./clock.ts";
import { type SimHookRunner, createSimHookRunner } from "./hook-commands.ts";
import type { CrashKind, Host, HostSpec, HostObserver, Process, TrafficInterceptor } from "./host-types.ts";
import type { Crypto } from "../determinism/cached-crypto.ts";
import { createSimDisk } from "../disk/disk.ts";
import type { RandomStreams } from "./random-streams.ts";
import { createMultiplexer, type Multiplexer, type NetworkPorts } from "./multiplexing.ts";
import { MILLISECOND } from "./timeline.ts";
import { MachineFailure } from "./machine-failure.ts";
import { type CpuModel, createCpuModel, MEGABYTE_MICROS, MESSAGE_MICROS } from "./cpu-model.ts";
import { createClientTrust, learnKeys } from "../network/client-trust.ts";
import type { ConnectionTable } from "../network/connections.ts";
import type { Network } from "../network/network.ts";
import { Violation } from "../../invariants/violation.ts";
import { shuffleUnorderedCollections, type InspectableState } from "../determinism/state-digest.ts";
import { createSimStorage, type SimStorage } from "../disk/storage-threads.ts";
import { transferBytes } from "../disk/thread-boundary.ts";
import { formatTraceStep, type Trace } from "../determinism/trace.ts";
import { codecMicros, fakeCompress, fakeDecompress } from "../network/fake-compression.ts";
import { handleModifiedBy } from "../disk/state/mounts.ts";

export type HostEnvironment = {
  readonly network: Network;
  readonly links: ConnectionTable;
  readonly draws: RandomStreams;
  readonly seed: string;
  readonly crypto: Crypto;
  readonly trace: Trace;
  readonly observer: HostObserver;
  /**
   * If positive, seeds a shuffle of the unordered collections in each state before every event. This must not affect
   * behaviour.
   */
  readonly shuffle: number;
};

type RunningProcess = {
  readonly driver: Driver;
  readonly multiplexer: Multiplexer;
  readonly storage: SimStorage;
  readonly process: Process;
  readonly commands: SimHookRunner | null;
};

// A process's state is hashed once per this many events. State grows with the cluster, so large clusters hash it less
// often.
const STATE_HASH_INTERVAL_STEPS = 128;
const STATE_HASH_STEPS_PER_SERVER = 8;
const DIGEST_MICROS_MIN = 20;
const VERIFY_MICROS = 150; // cost of one Ed25519 verification
/** Minimum interval between reports of undecryptable datagrams from one address, as in `udp/socket.ts`. */
const UNDECRYPTABLE_REPORT_MICROS = 1_000_000;
const SIGN_MICROS = 60; // cost of one signature
const AGENT_MICROS_MAX = 5_000; // maximum round trip to an SSH agent

const NO_UNORDERED_FIELDS: InspectableState["bags"] = new Set();

function inspectableStateOf({ inspect, bags = NO_UNORDERED_FIELDS }: Process): InspectableState | null {
  return inspect === undefined ? null : { inspect, bags };
}

export function createHost(spec: HostSpec, environment: HostEnvironment): Host {
  const { network, links, draws, crypto, trace, observer } = environment;
  const { timeline } = network;
  const { name } = spec;
  const disk = createSimDisk(spec.disk, crypto);
  const clock = createHostClock(timeline);
  let running: RunningProcess | null = null;
  let incarnation = 0;
  let ready = false;
  let paused = false;
  let slowness = 1;
  let processor: CpuModel | null = null;
  /** The thread that compresses and decompresses while CPU time is scarce. Otherwise, such jobs run in parallel. */
  let codecThread: CpuModel | null = null;
  let deferred: (() => void)[] = [];
  let hangs: { readonly call: FsCall["call"] | "*"; readonly micros: number; readonly met: () => void }[] =
    [];
  let frozen = { until: 0, met: () => {} };
  const dialling = new Set<ConnId>();
  /** For each source address, the time at which the process was last notified of an undecryptable datagram. */
  const undecryptableReportedAt = new Map<Address, number>();
  // `effectsRequested` counts the effects that the state machine has returned, and `effectsPerformed` those that the driver has
  // executed.
  let tamper: TrafficInterceptor | null = null;
  let effectsRequested = 0;
  let effectsPerformed = 0;
  // Counts of the events that the state machine has handled, and of the alarms that the driver has set.
  let steps = 0;
  let alarms = 0;
  let isInDriver = false;

  const endpoint = network.attach(name, spec.address, spec.listens, {
    datagram(from, bytes, seal) {
      tamper?.datagramIn(bytes);
      deliver({ kind: "datagram", from, bytes, ...(seal === undefined ? {} : { seal }) });
    },
    unopened(from) {
      const now = timeline.now();
      if (now - (undecryptableReportedAt.get(from) ?? -Infinity) < UNDECRYPTABLE_REPORT_MICROS) return;
      undecryptableReportedAt.set(from, now);
      deliver({ kind: "datagram_unopened", from });
    },
    opened(conn, address, side, offer, proof) {
      dialling.delete(conn);
      const handshake = { ...(offer === undefined ? {} : { offer }), ...(proof && { proof }) };
      deliver({ kind: "conn_open", conn, address, side, ...handshake });
    },
    frame(conn, bytes) {
      tamper?.frameIn(conn, bytes);
      deliver({ kind: "frame", conn, bytes });
    },
    earlyFrame: (conn) => running?.multiplexer.earlyFrameOf?.(conn) ?? null,
    arriving: (conn) => deliver({ kind: "arriving", conn }),
    closed(conn, why) {
      dialling.delete(conn);
      deliver({ kind: "conn_closed", conn, why });
    },
    page: (path, proof) => running?.process.page?.(path, proof) ?? null,
    http: (path, proof) => running?.process.http?.(path, proof),
    wall: () => clock.now().wall,
  });

  /** Wraps a callback so that it waits while the process is paused, and is dropped if the process exits first. */
  function inThisProcess(run: () => void, feedsDriver = true): () => void {
    const owner = incarnation;
    return () => {
      if (owner === incarnation) whenRunning(run, feedsDriver);
    };
  }

  function deliver(event: Event): void {
    const bytes = event.kind === "frame" || event.kind === "datagram" ? event.bytes.length : null;
    whenCpuFree(bytes, () => running?.multiplexer.receive(event), false);
  }

  /**
   * Calls `run` once the simulated CPU has processed a message of this size. With null, it only waits for earlier
   * messages.
   */
  function whenCpuFree(bytes: number | null, run: () => void, feedsDriver = true): void {
    if (processor === null) return whenRunning(run, feedsDriver);
    if (bytes === null) processor.follow(inThisProcess(run, feedsDriver));
    else processor.take(bytes, inThisProcess(run, feedsDriver));
  }

  /**
   * Calls `run` now, or after the process resumes if it is paused. The call is dropped if the process exits first.
   *
   * @param feedsDriver  false if `run` feeds the multiplexer, which may have no event for the state machine
   */
  function whenRunning(run: () => void, feedsDriver = true): void {
    if (running === null) return;
    const call = feedsDriver ? (): void => runSynchronously(run) : run;
    if (!paused) return call();
    const cause = timeline.cause();
    deferred.push(() => {
      timeline.setCause(cause);
      call();
    });
  }

  /**
   * Calls `run` and checks that the driver is synchronous: it must deliver the event, perform all effects and set the
   * alarm before it returns. Deferred work would make runs diverge.
   */
  function runSynchronously(run: () => void): void {
    const owner = running;
    const before = steps;
    const alarmsBefore = alarms;
    isInDriver = true;
    run();
    isInDriver = false;
    if (effectsRequested !== effectsPerformed)
      throw deferredWorkError(`${effectsRequested - effectsPerformed} effects were`);
    if (owner === null || owner !== running) return;
    if (steps === before) throw deferredWorkError("an event was");
    if (alarms === alarmsBefore) throw deferredWorkError("the alarm was");
  }

  function deferredWorkError(what: string): MachineFailure {
    const [last] = trace.recent().slice(-1);
    const where = last === undefined ? "before the first event of all" : formatTraceStep(last);
    return new MachineFailure(name, where, new Error(`invariant broken: ${what} left for later`));
  }

  function counting<A extends readonly unknown[]>(run: (...args: A) => void): (...args: A) => void {
    return (...args) => {
      effectsPerformed += 1;
      run(...args);
    };
  }

  /** Schedules a callback, which is dropped if the current process exits first. */
  function schedule(delay: number, run: () => void, feedsDriver = true): void {
    endpoint.turns.at(timeline.now() + delay, inThisProcess(run, feedsDriver));
  }

  function scheduleCodec(bytes: number, level: number, run: () => void): void {
    if (codecThread === null) schedule(codecMicros(bytes, level), run);
    else codecThread.work(codecMicros(bytes, level), inThisProcess(run));
  }

  function withEventContext<T>(event: Event, run: () => T): T {
    try {
      return run();
    } catch (failure) {
      if (failure instanceof Violation) throw failure;
      const traceStep = { step: trace.steps() + 1, time: timeline.now(), host: name, event, effects: [] };
      throw new MachineFailure(name, formatTraceStep(traceStep), failure);
    }
  }

  /** Wraps a state machine to count and trace its steps, and to add the failing event to any exception. */
  function instrument(process: Process, multiplexer: Multiplexer): Machine {
    const { machine } = process;
    const state = inspectableStateOf(process);
    const order = keyedPrng("disorder", String(environment.shuffle), name);
    let stepsSinceStateHash = 0;
    return {
      step(event, now) {
        if (environment.shuffle > 0 && state !== null) shuffleUnorderedCollections(state, order);
        const effects = withEventContext(event, () => machine.step(event, now));
        steps += 1;
        stepsSinceStateHash += 1;
        const interval = Math.max(STATE_HASH_INTERVAL_STEPS, STATE_HASH_STEPS_PER_SERVER * network.size());
        const due = stepsSinceStateHash >= interval;
        if (due) stepsSinceStateHash = 0;
        trace.record(name, event, effects, state, due);
        observer.changed?.(host);
        if (effects.length > 1 && sendsSeveralPackets(effects)) observer.repeated?.(host);
        observer.stepped?.(host, event, effects);
        const remaining = multiplexer.submit(effects);
        effectsRequested += remaining.length;
        return remaining;
      },
      wakeAt: () => machine.wakeAt(),
    };
  }

  function createHookRunner(): SimHookRunner | null {
    const { commandOf, systemd } = spec;
    const owner = incarnation;
    if (commandOf === undefined) return null;
    return createSimHookRunner({
      commandOf,
      systemd,
      draw: () => draws.next("command", name),
      after(micros, run) {
        endpoint.turns.at(timeline.now() + micros, () => {
          if (owner === incarnation) run();
        });
      },
      whenRunning,
      changed: () => observer.changed?.(host),
    });
  }

  /** @param feedsDriver  false for the ports of the multiplexer */
  function createNetworkPorts(feedsDriver: boolean): NetworkPorts {
    const owner = incarnation;
    const complete = (run: () => void): void => {
      if (owner === incarnation) whenRunning(run, feedsDriver);
    };
    return {
      links: {
        dial(conn, address, tls) {
          dialling.add(conn);
          links.dial(endpoint, conn, address, tls);
          observer.changed?.(host);
        },
        send(conn, frame, sent) {
          // The real transport frees a frame that owns its buffer.
          const bytes = takenBufferOf(frame) === null ? frame : transferBytes(frame);
          const onSent = sent && ((): void => complete(sent));
          if (tamper === null) links.send(endpoint, conn, bytes, onSent);
          else tamper.frameOut(bytes, conn, onSent);
        },
        close: (conn) => links.close(endpoint, conn),
        relaxKeepalive: (conn) => links.relaxKeepalive(endpoint, conn),
      },
      names: {
        resolve: (text, done) => network.resolve(endpoint, text, (found) => complete(() => done(found))),
      },
      pages: {
        get: (address, path, done, tls) =>
          network.getPage(endpoint, address, path, (...result) => complete(() => done(...result)), tls),
      },
    };
  }

  function multiplex(process: Process): Multiplexer {
    const owner = incarnation;
    const checked = (run: () => void): void => (isInDriver ? run() : runSynchronously(run));
    let alarm = { at: -1 };
    return createMultiplexer(process, spec.listens, {
      ...createNetworkPorts(false),
      clock: {
        now: () => clock.now(),
        setAlarm(at, onAlarm) {
          if (at === alarm.at) return;
          const own = (alarm = { at });
          const ring = (): void => {
            if (alarm !== own) return;
            alarm = { at: -1 };
            onAlarm();
          };
          schedule(Math.max(1, at - clock.now().mono) * MILLISECOND, ring, false);
        },
      },
      feed: (event) => checked(() => running?.driver.feed(event)),
      defer: (run) => schedule(0, run, false),
      trustKeys: (keys, isAuthenticated) => learnKeys(endpoint.secrets.trust, keys, isAuthenticated),
      servePage: (target, proof, done) =>
        network.servePage(endpoint, target, proof, (...result) => {
          if (owner === incarnation) whenRunning(() => done(...result), false);
        }),
    });
  }

  function createPorts(
    storage: SimStorage,
    { sign, user }: Process,
    commands: SimHookRunner | null,
    connections: Ports["links"],
  ): Ports {
    const owner = incarnation;
    const { names, pages } = createNetworkPorts(true);
    return {
      clock: {
        now: () => clock.now(),
        setAlarm(at, onAlarm) {
          if (owner !== incarnation) return;
          alarms += 1;
          clock.setAlarm(at, inThisProcess(onAlarm));
        },
      },
      datagrams: {
        send: counting((to, bytes, sealed) => {
          if (tamper === null) network.send(endpoint, to, bytes, sealed);
          else tamper.datagramOut(bytes, to, sealed);
        }),
      },
      links: {
        dial: counting((...args) => connections.dial(...args)),
        send: counting((...args) => connections.send(...args)),
        close: counting((conn) => connections.close(conn)),
        relaxKeepalive: counting((conn) => connections.relaxKeepalive?.(conn)),
      },
      storage: {
        run: counting((request, done, onProgress) =>
          storage.run(
            request,
            (result) => {
              if (owner === incarnation) whenCpuFree(0, () => done(result));
            },
            () => {
              if (owner === incarnation && onProgress !== undefined) whenRunning(onProgress);
            },
          ),
        ),
      },
      digester: {
        digest: counting((bytes, done) =>
          schedule(DIGEST_MICROS_MIN + (bytes.length >> 9), () => done(crypto.digest(bytes))),
        ),
      },
      compressor: {
        compress: counting((bytes, level, done) => {
          const compressed = fakeCompress(bytes);
          // Like the real port, recognise incompressible data without delay.
          if (compressed === null) done(null);
          else scheduleCodec(bytes.length, level, () => done(compressed));
        }),
        decompress: counting((bytes, length, done) =>
          scheduleCodec(length, 0, () => done(fakeDecompress(bytes, length))),
        ),
      },
      verifier: {
        verify: counting((checks, done) =>
          schedule(VERIFY_MICROS * checks.length, () => done(checks.map((each) => crypto.verify(each)))),
        ),
      },
      names: { resolve: counting((...args) => names.resolve(...args)) },
      pages: { get: counting((...args) => pages.get(...args)) },
      taker: { take: counting(() => {}) },
      tracer: { trace: counting((mark, fields) => observer.traced?.(host, mark, fields)) },
      ready: counting(listen),
      measureSpace: counting(() => undefined), // Ignored: the process gets the next periodic measurement instead.
      failed: counting(stop),
      ...(sign === undefined ? {} : { signer: signerOf(sign, user) }),
      ...(commands && {
        hooks: {
          run: counting((...args) => commands.run(...args)),
          systemctl: counting((...args) => commands.systemctl(...args)),
          end: counting((op) => commands.end(op)),
        },
      }),
      reporter: { report: counting((report) => observer.reported?.(host, report)) },
      stopped: counting(stop),
    };
  }

  function signerOf(sign: NonNullable<Process["sign"]>, keys: readonly string[] = []): Signer {
    return {
      sign: counting((payloads, done) => {
        const agentMicros = randomBelow(draws.next("sign", name), AGENT_MICROS_MAX);
        schedule(agentMicros + SIGN_MICROS * payloads.length, () =>
          done(
            payloads.map((payload) =>
              sign(payload).map((signature, at) => ({ publicKey: keys[at] ?? "", signature })),
            ),
          ),
        );
      }),
    };
  }

  function stallOf(request: FsCall): number {
    const { call } = request;
    const remaining = frozen.until - timeline.now();
    // A frozen file system blocks every write.
    if (remaining > 0 && (call === "open_for_write" || handleModifiedBy(request) !== null)) {
      frozen.met();
      return remaining;
    }
    const found = hangs.find((each) => each.call === "*" || each.call === call);
    if (found === undefined) return 0;
    hangs = hangs.filter((each) => each !== found);
    found.met();
    return found.micros;
  }

  function listen(): void {
    ready = true;
    network.setState(endpoint, "up");
  }

  function stop(): void {
    schedule(0, () => {
      terminate("kept");
      observer.stopped?.(host);
    });
  }

  function terminate(how: CrashKind): void {
    assert(running !== null, "only a running process can exit");
    observer.ending?.(host);
    running.storage.kill();
    running = null;
    incarnation += 1;
    ready = false;
    paused = false;
    deferred = [];
    processor?.clear();
    codecThread?.clear();
    dialling.clear();
    clock.boot();
    // Drop the connections first. The endpoint's new state (`closed` or `off`) then determines whether the peers learn
    // that the process has exited.
    links.drop(endpoint);
    network.setState(endpoint, how === "kept" ? "closed" : "off");
    observer.changed?.(host);
    if (how === "kept") return disk.kill();
    spec.systemd?.powerOff();
    if (typeof how === "object") {
      disk.restore(how.disk);
      observer.replaced?.(host, how.name);
      return;
    }
    const stream = draws.next("crash", name);
    disk.crash((bound) => randomBelow(stream, bound), how);
    observer.crashed?.(host);
  }

  const host: Host = {
    name,
    station: endpoint,
    disk,
    clock,
    state: () => (running === null ? "down" : paused ? "paused" : "running"),
    machine: () => running?.process.machine ?? null,
    known: () => (running === null ? null : inspectableStateOf(running.process)),
    inspect: () => running?.process.inspect?.() ?? null,
    start() {
      if (running !== null) return;
      incarnation += 1;
      clock.boot();
      spec.systemd?.boot();
      const now = clock.now();
      const seed = `${environment.seed}/${name}/${incarnation}`;
      const process = spec.boot({ host: name, seed, now, crypto });
      endpoint.offer = process.offer ?? "";
      const { security = OPEN_SECURITY, user = [] } = process;
      Object.assign(endpoint.secrets, { security, user, run: `${name}/${incarnation}`, count: 0 });
      endpoint.secrets.trust = createClientTrust();
      undecryptableReportedAt.clear();
      const storage = createSimStorage({
        host: name,
        timeline,
        turns: endpoint.turns,
        draws,
        disk,
        programOf: process.programOf,
        isUserProtocol: process.hasOwnDisk === true,
        performed: (call, request, op, error) => observer.performed?.(host, call, request, op, error),
        stallOf,
        changed: () => observer.changed?.(host),
      });
      storage.setSlowness(slowness);
      const commands = createHookRunner();
      const multiplexer = multiplex(process);
      const ports = createPorts(storage, process, commands, multiplexer.links);
      const driver = createDriver(instrument(process, multiplexer), ports);
      running = { driver, multiplexer, storage, process, commands };
      effectsRequested = effectsPerformed;
      trace.note(`start ${name}`, name);
      observer.started?.(host);
      if (process.listens === "at_once") listen();
      else network.setState(endpoint, "closed");
      for (const event of process.events) runSynchronously(() => driver.feed(event));
      runSynchronously(() => driver.feed({ kind: "wake" }));
    },
    crash(how) {
      if (running === null) {
        if (typeof how !== "object") return;
        spec.systemd?.powerOff();
        disk.restore(how.disk);
        return observer.replaced?.(host, how.name);
      }
      trace.note(`crash ${name} ${typeof how === "object" ? how.name : how}`, name);
      terminate(how);
    },
    pause() {
      if (running === null || paused) return;
      trace.note(`pause ${name}`, name);
      paused = true;
      running.storage.setPaused(true);
      if (ready) network.setState(endpoint, "paused");
    },
    resume() {
      if (running === null || !paused) return;
      trace.note(`resume ${name}`, name);
      paused = false;
      running.storage.setPaused(false);
      if (ready) network.setState(endpoint, "up");
      for (const run of deferred.splice(0)) schedule(0, run, false);
    },
    feed: deliver,
    setProcessor(next) {
      processor = next;
    },
    starve(factor, codecFactor) {
      if (factor === 0 && codecThread === null) return;
      const costs = { message: MESSAGE_MICROS, megabyte: MEGABYTE_MICROS };
      // The processor stays after the fault, so that new messages cannot overtake its backlog.
      processor ??= createCpuModel(timeline, costs);
      processor.setFactor(factor);
      codecThread = factor === 0 ? null : (codecThread ?? createCpuModel(timeline, costs));
      codecThread?.setFactor(codecFactor);
    },
    setTamper(next) {
      tamper = next;
    },
    hang(call, micros, onTriggered) {
      hangs.push({ call, micros, met: onTriggered });
    },
    freeze(until, onTriggered) {
      frozen = { until, met: onTriggered };
    },
    isFrozen: () => frozen.until > timeline.now(),
    unhang() {
      hangs = [];
      frozen.until = 0;
    },
    record: () => running?.process.record?.() ?? false,
    requests: () => running?.storage.kinds() ?? new Set(),
    isConnecting: () => dialling.size > 0,
    isHooking: () => (running?.commands?.count() ?? 0) > 0,
    isReconciling: () => running?.process.isReconciling?.() ?? false,
    setSlowness(factor) {
      slowness = factor;
      running?.storage.setSlowness(factor);
    },
  };
  return host;
}

/**
 * Returns true if two consecutive datagrams go to the same address, which means that one update was split across
 * packets.
 */
function sendsSeveralPackets(effects: readonly Effect[]): boolean {
  let before: Address | null = null;
  for (const each of effects) {
    if (each.kind !== "send_datagram") continue;
    if (each.to === before) return true;
    before = each.to;
  }
  return false;
}
