/**
 * Stricter checks for fault-free runs: servers announce a new version immediately instead of in the next gossip round,
 * and servers with the same contents do not request each other's listings.
 */
import type { Judge } from "./judge.ts";
import type { Ledger } from "./ledger.ts";
import type { Questions } from "./questions.ts";
import { Violation } from "./violation.ts";

export type Calm = Judge<"said"> & {
  /** Runs the checks at the end of a run. `servers` lists every server. */
  checkAtEnd(servers: readonly string[]): void;
};

type Spread = { readonly path: string; readonly image: string; readonly startedAt: Map<string, number> };

/** Time allowed for the requests, signature verification and upload record. It is far shorter than a gossip round. */
const PROMPT_MICROS = 250_000;
/** Another download that starts this soon after the first one may overtake it, so the latency check is skipped. */
const ALONE_MICROS = 1_000_000;

export function createCalm(ledger: Ledger, questions: Questions): Calm {
  /** When each server started downloading the first uploaded image. */
  let first: Spread | null = null;
  let isAlone = true;

  return {
    said({ host, mark, path, image, time }) {
      if (mark !== "download_started") return;
      if (first === null) first = { path, image, startedAt: new Map() };
      const begun = first.startedAt.values().next().value ?? time;
      if (first.path !== path || first.image !== image) isAlone &&= time - begun > ALONE_MICROS;
      else if (!first.startedAt.has(host)) first.startedAt.set(host, time);
    },
    checkAtEnd(servers) {
      const needless = questions.redundantRequest();
      if (needless !== null) throw new Violation("not_at_rest", needless);
      if (first === null || !isAlone) return;
      const times = [...first.startedAt.values()];
      const [begun = 0] = times;
      const late = servers.find((host) => (first?.startedAt.get(host) ?? Infinity) - begun > PROMPT_MICROS);
      if (late === undefined || ledger.uploadsAt(first.path).length === 0) return;
      throw new Violation(
        "told_late",
        `${late} started downloading ${first.path} later than a notification takes to arrive`,
      );
    },
  };
}
