/** What a recording shows: the story of its end, and all of its last events for a page. */
import type { Address, MonoMs } from "../../kernel/ids.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Failure } from "../run/run.ts";
import { createTeller, printStory } from "../view/story.ts";
import { printMoment } from "../digest/trace.ts";
import { blockNamesOf } from "../view/block-names.ts";
import { createRecorder, recordingOf, type Watched } from "../view/record.ts";
import type { Recording } from "../view/recording.ts";
import { type Parts, type Replayed, replay, type Step } from "./replay.ts";

export type Looked = {
  readonly replayed: Replayed;
  /** Why it ended, a line a sentence; of a server that did not fail, nothing. */
  readonly story: readonly string[];
  /** The first step that wants something else today; null when none does. */
  readonly different: string | null;
  readonly recording: Recording | null;
};

type Host = ReturnType<Watched["hosts"]>[number];

const TOLD_MAX = 2_000; // of the last events
const SHOWN_MAX = 4_000;
const NO_DISK: Host["disk"] = { callCount: () => 0, roots: () => [], layers: () => [] };

const OWN = "own:0"; // no address: what it is heard at is known to others

/** @param shown  a page is wanted as well */
export function look(parts: Parts, shown: boolean): Looked {
  const replayed = replay(parts);
  const { steps, first, failed } = replayed;
  const from = steps - (shown ? SHOWN_MAX : TOLD_MAX);
  const begin = first?.mono ?? (0 as MonoMs);
  const [differs] = replayed.different;
  const teller = createTeller();
  const recorder = createRecorder(blockNamesOf({ lines: [] }), {
    states: shown ? "all" : [],
  });
  const hosts = new Map<string, Host>();
  let different: string | null = null;
  let name = "server";
  let time = 0;
  let current: NodeState | null = null;
  recorder.built({ hosts: () => [...hosts.values()] });

  /** One computer is one of them, whatever its ports. */
  function meet(address: string, nameOf: () => string, inspect: () => object | null = () => null): string {
    const ip = ipOf(address);
    const known = hosts.get(ip);
    if (known !== undefined) return known.name;
    const host = nameOf();
    const station = { address: `${ip}:0` as Address };
    hosts.set(ip, { name: host, station, state: () => "running", inspect, disk: NO_DISK });
    return host;
  }

  function senderOf({ event, node }: Step): string | null {
    const links = node.links.conns;
    const from =
      event.kind === "datagram" ? event.from : event.kind === "frame" ? links.get(event.conn)?.address : null;
    return from === null || from === undefined ? null : meet(from, () => nameAt(node, from));
  }

  replay(parts, (step) => {
    const { number, now, event, effects, node } = step;
    current = node;
    if (hosts.size === 0)
      name = meet(
        OWN,
        () => node.config.hostname || name,
        () => current,
      );
    const sender = senderOf(step);
    time = (now.mono - begin) * 1_000;
    const moment = { step: number, time, host: name, event, effects, cause: 0, id: number };
    if (number === differs) different = printMoment(moment);
    if (number <= from) return;
    // What a peer did to send it is not known: it stands for itself.
    const cause = sender === null ? 0 : number - 0.5;
    if (sender !== null)
      teller.reader.moment?.({ ...moment, host: sender, event: { kind: "wake" }, effects: [], id: cause }, 0);
    teller.reader.moment?.({ ...moment, cause }, 0);
    if (!shown) return;
    recorder.meet(name);
    recorder.meet(sender);
    recorder.moment(moment);
  });

  const failure: Failure | null =
    failed === null
      ? null
      : { code: "machine_failed", detail: `${name}: ${failed.error}`, host: name, step: failed.step, time };
  const { ended } = replayed;
  const calm = `${ended === null ? "the server did not crash" : `the server crashed with: ${ended.error}`}, and the current code does not fail`;
  const run = { script: "", digest: "", steps, time, failure };
  return {
    replayed,
    different,
    story: failure === null ? [] : printStory(teller.tell(failure), failure),
    recording: shown ? recordingOf(run, teller, recorder, calm) : null,
  };
}

/** As its peer list names it. */
function nameAt(node: NodeState, address: string): string {
  const ip = ipOf(address);
  for (const [listed, { name }] of node.gossip.view.listed) if (ipOf(listed) === ip) return name;
  return `client ${ip}`;
}

function ipOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":"));
}
