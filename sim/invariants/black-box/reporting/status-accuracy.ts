/**
 * Compares a server's status pages and metrics with its observed disk, downloads and configuration.
 *
 * The pages may be read at any moment, as an operator would read them.
 */
import { parseRfc3339 } from "../../../../kernel/core/base/rfc3339.ts";
import type { Metric } from "../../../../kernel/server/monitoring/status/status.ts";

/** The real state of a server, as the oracle knows it. */
export type ExpectedServerState = {
  readonly host: string;
  /** By path: the images that the tree on disk matches. The list is empty if there is no tree. */
  readonly served: ReadonlyMap<string, readonly string[]>;
  /** By path: the image that the server is downloading. */
  readonly fetched: ReadonlyMap<string, string>;
  /** True if no operation is modifying the server's disk. */
  readonly isStable: boolean;
  /**
   * The configured directory keys, or null after a configuration change, because a new directory is scanned before it
   * is served.
   */
  readonly keys: readonly string[] | null;
};

export type StatusPageReader = (path: string) => unknown;

/** Describes the first error on a server's status pages, or returns null if they are correct. */
export function findStatusError(expectedState: ExpectedServerState, page: StatusPageReader): string | null {
  const { host, served, fetched, isStable, keys } = expectedState;
  const downloading = entriesOf(page("/downloading/"));
  for (const [path, record] of downloading) {
    const [image, expected] = [stringField(record, "image_id"), fetched.get(path)];
    if (image !== expected)
      return `${host} reports a download of ${abbreviate(image)} to ${path}, expected ${abbreviate(expected)}`;
    const committed = stringField((record["committed"] ?? {}) as JsonRecord, "image");
    if (isStable && committed !== undefined && served.get(path)?.includes(committed) !== true)
      return `${host} wrongly reports ${abbreviate(committed)} as committed at ${path} during a download`;
  }
  const unreported = [...fetched.keys()].find((path) => !downloading.has(path));
  if (unreported !== undefined) return `${host} is downloading ${unreported}, but does not report it`;
  const overview = page("/overview/") as JsonRecord;
  if (overview["downloads"] !== fetched.size)
    return `${host} is downloading ${fetched.size} images, but its dashboard data reports ${String(overview["downloads"])}`;
  const metrics = page("/metrics") as readonly Metric[];
  if (metricValue(metrics, "ciruela_downloads") !== fetched.size)
    return `${host} is downloading ${fetched.size} images, but its metrics report ${metricValue(metrics, "ciruela_downloads")}`;
  const lagError =
    findPathsBehindError(downloading, metrics) ??
    findProblemTimeError(page("/status/") as JsonRecord, overview);
  if (lagError !== null) return `${host} ${lagError}`;
  const reportedCounts = [
    /^ciruela_downloads (\d+)$/m.exec(String(page("/metrics as text"))),
    /, downloading (\d+)/.exec(String(page("words for systemd"))) ?? ["", 0],
  ].map((found) => Number(found?.[1]));
  if (reportedCounts.some((count) => count !== fetched.size))
    return `${host} is downloading ${fetched.size} images, but reports ${reportedCounts.join(" and ")} to monitoring and to systemd`;
  const configs = [...entriesOf(page("/configs/")).keys()];
  if (keys !== null && configs.join() !== keys.join())
    return `${host} wrongly reports its base directories as ${configs.join(", ")}`;
  if (!isStable) return null;
  for (const [path, images] of served) {
    const end = path.lastIndexOf("/");
    const listed = entriesOf(page(`/list-dir${path.slice(0, end)}`)).get(path.slice(end + 1));
    const image = listed === undefined ? undefined : stringField(listed, "image");
    if (image === undefined ? images.length > 0 : image !== fetched.get(path) && !images.includes(image))
      return `${host} lists ${abbreviate(image)} at ${path}, but has ${images.map(abbreviate).join(" or ") || "nothing"}`;
  }
  if (fetched.size === 0) {
    const versions = entriesOf(overview["all"]);
    for (const [path, images] of served) {
      const image = stringField(versions.get(path) ?? {}, "image");
      if (image === undefined ? images.length > 0 : !images.includes(image))
        return `${host} wrongly reports ${abbreviate(image)} at ${path} in its dashboard data`;
    }
    if (JSON.stringify(overview["all"]) !== JSON.stringify(overview["paths"]))
      return `${host} reports different versions for a single path than in the full listing`;
    const wrong = findLastChangeError(page, metrics);
    if (wrong !== null) return `${host} ${wrong}`;
  }
  for (const [base, scan] of entriesOf(page("/base-dirs/"))) {
    const { size } = entriesOf(page(`/list-dir${base}`));
    if (scan["num_subdirs"] !== size)
      return `${host} counts ${String(scan["num_subdirs"])} images in ${base}, but lists ${size}`;
  }
  return null;
}

/** Checks that `ciruela_paths_behind` counts every download that is not waiting for another server. */
function findPathsBehindError(
  downloading: ReadonlyMap<string, JsonRecord>,
  metrics: readonly Metric[],
): string | null {
  const due = [...downloading].filter(
    ([, record]) => (record["waits_for"] as readonly unknown[]).length === 0,
  );
  for (const { labels, value } of metrics.find(({ name }) => name === "ciruela_paths_behind")?.samples ??
    []) {
    const { length } = due.filter(([path]) => path.startsWith(`${labels["directory"]}/`));
    if (value < length)
      return `is downloading ${length} images to ${labels["directory"]}, but counts ${value} as behind`;
  }
  return null;
}

/** Checks that each problem has a start time, and that the status page and the dashboard agree on it. */
function findProblemTimeError(status: JsonRecord, overview: JsonRecord): string | null {
  if (status["run"] === undefined) return null; // a 0.6.12 server does not report problems
  const rowsOf = (page: JsonRecord): readonly JsonRecord[] => page["problems"] as readonly JsonRecord[];
  const times = new Map(rowsOf(status).map((row) => [row["about"], stringField(row, "since")]));
  const wrong = rowsOf(overview).find(
    (row) =>
      parseRfc3339(stringField(row, "since") ?? "") === null || times.get(row["about"]) !== row["since"],
  );
  return wrong === undefined ? null : `reports no start time for the problem ${String(wrong["about"])}`;
}

/** Checks that the last-change metric of each directory equals the time of its newest signature. */
function findLastChangeError(page: StatusPageReader, metrics: readonly Metric[]): string | null {
  const newest = new Map<string, number>();
  for (const base of entriesOf(page("/base-dirs/")).keys()) {
    const key = `/${base.split("/")[1]}`;
    for (const { signatures } of entriesOf(page(`/list-dir${base}`)).values())
      for (const { timestamp } of signatures as readonly { readonly timestamp: string }[])
        newest.set(key, Math.max(newest.get(key) ?? 0, (parseRfc3339(timestamp) ?? 0) / 1_000));
  }
  const changes = metrics.find(({ name }) => name === "ciruela_last_change_timestamp_seconds")?.samples ?? [];
  const wrong = changes.find(({ labels, value }) => value !== (newest.get(labels["directory"] ?? "") ?? 0));
  return wrong === undefined
    ? null
    : `has a newest image in ${wrong.labels["directory"]} that disagrees with its metric, ${wrong.value}`;
}

function metricValue(metrics: readonly Metric[], name: string): number | undefined {
  return metrics.find((each) => each.name === name)?.samples[0]?.value;
}

type JsonRecord = Readonly<Record<string, unknown>>;

function entriesOf(page: unknown): ReadonlyMap<string, JsonRecord> {
  return new Map(Object.entries((page ?? {}) as Record<string, JsonRecord>));
}

function stringField(record: JsonRecord, name: string): string | undefined {
  const value = record[name];
  return typeof value === "string" ? value : undefined;
}

function abbreviate(image: string | undefined): string {
  return image === undefined ? "nothing" : image.slice(0, 8);
}
