/**
 * Loads a custom protocol: validates the exports of a `--cast` file and fills in defaults. `docs/dev/own-protocol.md`
 * documents this API.
 */
import type { Machine } from "../../adapters/port.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { TraceFields } from "../../kernel/log-events.ts";
import { unrestOf } from "../plan/unrest.ts";
import { isNear } from "../script/near.ts";
import { DEFAULT_CLUSTER, deedOf, type Script } from "../script/script.ts";
import type { Process, Start } from "../world/host-types.ts";
import { checkedProgram } from "./own-disk.ts";
import { withOwnLines } from "./own-lines.ts";
import { ALWAYS_DUE, called, Mistake, type OwnPromises, placed, refuse, shown } from "./own-promises.ts";
import type { Cast, NodeSpec } from "./participants.ts";
import { runScript } from "./run.ts";

/** The object that a custom protocol's `node` returns. It may have extra fields for `check` and `atEnd` to inspect. */
export type OwnProcess = Pick<Process, "machine"> & Partial<Process>;
export type OwnCast<Server extends OwnProcess> = Partial<Omit<Cast, "node" | "own">> & {
  node(spec: NodeSpec, start: Start): Server;
};

export type Played = { readonly cast: Cast; readonly suited: (script: Script) => Script };
type Exports = Readonly<Record<string, unknown>>;

const FUNCTIONS = ["suited", "check", "atEnd"] as const;
const WAKES_MAX = 1_000; // number of consecutive, immediately due timers that counts as a busy loop

/** Returns an effect that logs a trace event, which causal traces print and summaries count. */
export function mark(name: string, fields: TraceFields = {}): Effect {
  return { kind: "trace", mark: name, fields } as Effect;
}

/** Returns a message if the error was caused by a misuse of the `--cast` API, or null for any other error. */
export function mistakeIn(error: unknown, cast: Cast | null): string | null {
  if (error instanceof Mistake) return error.message;
  // The driver throws this error when it gets an effect of an unknown kind.
  const [, effect] = /outside its union: (.*)/.exec(cast?.own === undefined ? "" : String(error)) ?? [];
  return effect === undefined ? null : `${effect} is not an effect in kernel/effect.ts`;
}

/**
 * Builds the protocol under test from the exports of a `--cast` file.
 *
 * @throws Mistake
 */
export function playedOf(file: Exports): Played {
  const given = file["cast"] as OwnCast<OwnProcess> | null | undefined;
  if (typeof given?.node !== "function") throw new Mistake("`cast` has no function `node`");
  const { suited = (script) => script, ...promises } = functionsOf(file, given);
  const { client, observe = () => [], speaks = false } = given;
  if (client === undefined && promises.check === undefined && promises.atEnd === undefined)
    throw new Mistake("there is nothing to check: export `check` or `atEnd`, or give `cast` a `client`");
  const returned = new WeakMap<Machine, unknown>();
  let hasDisk: boolean | null = null;
  const plain: Cast = {
    ...given,
    speaks,
    observe,
    client: client ?? (() => refuse("the script has an upload, but `cast` has no `client`")),
    node(spec, start) {
      const server = called("`node`", () => given.node(spec, start));
      const process = processOf(server, speaks);
      hasDisk ||= server.programOf !== undefined;
      returned.set(process.machine, server);
      return process;
    },
  };
  const hasUploads = client !== undefined;
  function suit(script: Script): Script {
    const own = called("`suited`", () => suited(script));
    const isScript = Array.isArray(own?.lines) && own.cluster !== undefined;
    return isScript
      ? own
      : refuse(`\`suited\` returns ${shown(own)}: return a script, like { ...script, lines }`);
  }
  return {
    cast: { ...plain, own: { ...promises, hasUploads, returnedFor: (machine) => returned.get(machine) } },
    suited(script) {
      // Start a server once, because only the result of `node` shows whether the protocol uses a disk.
      if (hasDisk === null) runScript({ seed: 0, cluster: DEFAULT_CLUSTER, lines: [] }, plain);
      const has = { uploads: hasUploads, disk: hasDisk === true, end: promises.atEnd !== undefined };
      if (speaks) return suit(script);
      const withUploads = hasUploads ? suit(withOwnLines(script, plain, has)) : null;
      if (withUploads?.lines.some(({ verb }) => deedOf(verb).kind === "upload") === true) return withUploads;
      const lines = [...script.lines, ...unrestOf(script)];
      return suit(withOwnLines({ ...script, lines }, plain, { ...has, uploads: false }));
    },
  };
}

/**
 * Returns the optional exported functions. Rejects misspelt or misplaced names, because such an invariant would never
 * be checked.
 */
function functionsOf(
  file: Exports,
  cast: object,
): Pick<OwnPromises, "check" | "atEnd"> & Partial<Pick<Played, "suited">> {
  for (const name of FUNCTIONS) {
    if (name in cast) refuse(`\`${name}\` is a field of \`cast\`: export it separately`);
    if (name in file && typeof file[name] !== "function")
      refuse(`\`${name}\` is ${shown(file[name])}, not a function`);
    if (name in file) continue;
    const isAlike = (each: string): boolean =>
      isNear(each.replaceAll("_", "").toLowerCase(), name.toLowerCase()) ||
      new RegExp(`^${name}[A-Z_]`).test(each);
    const alike = Object.keys(file).find(isAlike);
    if (alike !== undefined) refuse(`it exports \`${alike}\`: rename it to \`${name}\``);
    const member = Object.keys(cast).find(isAlike);
    if (member !== undefined) refuse(`\`${member}\` is a field of \`cast\`: export \`${name}\` separately`);
  }
  return Object.fromEntries(FUNCTIONS.flatMap((name) => (name in file ? [[name, file[name]]] : [])));
}

function processOf(server: OwnProcess, speaks: boolean): Process {
  const machine = server?.machine;
  if (typeof machine?.step !== "function" || typeof machine.wakeAt !== "function")
    refuse(`\`node\` returns ${shown(server)}: return { machine: { step, wakeAt } }`);
  const { programOf } = server;
  let steppedAt = -Infinity;
  let wakes = 0;
  return {
    events: [],
    listens: "at_once",
    ...server,
    hasOwnDisk: !speaks,
    programOf(request) {
      if (programOf === undefined)
        refuse("a server emits the effect `disk`, but `node` returns no `programOf`");
      return speaks ? programOf(request) : checkedProgram(programOf, request);
    },
    machine: {
      step(event, now) {
        const effects = effectsOf(placed(() => machine.step(event, now)));
        steppedAt = now.mono;
        return event.kind === "wake" && ++wakes === WAKES_MAX ? [...effects, mark(ALWAYS_DUE)] : effects;
      },
      wakeAt() {
        const at = called("`wakeAt`", () => machine.wakeAt());
        const isTime = typeof at === "number" && !Number.isNaN(at);
        if (isTime && at > steppedAt) wakes = 0;
        return isTime
          ? at
          : refuse(`\`wakeAt\` returns ${shown(at)}: return a time of now.mono, or Infinity`);
      },
    },
  };
}

function effectsOf(effects: readonly Effect[]): readonly Effect[] {
  const isList: boolean = Array.isArray(effects);
  if (!isList) refuse(`\`step\` returns ${shown(effects)}: return an array of effects`);
  for (const effect of effects) {
    if (typeof effect?.kind !== "string")
      refuse(`\`step\` returns the effect ${shown(effect)}, which has no \`kind\``);
    if (effect.kind === "trace" && typeof effect.fields !== "object")
      refuse(`the mark ${effect.mark} has no \`fields\``);
    if (effect.kind === "disk" && typeof effect.request?.kind !== "string")
      refuse("`disk` needs a `request` with a `kind`");
    if (
      effect.kind === "send_datagram" &&
      !(typeof effect.to === "string" && effect.to.includes(":") && effect.bytes instanceof Uint8Array)
    )
      refuse("`send_datagram` needs an address of `spec.peers` as `to`, and a Uint8Array as `bytes`");
  }
  return effects;
}
