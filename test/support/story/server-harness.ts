/** Harness around the server in a story: tracks its pending requests, and prints the effects that the story watches. */
import type { ConnId } from "../../../kernel/core/model/ids.ts";
import { problemRows } from "../../../kernel/server/monitoring/status/status.ts";
import { BACKGROUND_REQUESTS, type Rig } from "../../unit/kernel/node-rig.ts";
import { type Fields, print, printTime } from "./notation.ts";
import { groupOf, GOSSIP_TOPICS, type DecodedEffect, decodeEffect, subjectOf } from "./topics.ts";

const REQUEST_KINDS = new Set(["disk", "verify", "digest", "run_hook", "systemctl", "dial", "http_get"]);

export class StoryHarness {
  /** The server's requests that have no response yet, oldest first. */
  open: DecodedEffect[] = [];
  /** The watched topics, each with the fields to print. */
  watched = new Map<string, readonly string[]>();
  /** Automatic responses by topic, as set by `always`. */
  readonly always = new Map<string, () => void>();
  /** Commands that run periodically while time passes, as set by `every`. */
  periodic: { readonly everyMs: number; readonly run: () => void } | null = null;
  /** Time elapsed in the current `wait`, or null outside one. */
  waitedMs: number | null = null;
  /** Connections by name, such as `c2` for a client or `n1` for a peer that the server dialled. */
  readonly conns = new Map<string, ConnId>();
  /** Path and image of each request that a client has sent. A request's ID is its position, starting at 1. */
  readonly requests: Fields[] = [];
  /** Block count of each image, as the simulated disk last reported it. */
  readonly blocks = new Map<unknown, number>();
  /**
   * Readable names of stages, derived from their images: `stage-A`, then `stage-A2` for a second stage of the same
   * image.
   */
  readonly stages = new Map<unknown, string>();
  /** Number of effects so far by topic. Gossip is counted only while it is watched. */
  readonly counts = new Map<string, number>();
  #problems = new Map<string, string>();
  readonly rig: Rig;
  readonly #lines: string[];

  constructor(rig: Rig, lines: string[]) {
    this.rig = rig;
    this.#lines = lines;
  }

  output(line: string): void {
    this.#lines.push(this.waitedMs === null ? line : `after ${printTime(this.waitedMs)}: ${line}`);
  }

  print(value: unknown): string {
    return print(value, this.stages);
  }

  /** Processes the effects since the last call, and sends any automatic responses. */
  processEffects(): void {
    for (const effect of this.rig.all.splice(0)) {
      // Skip unwatched gossip, which makes up most effects and is slow to decode.
      if (effect.kind === "send_datagram" && !GOSSIP_TOPICS.some((topic) => this.watched.has(topic)))
        continue;
      const decoded = decodeEffect(effect, (other) => this.#nameOf(other));
      this.counts.set(decoded.topic, (this.counts.get(decoded.topic) ?? 0) + 1);
      const isRequest =
        decoded.topic === "answer" ? false : decoded.id !== undefined || REQUEST_KINDS.has(effect.kind);
      if (isRequest && !BACKGROUND_REQUESTS.includes(decoded.topic)) this.open.push(decoded);
      if (effect.kind === "dial") this.conns.set(this.#nameOf(effect.address), effect.conn);
      if (decoded.topic === "put_promise" || decoded.topic === "remove") this.#nameStage(decoded.fields);
      if (this.watched.has(decoded.topic) || this.watched.has(groupOf(decoded)))
        this.output(this.lineOf(decoded));
    }
    this.rig.pending.length = 0;
    if (this.watched.has("problems")) this.#compareProblems();
    const due = this.open.find(({ topic }) => this.always.has(topic));
    if (due === undefined) return;
    this.always.get(due.topic)?.();
    this.processEffects();
  }

  /** Removes and returns the oldest pending request of a topic, so that the caller can respond to it. */
  take(topic: unknown): DecodedEffect {
    const at = this.open.findIndex((each) => each.topic === topic);
    if (at >= 0) return this.open.splice(at, 1)[0]!;
    throw new Error(
      `the server has not requested ${String(topic)}; open: ${this.open.map((each) => each.topic).join(", ") || "nothing"}`,
    );
  }

  hasAttempts(topic: unknown): boolean {
    return this.open.some((each) => each.topic === topic);
  }

  lineOf(decoded: DecodedEffect): string {
    const upload = decoded.topic === "answer" ? this.requests[(decoded.id ?? 0) - 1] : {};
    const subject = subjectOf({ ...decoded, fields: { ...decoded.fields, ...upload } }).map((each) =>
      this.print(each),
    );
    const fields = (this.watched.get(decoded.topic) ?? []).map((name) =>
      decoded.fields[name] === undefined ? `(no ${name})` : `${name}=${this.print(decoded.fields[name])}`,
    );
    return [decoded.prefix, ...subject, ...fields].join(" ");
  }

  #nameOf(other: number | string): string {
    if (typeof other === "string") return other.replace(/^10\.0\.0\.(\d+):\d+$/, "n$1");
    return [...this.conns].find(([, conn]) => conn === other)?.[0] ?? "a closed connection";
  }

  #nameStage({ stage, state, floor }: Fields): void {
    if (this.stages.has(stage)) return;
    const name = `stage-${this.print(((state ?? floor) as Fields)["image"])}`;
    const before = [...this.stages.values()].filter((each) => each.startsWith(name)).length;
    this.stages.set(stage, before === 0 ? name : `${name}${before + 1}`);
  }

  #compareProblems(): void {
    const hasText = this.watched.get("problems")?.includes("what");
    const now = new Map(problemRows(this.rig.node).map(({ about, what }) => [about, what]));
    for (const about of this.#problems.keys()) if (!now.has(about)) this.output(`problem over: ${about}`);
    for (const [about, what] of now) {
      if (hasText && this.#problems.get(about) !== what) this.output(`problem: ${about}: ${what}`);
      else if (!this.#problems.has(about)) this.output(`problem: ${about}`);
    }
    this.#problems = now;
  }
}
