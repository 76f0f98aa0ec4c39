/** The server of a story: what it has asked and still waits for, and the lines that the story watches. */
import type { ConnId } from "../../../kernel/ids.ts";
import { problemRows } from "../../../kernel/status.ts";
import type { Rig } from "../rig.ts";
import { type Fields, print, printTime } from "./notation.ts";
import { groupOf, PACKETS, type Said, saidBy, subjectOf } from "./topics.ts";

const QUESTIONS = new Set(["disk", "verify", "digest", "run_hook", "dial", "http_get"]);

export class Scene {
  /** Questions of the server without an answer, the oldest first. */
  open: Said[] = [];
  /** Topics, each with the members that are printed. */
  watched = new Map<string, readonly string[]>();
  /** Answers that are given at once, by topic. */
  readonly always = new Map<string, () => void>();
  /** What happens again and again while time passes. */
  routine: { readonly everyMs: number; readonly run: () => void } | null = null;
  /** Null outside a `wait`. */
  waitedMs: number | null = null;
  /** Connections by their names: `c2` of a client, `n1` of a peer that the server has dialled. */
  readonly conns = new Map<string, ConnId>();
  /** Path and image of each request that a client has sent; the id of a request is its position, from 1 on. */
  readonly requests: Fields[] = [];
  /** Of each image, as the disk has told it. */
  readonly blocks = new Map<unknown, number>();
  /** A stage is named after its image: `stage-A`, and the second of the same image `stage-A2`. */
  readonly stages = new Map<unknown, string>();
  /** How many effects of each topic there were, but for gossip. */
  readonly counts = new Map<string, number>();
  #problems = new Map<string, string>();
  readonly rig: Rig;
  readonly #lines: string[];

  constructor(rig: Rig, lines: string[]) {
    this.rig = rig;
    this.#lines = lines;
  }

  say(line: string): void {
    this.#lines.push(this.waitedMs === null ? line : `after ${printTime(this.waitedMs)}: ${line}`);
  }

  print(value: unknown): string {
    return print(value, this.stages);
  }

  /** Takes in the effects since the last call, and gives the answers that are always given. */
  listen(): void {
    for (const effect of this.rig.all.splice(0)) {
      if (effect.kind === "send_datagram" && !PACKETS.some((topic) => this.watched.has(topic))) continue; // most effects, and slow to decode
      const said = saidBy(effect, (other) => this.#nameOf(other));
      this.counts.set(said.topic, (this.counts.get(said.topic) ?? 0) + 1);
      const isQuestion =
        said.topic === "answer" ? false : said.id !== undefined || QUESTIONS.has(effect.kind);
      if (isQuestion && said.topic !== "save_time") this.open.push(said);
      if (effect.kind === "dial") this.conns.set(this.#nameOf(effect.address), effect.conn);
      if (said.topic === "put_promise" || said.topic === "remove") this.#nameStage(said.fields);
      if (this.watched.has(said.topic) || this.watched.has(groupOf(said))) this.say(this.lineOf(said));
    }
    this.rig.pending.length = 0;
    if (this.watched.has("problems")) this.#compareProblems();
    const due = this.open.find(({ topic }) => this.always.has(topic));
    if (due === undefined) return;
    this.always.get(due.topic)?.();
    this.listen();
  }

  /** The oldest open question of a topic, which is answered now. */
  take(topic: unknown): Said {
    const at = this.open.findIndex((each) => each.topic === topic);
    if (at >= 0) return this.open.splice(at, 1)[0]!;
    throw new Error(
      `the server has not asked for ${String(topic)}; open: ${this.open.map((each) => each.topic).join(", ") || "nothing"}`,
    );
  }

  isOpen(topic: unknown): boolean {
    return this.open.some((each) => each.topic === topic);
  }

  lineOf(said: Said): string {
    const upload = said.topic === "answer" ? this.requests[(said.id ?? 0) - 1] : {};
    const subject = subjectOf({ ...said, fields: { ...said.fields, ...upload } }).map((each) =>
      this.print(each),
    );
    const members = (this.watched.get(said.topic) ?? []).map((name) =>
      said.fields[name] === undefined ? `(no ${name})` : `${name}=${this.print(said.fields[name])}`,
    );
    return [said.head, ...subject, ...members].join(" ");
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
    for (const about of this.#problems.keys()) if (!now.has(about)) this.say(`problem over: ${about}`);
    for (const [about, what] of now) {
      if (hasText && this.#problems.get(about) !== what) this.say(`problem: ${about}: ${what}`);
      else if (!this.#problems.has(about)) this.say(`problem: ${about}`);
    }
    this.#problems = now;
  }
}
