/**
 * Analyses a recording from a real server: replays it, explains the crash with a causal trace, and collects the last
 * events for the HTML report.
 */
import type { Address, MonoMs } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { RunFailure } from "../run.ts";
import { createCausalTracer, formatCausalTrace } from "../../reports/trace/causal-trace.ts";
import { formatTraceStep } from "../../world/determinism/trace.ts";
import { createBlockIdentifier } from "../../reports/recording/block-identifier.ts";
import {
  createRunRecorder,
  buildRunRecording,
  type RecordedHosts,
} from "../../reports/recording/recorder.ts";
import type { RunRecording } from "../../reports/recording/run-recording.ts";
import { type RecordingChunks, type ReplayResult, replay, type ReplayedStep } from "./replay.ts";
import { ipOf } from "../../world/network/addresses.ts";

export type RecordingAnalysis = {
  readonly replayed: ReplayResult;
  /** The causal trace of the failure, one sentence per line. It is empty if the replay did not fail. */
  readonly causalTrace: readonly string[];
  /** Describes the first step whose effects differ from the recording, or is null if there is none. */
  readonly firstDivergence: string | null;
  readonly recording: RunRecording | null;
};

type Host = ReturnType<RecordedHosts["hosts"]>[number];

const TRACE_EVENTS_MAX = 2_000; // number of final events included in the causal trace
const REPORT_EVENTS_MAX = 4_000;
const NO_DISK: Host["disk"] = { callCount: () => 0, roots: () => [], listDurability: () => [] };

const OWN_ADDRESS = "own:0"; // a placeholder, because a server does not know its own address

/** Replays and analyses a server's recording. If `wantsReport` is true, also collects the data for an HTML report. */
export function analyseRecording(parts: RecordingChunks, wantsReport: boolean): RecordingAnalysis {
  const replayed = replay(parts);
  const { steps, first, failed } = replayed;
  const from = steps - (wantsReport ? REPORT_EVENTS_MAX : TRACE_EVENTS_MAX);
  const begin = first?.mono ?? (0 as MonoMs);
  const [differs] = replayed.divergentSteps;
  const tracer = createCausalTracer();
  const recorder = createRunRecorder(createBlockIdentifier({ lines: [] }), {
    states: wantsReport ? "all" : [],
  });
  const hosts = new Map<string, Host>();
  let firstDivergence: string | null = null;
  let name = "server";
  let time = 0;
  let current: NodeState | null = null;
  recorder.built({ hosts: () => [...hosts.values()] });

  /**
   * Returns the host name for an address, and registers the host on first use. All ports of an IP address count as one
   * host.
   */
  function registerHost(
    address: string,
    nameOf: () => string,
    inspect: () => object | null = () => null,
  ): string {
    const ip = ipOf(address);
    const known = hosts.get(ip);
    if (known !== undefined) return known.name;
    const host = nameOf();
    const endpoint = { address: `${ip}:0` as Address };
    hosts.set(ip, { name: host, station: endpoint, state: () => "running", inspect, disk: NO_DISK });
    return host;
  }

  function senderOf({ event, node }: ReplayedStep): string | null {
    const conn = event.kind === "frame" ? node.connections.conns.get(event.conn) : undefined;
    const from = event.kind === "datagram" ? event.from : conn?.address;
    return from == null ? null : registerHost(from, () => nameAt(node, from));
  }

  replay(parts, (step) => {
    const { number, now, event, effects, node } = step;
    current = node;
    if (hosts.size === 0)
      name = registerHost(
        OWN_ADDRESS,
        () => node.config.hostname || name,
        () => current,
      );
    const sender = senderOf(step);
    time = (now.mono - begin) * 1_000;
    const moment = { step: number, time, host: name, event, effects, cause: 0, id: number };
    if (number === differs) firstDivergence = formatTraceStep(moment);
    if (number <= from) return;
    // The peer's own events are not recorded, so create a synthetic event as the cause of its message.
    const cause = sender === null ? 0 : number - 0.5;
    if (sender !== null)
      tracer.reader.moment?.({ ...moment, host: sender, event: { kind: "wake" }, effects: [], id: cause }, 0);
    tracer.reader.moment?.({ ...moment, cause }, 0);
    if (!wantsReport) return;
    recorder.meet(name);
    recorder.meet(sender);
    recorder.moment(moment);
  });

  const failure: RunFailure | null =
    failed === null
      ? null
      : { code: "machine_failed", detail: `${name}: ${failed.error}`, host: name, step: failed.step, time };
  const { ended } = replayed;
  const noFailureText = `${ended === null ? "the server did not crash" : `the server crashed with: ${ended.error}`}, and the current code does not fail`;
  const run = { script: "", digest: "", steps, time, failure };
  return {
    replayed,
    firstDivergence,
    causalTrace: failure === null ? [] : formatCausalTrace(tracer.explain(failure), failure),
    recording: wantsReport ? buildRunRecording(run, tracer, recorder, noFailureText) : null,
  };
}

/** Returns the name that the server's peer list gives an address, or a generic client name. */
function nameAt(node: NodeState, address: string): string {
  const ip = ipOf(address);
  for (const [listed, { name }] of node.gossip.view.listed) if (ipOf(listed) === ip) return name;
  return `client ${ip}`;
}
