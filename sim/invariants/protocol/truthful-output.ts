/** A server's logs, counters and status endpoints are well formed, and agree with its traffic and with the model. */
import { all, sum } from "../../../kernel/core/base/iterables.ts";
import type { TransferCounters } from "../../../kernel/storage/disk-requests.ts";
import { baseOf, serves } from "../../model/configuration.ts";
import type { Model } from "../../model/model.ts";
import { readStatusPage, runningStateOf } from "../../runner/observation/inspect-server.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { findBrokenLaw, type Laws } from "../tables.ts";
import { Violation } from "../violation.ts";
import { isOlder } from "../../model/facts.ts";
import { hasFixedLayout, hasFullMesh, hasIntactDisk, hasTrueMessages } from "./preconditions.ts";

/** The bytes that a process has sent as whole blocks, and those that it has logged for its finished downloads. */
type Totals = Record<"served" | "fetched" | "linked", number>;
type Rows = {
  "/list-dir": { readonly image: string };
  "/peers/": { readonly features: readonly string[] | null };
  "/cluster/complete/": readonly (readonly [path: string, image: string])[];
};
type Server = {
  readonly name: string;
  readonly model: Model;
  readonly totals: Totals;
  readonly transfer: TransferCounters;
  readonly metric: (name: string) => number;
  readonly rows: <Page extends keyof Rows>(
    page: Page,
    suffix?: string,
  ) => readonly (readonly [string, Rows[Page]])[];
};

/** The traces that a missing value leaves in a formatted message. */
const MALFORMED_TEXT = /\b(undefined|NaN|Infinity)\b|\[object | null\b|null /;

const nameOf = ({ servers }: Model, id: string): string =>
  [...servers.values()].find(({ machine }) => machine === id)?.name ?? "";

const LAWS: Laws<Server> = {
  "byte counters": ({ totals, metric }) =>
    all(Object.entries(totals), ([kind, bytes]) => metric(`${kind}_bytes_total`) >= bytes),
  "block counters": ({ model, totals, transfer: { served, fetched, reused, linked } }) =>
    totals.served <= served.blocks * model.largestBlockBytes() &&
    linked.bytes <= linked.blocks * model.largestBlockBytes() &&
    fetched.bytes + reused.bytes <= (fetched.blocks + reused.blocks) * model.largestBlockBytes(),
  "number of images": ({ name, model, metric }) =>
    model.config(name).clean !== null ||
    metric("downloads") > 0 ||
    !all(model.host(name).replicas.values(), ({ removing, removed }) => !isOlder(removed, removing)) ||
    metric("images") === sum(model.host(name).replicas.values(), ({ version }) => version !== null),
  listing: ({ name, model, rows, metric }) =>
    model.config(name).clean !== null ||
    metric("downloads") > 0 ||
    all(model.host(name).replicas, ([path, { confirmed, admitted }]) => {
      if (confirmed === null || admitted.length > 1 || !serves(model.config(name), path)) return true;
      return rows("/list-dir", baseOf(path)).some(([, { image }]) => image === confirmed.image);
    }),
  "features of its peers": ({ model, rows }) =>
    all(rows("/peers/"), ([id, { features }]) =>
      all(
        features ?? [],
        (each) => model.servers.get(nameOf(model, id))?.features.some((own) => own === each) === true,
      ),
    ) || !hasFullMesh(model),
  "images of its peers": ({ model, rows }) =>
    all(rows("/cluster/complete/"), ([id, images]) =>
      all(
        images,
        ([path, image]) =>
          model.replica(nameOf(model, id), path).hasServed(image) || !hasIntactDisk(model, nameOf(model, id)),
      ),
    ) || !hasFullMesh(model),
};

export const truthfulOutput: InvariantFactory = ({ model }) => {
  const totalsOf = perProcess((): Totals => ({ served: 0, fetched: 0, linked: 0 }));
  return {
    onLog(host, { mark, fields }) {
      for (const [name, value] of Object.entries(fields))
        if (MALFORMED_TEXT.test(String(value)))
          throw new Violation(
            "wrong_status",
            `${host.name} logged ${mark} with a malformed ${name}: ${value}`,
          );
      if (mark !== "download_done") return;
      for (const kind of ["fetched", "linked"] as const)
        totalsOf(host)[kind] += Number(fields[`${kind}_bytes`]);
    },
    onStep(host, { sent }) {
      for (const { type, body } of sent) {
        const data = type.startsWith("GetBlock") ? cborFieldOf(body, "data") : null;
        if (data instanceof Uint8Array)
          totalsOf(host).served += Number(cborFieldOf(body, "length") ?? data.length);
      }
    },
    onConverged(healthy) {
      const host = healthy.findLast(({ name }) => hasIntactDisk(model, name) && hasFixedLayout(model, name));
      const transfer = host && runningStateOf(host)?.gc.transfer;
      if (host === undefined || transfer === undefined) return;
      const text = String(readStatusPage(host, "/metrics as text"));
      const law = findBrokenLaw(LAWS, {
        name: host.name,
        model,
        transfer,
        totals: totalsOf(host),
        metric: (name) => Number(new RegExp(`^ciruela_${name} (\\d+)$`, "m").exec(text)?.[1]),
        rows: (page, suffix = "") => Object.entries(readStatusPage(host, page + suffix) ?? {}),
      });
      if (law !== undefined && hasTrueMessages(model))
        throw new Violation("wrong_page", `${host.name} reports the wrong ${law}`);
    },
  };
};
