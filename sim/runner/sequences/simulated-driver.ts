/** Implements the `commands` line: runs a sequence of operations (`model/commands/`) on the simulated cluster. */
import { byteString } from "../../../kernel/core/base/text.ts";
import { isInManifest } from "../../../kernel/core/index/retain-manifest.ts";
import type { HookEvent } from "../../../kernel/core/model/hook-events.ts";
import { Violation } from "../../invariants/violation.ts";
import type { Files } from "../../model/commands/path-model.ts";
import { runSequence } from "../../model/commands/run-sequence.ts";
import {
  confirmOf,
  heldBuildOf,
  type Waiting,
  type Invocation,
  type RunningCommand,
  type SequenceDriver,
} from "../../model/commands/sequence-driver.ts";
import { parseVerbText } from "../../scenarios/generators/generator-context.ts";
import { type VerbOf, actionOfVerb } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { performAction } from "../faults/perform-action.ts";
import { subtreeAt } from "../observation/inspect-server.ts";
import {
  MISSED_DEADLINE_MS,
  type SimulatedResult,
  startCommand,
  SEQUENCE_PATHS,
  SEQUENCE_KEYS,
} from "./simulated-command.ts";

const POLL_MICROS = 50 * MILLISECOND;
/** The duration of a held hook. The seed decides whether one that outlasts a deadline ends soon after it, or much later. */
const HELD_MICROS = 1_500 * MILLISECOND;
const LONG_OVERRUN_MICROS = 40 * SECOND;
/** A client has read its clock after this time, but has received no response. */
const STARTUP_MICROS = 10;
/** A second person starts at once, or up to 200 ms later, so that the seed decides which steps overlap. */
const [SECOND_START_STEPS, SECOND_START_MICROS] = [21, 500];
/** How long the servers must stay as they are, and how long they may take to get there. */
const STABLE_MICROS = 300 * MILLISECOND;
const TIMEOUT_MICROS = 150 * SECOND;
/** A returning or new server fetches what its peers have within this time, whether it should or not. */
const CATCH_UP_MICROS = 4 * SECOND;
/** The period of `retain` and `expires` is this long for each operation, and once more. */
const OPERATION_MICROS = 8 * SECOND;

export function runCommands(cluster: SimulatedCluster, verb: VerbOf<"commands">): void {
  const [{ operations }, hasServerDown] = [verb, verb.hasServerDown === true];
  const { world, nodes, hookControl, model, script } = cluster;
  const servers = [...nodes.keys()];
  const [last = "", newcomer] = [servers.at(-1), `n${servers.length + 1}`];
  const periodMicros = (operations.length + 1) * OPERATION_MICROS;
  let commands = 0;

  function* sleep(micros: number): Waiting<number, void> {
    yield micros;
  }
  function* until(condition: () => boolean): Waiting<number, void> {
    const deadline = world.timeline.now() + TIMEOUT_MICROS;
    while (!condition() && world.timeline.now() < deadline) yield POLL_MICROS;
  }
  function act(text: string): void {
    world.trace.note(text, "*");
    performAction(cluster, actionOfVerb(parseVerbText(text)));
  }
  function start(
    invocation: Invocation,
    held?: HookEvent,
    dryRun = false,
  ): RunningCommand<number> & { readonly result: SimulatedResult } {
    const client = `c${++commands}`;
    // The seed and the position decide which server the user names.
    const to = [servers[(script.seed + commands) % (servers.length - Number(hasServerDown))] ?? ""];
    const overrun = script.seed % 2 === 0 ? LONG_OVERRUN_MICROS : HELD_MICROS;
    const micros = invocation.missesDeadline ? MISSED_DEADLINE_MS * MILLISECOND + overrun : HELD_MICROS;
    const hold = held && { event: held, micros, build: heldBuildOf(invocation, held), hasStarted: false };
    hookControl.hold = hold ?? null;
    world.trace.note([invocation.command, invocation.path, ...invocation.options].join(" "), client);
    const result = startCommand(cluster, invocation, {
      client,
      to,
      confirm: confirmOf(driver),
      dryRun,
      periodMs: periodMicros / MILLISECOND,
    });
    const hasExited = (): boolean => world.host(client)?.state() === "down";
    return {
      result,
      *reachHook() {
        yield* until(() => hasExited() || hold?.hasStarted === true);
        if (!hasExited()) yield STABLE_MICROS;
        hookControl.hold = null;
        return hasExited() ? result : null;
      },
      signal: (signal) => act(signal === "kill" ? `crash ${client} disk=kept` : `${signal} ${client}`),
      *exit() {
        yield* until(hasExited);
        return result;
      },
    };
  }
  const running = (): readonly Host[] =>
    [...nodes.keys()].flatMap((name) => world.host(name) ?? []).filter((host) => host.state() === "running");

  const driver: SequenceDriver<number> = {
    exemptions: model.exemptions,
    hasCheckHook: Boolean(script.cluster.hooks?.check),
    servers: servers.length,
    hasServerDown,
    needsApproval: (script.cluster.requiredSignatures ?? 1) > 1,
    start,
    *startBeside(invocation) {
      yield (script.seed % SECOND_START_STEPS) ** 2 * SECOND_START_MICROS;
      return start(invocation);
    },
    *startStalled(invocation) {
      const command = start(invocation);
      yield STARTUP_MICROS;
      command.signal("pause");
      yield STABLE_MICROS;
      return command;
    },
    failHooks: (failures) => void (hookControl.failures = failures),
    *previewRollback() {
      const command = start(
        { command: "rollback", path: "site", signer: "owner", options: [] },
        undefined,
        true,
      );
      yield* command.exit();
      const content = model.contentOf(SEQUENCE_PATHS.site, command.result.target ?? "");
      return content && (filesIn(content)["index.html"] ?? "");
    },
    read: () =>
      new Map(
        running().map((host) => {
          const tree = subtreeAt(host, SEQUENCE_PATHS.site);
          return [host.name, tree && filesIn(tree.entries)];
        }),
      ),
    *settle(condition) {
      const isSettled = (): boolean => !running().some((host) => host.isHooking()) && condition();
      yield* until(isSettled);
      yield STABLE_MICROS;
    },
    outlastPeriod: () => sleep(periodMicros + CATCH_UP_MICROS),
    revokeColleague() {
      act(`keys * ${SEQUENCE_KEYS.colleague}=no`);
      return sleep(STABLE_MICROS);
    },
    keepVersions(count) {
      for (const name of nodes.keys()) act(`reload ${name} versions=${count}`);
      return sleep(STABLE_MICROS);
    },
    *changeServers(change) {
      // The servers choose their voters after the first version.
      if (change === "stop") yield CATCH_UP_MICROS;
      act(change === "join" ? `join ${newcomer} peers=${servers.join(",")}` : `${change} ${last}`);
      yield CATCH_UP_MICROS;
    },
    fail(message) {
      throw new Violation("command_unexpected", message);
    },
  };
  act(`keys * ${SEQUENCE_KEYS.approver}=yes`);
  for (const micros of runSequence(driver, operations)) world.runUntil(world.timeline.now() + micros);
}

function filesIn(
  entries: ReadonlyMap<string, { readonly kind: string; readonly bytes?: Uint8Array }>,
): Files {
  return Object.fromEntries(
    [...entries].flatMap(([name, { bytes }]) =>
      bytes === undefined || isInManifest(`/${name}`) ? [] : [[name, byteString(bytes)]],
    ),
  );
}
