/**
 * Loads a custom protocol: validates the exports of a `--cast` file and fills in defaults. `docs/dev/own-protocol.md`
 * documents this API.
 */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import { generateGenericFaults } from "../../scenarios/generators/faults/generic-faults.ts";
import { isLikelyTypo } from "../../scenarios/script/typo-match.ts";
import { actionOfVerb, type Script } from "../../scenarios/script/script.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import { validatedRoutine } from "./custom-storage.ts";
import { filterForProtocol } from "./script-filter.ts";
import {
  ALWAYS_DUE,
  callUserCode,
  ProtocolApiError,
  type CustomInvariants,
  withErrorLocation,
  throwApiError,
  describeUserValue,
} from "./custom-invariants.ts";
import type { ProtocolUnderTest, NodeSpec } from "./protocol-interface.ts";
import { runScript } from "../run.ts";
import { DEFAULT_CLUSTER } from "../../scenarios/script/cluster-grammar.ts";

/** The object that a custom protocol's `node` returns. It may have extra fields for `check` and `atEnd` to inspect. */
export type CustomProcess = Pick<Process, "machine"> & Partial<Process>;
export type CustomProtocol<Server extends CustomProcess> = Partial<
  Omit<ProtocolUnderTest, "node" | "own">
> & {
  node(spec: NodeSpec, start: Start): Server;
};

export type LoadedProtocol = {
  readonly cast: ProtocolUnderTest;
  readonly suited: (script: Script) => Script;
};
type Exports = Readonly<Record<string, unknown>>;

const OPTIONAL_EXPORTS = ["suited", "check", "atEnd"] as const;
const WAKES_MAX = 1_000; // number of consecutive, immediately due timers that counts as a busy loop

/** Returns an effect that logs a trace event, which causal traces print and summaries count. */
export function mark(name: string, fields: TraceFields = {}): Effect {
  return { kind: "trace", mark: name, fields } as Effect;
}

/** Returns a message if the error was caused by a misuse of the `--cast` API, or null for any other error. */
export function describeApiMisuse(error: unknown, cast: ProtocolUnderTest | null): string | null {
  if (error instanceof ProtocolApiError) return error.message;
  // The driver throws this error when it gets an effect of an unknown kind.
  const [, effect] = /outside its union: (.*)/.exec(cast?.own === undefined ? "" : String(error)) ?? [];
  return effect === undefined ? null : `${effect} is not an effect in kernel/boundary/effect.ts`;
}

/**
 * Builds the protocol under test from the exports of a `--cast` file.
 *
 * @throws Mistake
 */
export function playedOf(file: Exports): LoadedProtocol {
  const userProtocol = file["cast"] as CustomProtocol<CustomProcess> | null | undefined;
  if (typeof userProtocol?.node !== "function") throw new ProtocolApiError("`cast` has no function `node`");
  const { suited = (script) => script, ...invariants } = functionsOf(file, userProtocol);
  const { client, observe = () => [], speaks = false } = userProtocol;
  if (client === undefined && invariants.check === undefined && invariants.atEnd === undefined)
    throw new ProtocolApiError(
      "there is nothing to check: export `check` or `atEnd`, or give `cast` a `client`",
    );
  const returned = new WeakMap<Machine, unknown>();
  let hasDisk: boolean | null = null;
  const baseProtocol: ProtocolUnderTest = {
    ...userProtocol,
    speaks,
    observe,
    client: client ?? (() => throwApiError("the script has an upload, but `cast` has no `client`")),
    node(spec, start) {
      const server = callUserCode("`node`", () => userProtocol.node(spec, start));
      const process = wrapProcess(server, speaks);
      hasDisk ||= server.programOf !== undefined;
      returned.set(process.machine, server);
      return process;
    },
  };
  const hasUploads = client !== undefined;
  function applyUserFilter(script: Script): Script {
    const filtered = callUserCode("`suited`", () => suited(script));
    const isScript = Array.isArray(filtered?.lines) && filtered.cluster !== undefined;
    return isScript
      ? filtered
      : throwApiError(
          `\`suited\` returns ${describeUserValue(filtered)}: return a script, like { ...script, lines }`,
        );
  }
  return {
    cast: {
      ...baseProtocol,
      own: { ...invariants, hasUploads, returnedFor: (machine) => returned.get(machine) },
    },
    suited(script) {
      // Start a server once, because only the result of `node` shows whether the protocol uses a disk.
      if (hasDisk === null) runScript({ seed: 0, cluster: DEFAULT_CLUSTER, lines: [] }, baseProtocol);
      const capabilities = {
        uploads: hasUploads,
        disk: hasDisk === true,
        end: invariants.atEnd !== undefined,
      };
      if (speaks) return applyUserFilter(script);
      const withUploads = hasUploads
        ? applyUserFilter(filterForProtocol(script, baseProtocol, capabilities))
        : null;
      if (withUploads?.lines.some(({ verb }) => actionOfVerb(verb).kind === "upload") === true)
        return withUploads;
      const lines = [...script.lines, ...generateGenericFaults(script)];
      return applyUserFilter(
        filterForProtocol({ ...script, lines }, baseProtocol, { ...capabilities, uploads: false }),
      );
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
): Pick<CustomInvariants, "check" | "atEnd"> & Partial<Pick<LoadedProtocol, "suited">> {
  for (const name of OPTIONAL_EXPORTS) {
    if (name in cast) throwApiError(`\`${name}\` is a field of \`cast\`: export it separately`);
    if (name in file && typeof file[name] !== "function")
      throwApiError(`\`${name}\` is ${describeUserValue(file[name])}, not a function`);
    if (name in file) continue;
    const isSimilar = (each: string): boolean =>
      isLikelyTypo(each.replaceAll("_", "").toLowerCase(), name.toLowerCase()) ||
      new RegExp(`^${name}[A-Z_]`).test(each);
    const similar = Object.keys(file).find(isSimilar);
    if (similar !== undefined) throwApiError(`it exports \`${similar}\`: rename it to \`${name}\``);
    const field = Object.keys(cast).find(isSimilar);
    if (field !== undefined)
      throwApiError(`\`${field}\` is a field of \`cast\`: export \`${name}\` separately`);
  }
  return Object.fromEntries(OPTIONAL_EXPORTS.flatMap((name) => (name in file ? [[name, file[name]]] : [])));
}

function wrapProcess(server: CustomProcess, speaks: boolean): Process {
  const machine = server?.machine;
  if (typeof machine?.step !== "function" || typeof machine.wakeAt !== "function")
    throwApiError(`\`node\` returns ${describeUserValue(server)}: return { machine: { step, wakeAt } }`);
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
        throwApiError("a server emits the effect `disk`, but `node` returns no `programOf`");
      return speaks ? programOf(request) : validatedRoutine(programOf, request);
    },
    machine: {
      step(event, now) {
        const effects = validateEffects(withErrorLocation(() => machine.step(event, now)));
        steppedAt = now.mono;
        return event.kind === "wake" && ++wakes === WAKES_MAX ? [...effects, mark(ALWAYS_DUE)] : effects;
      },
      wakeAt() {
        const at = callUserCode("`wakeAt`", () => machine.wakeAt());
        const isTime = typeof at === "number" && !Number.isNaN(at);
        if (isTime && at > steppedAt) wakes = 0;
        return isTime
          ? at
          : throwApiError(
              `\`wakeAt\` returns ${describeUserValue(at)}: return a time of now.mono, or Infinity`,
            );
      },
    },
  };
}

function validateEffects(effects: readonly Effect[]): readonly Effect[] {
  const isList: boolean = Array.isArray(effects);
  if (!isList) throwApiError(`\`step\` returns ${describeUserValue(effects)}: return an array of effects`);
  for (const effect of effects) {
    if (typeof effect?.kind !== "string")
      throwApiError(`\`step\` returns the effect ${describeUserValue(effect)}, which has no \`kind\``);
    if (effect.kind === "trace" && typeof effect.fields !== "object")
      throwApiError(`the mark ${effect.mark} has no \`fields\``);
    if (effect.kind === "disk" && typeof effect.request?.kind !== "string")
      throwApiError("`disk` needs a `request` with a `kind`");
    if (
      effect.kind === "send_datagram" &&
      !(typeof effect.to === "string" && effect.to.includes(":") && effect.bytes instanceof Uint8Array)
    )
      throwApiError("`send_datagram` needs an address of `spec.peers` as `to`, and a Uint8Array as `bytes`");
  }
  return effects;
}
