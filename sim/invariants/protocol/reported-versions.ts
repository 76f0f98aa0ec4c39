/** A status page or a watch report names a version as served only if the server's disk has it. Otherwise it says `verifying`, or omits it. */
import { baseOf } from "../../model/configuration.ts";
import { readStatusPage } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { ConnectionFrame } from "../dispatch.ts";
import { cborFieldOf, hexFieldOf, readCborItem } from "../frame-decoder.ts";
import type { InvariantFactory } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { describeDisk, mayReportAsServed, samplePaths } from "./disk-comparison.ts";

type Entry = {
  readonly image?: string | null;
  readonly committed?: Entry | null;
  readonly verifying?: true;
  readonly missing?: true;
  readonly state?: string;
};
type Entries = Readonly<Record<string, Entry | null | undefined>>;

/** Returns the entry for a path on each page that describes one. */
function readEntries(server: Host, path: string): Entries {
  const encoded = encodeURIComponent(path).replaceAll("%2F", "/");
  const base = baseOf(path);
  const read = <Page>(target: string): Partial<Page> => readStatusPage(server, target) ?? {};
  const history = read<{ head: Entry; download: Entry; versions: Entry[] }>(`/history${encoded}/`);
  return {
    "/list-dir/": read<Entries>(`/list-dir${baseOf(encoded)}/`)[path.slice(base.length + 1)],
    "/newest/": read<Entries>(`/newest/?path=${encoded}`)[path],
    "/history/": history.versions?.find(({ state }) => state === "present"),
    "the head of /history/": history.head,
    "the download of /history/": history.download,
    "/confirmation/": read<Entry>(`/confirmation${encoded}/`),
    "/overview/": read<{ paths: Entries }>(`/overview/?path=${encoded}`).paths?.[path],
  };
}

function servedImageIn(entry: Entry | null | undefined): string | null {
  const served = entry?.committed === undefined ? entry : entry.committed;
  return served?.verifying === true || served?.missing === true ? null : (served?.image ?? null);
}

export const truthfulVersions: InvariantFactory = ({ model }) => {
  function check(
    code: "wrong_page" | "watch_unserved",
    host: string,
    path: string,
    image: string | null,
    where: string,
  ): void {
    if (image === null || mayReportAsServed(model, host, path, image)) return;
    throw new Violation(
      code,
      `${host} names ${model.describe(path, image)} at ${path} in ${where}, but has ${describeDisk(model, host, path)}`,
    );
  }

  function checkWatchReport(host: string, { body }: ConnectionFrame): void {
    const bytes = cborFieldOf(body, "report");
    if (!(bytes instanceof Uint8Array)) return;
    const reports = cborFieldOf(readCborItem(bytes), "paths");
    for (const path of model.signatures.keys()) {
      const image = hexFieldOf(cborFieldOf(cborFieldOf(reports, path), "version"), "image");
      check("watch_unserved", host, path, image, "a watch report");
    }
  }

  const sampler = samplePaths(model, (server, path) => {
    for (const [page, entry] of Object.entries(readEntries(server, path)))
      check("wrong_page", server.name, path, servedImageIn(entry), page);
  });
  return {
    onFact: sampler.onFact,
    onStep(host, step) {
      for (const frame of step.sent) if (frame.type === "Watch") checkWatchReport(host.name, frame);
      sampler.onStep(host, step);
    },
  };
};
