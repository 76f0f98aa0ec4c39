/**
 * Bad ends need a cause. A server works on each upload that it accepts. It gives one up, and a client fails, only for something that
 * has happened.
 */
import { UPLOADER_DEFAULTS } from "../../kernel/client/uploader.ts";
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import type { VPath } from "../../kernel/ids.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Report } from "../../kernel/report.ts";
import { Violation } from "../oracle/oracle.ts";
import type { ClientSpec } from "../run/participants.ts";
import { imageAt } from "../run/histories.ts";
import type { Verb } from "../script/script.ts";
import type { Host } from "../world/host-types.ts";
import { MILLISECOND } from "../world/timeline.ts";
import {
  type Cause,
  entryAt,
  failsAfter,
  type Has,
  hasOnly,
  signersOf,
  OF_DISK,
  OF_LIES,
  type Watched,
  type Watcher,
} from "./watcher.ts";

/** A receipt does not make up for these: the server has a newer version, or does not take this signature. */
const LASTING = /newer|older|taken_back|canary|signature|removed|append_only|future/;
/** After these a client may not learn of each server, or not get its index. */
const UNCONFIRMABLE: readonly Cause[] = ["leave", "join", "peers", "names", "speak", "clone", ...OF_DISK];
/** Of a bound of time: clocks may be fast. */
const SHARE = 0.9;
const NO_SOURCE: readonly string[] = ["cluster_abort_no_file_source", "cant_fetch_index"];
/** Time in which a server finds that no source has the data, if all its peers respond. */
const SOURCELESS_MS = 15_000;
/** Minimum time before such a download is aborted, so that gossip can announce a source. */
const SHORTAGE_ABORT_MS = 3_000;
const HARMLESS_TO_NETWORK: readonly Verb["kind"][] = [
  "upload",
  "read",
  "look",
  "rot",
  "edit",
  "restart",
  "reload",
  "run",
];

/** What a client has told its user of its servers. */
type Told = {
  /** By server, the reason of each refusal that no receipt has made up for. */
  readonly refusals: Map<string, string>;
  /** Servers with a refusal that ends the upload badly, and those with a receipt. */
  readonly fatal: Set<string>;
  readonly received: Set<string>;
  readonly accepted: Set<string>;
  /** A server has said itself that it has the image. */
  isDirect: boolean;
};

function isComing(host: Host, path: string, image: string): boolean {
  const { committed, promised } = entryAt(host.inspect(), path);
  return committed === image || promised === image;
}

export function watchEndings(cluster: Watched, has: Has): Watcher {
  if (has("*", ...OF_LIES)) return {};
  const { script, world, nodes } = cluster;
  const { abandonMs, indexFetchMs } = { ...DEFAULT_LIMITS, ...script.cluster.limits };
  const startedAt = new Map<string, number>();
  const told = new Map<string, Told>();
  /** Each server has one address and one machine id. */
  const areKnown = !has("*", "clone", "names", "speak");

  const isResponsive =
    hasOnly(script, HARMLESS_TO_NETWORK) &&
    script.cluster.uploadRate === undefined &&
    script.cluster.downloadRate === undefined &&
    nodes.size <= 3;
  const lastRestartAt = Math.max(
    0,
    ...script.lines.filter(({ verb }) => verb.kind === "restart").map(({ at }) => at),
  );

  /** @param ms  since the download began */
  function isFounded(host: string, reason: string, ms: number): boolean {
    if (reason === "cluster_abort_no_file_source") return ms >= abandonMs * SHARE;
    if (reason === "cant_fetch_index") return ms >= Math.min(abandonMs, indexFetchMs) * SHARE;
    if (reason === "no_config") return has(host, "reload");
    if (reason === "check_changed") return has(host, ...OF_DISK);
    if (reason.startsWith("check_")) return script.cluster.hooks !== undefined;
    if (reason === "canary_failed" || reason === "index_not_text") return true;
    return has(host, ...OF_DISK, "space", "config", "reload");
  }

  /** Clients that upload an image without having all of its files. */
  function partialUploaders(path: string, image: string): readonly ClientSpec[] {
    return signersOf(cluster, path, image).filter(({ known, part }) => known !== null || part !== null);
  }

  /** A server may abort early if the uploader relies on data of the servers, and none of them has an intact copy of the image. */
  function isShortage(path: string, image: string, reason: string, ms: number): boolean {
    if (!NO_SOURCE.includes(reason) || ms < SHORTAGE_ABORT_MS * SHARE) return false;
    const holders = [...nodes.keys()].filter((server) => {
      const state: Partial<NodeState> | null = world.host(server)?.inspect() ?? null;
      const retained = state?.history?.kept.get(path as VPath) ?? [];
      return (
        entryAt(state, path).committed === image || retained.some(({ version }) => version.image === image)
      );
    });
    return (
      partialUploaders(path, image).length > 0 &&
      holders.every((server) => has(server, ...OF_DISK, "config", "reload", "disable"))
    );
  }

  function serverOf(report: Report): string | undefined {
    const all = [...nodes.values()];
    if (report.type === "rejected" || report.type === "accepted")
      return all.find(({ address }) => address === report.host)?.name;
    return "machine" in report ? all.find(({ machine }) => machine === report.machine)?.name : undefined;
  }

  function finished(client: ClientSpec, own: Told, report: Extract<Report, { type: "finished" }>): void {
    const { name, upload } = client;
    const { ok, why, path, image } = report;
    const wrong = (what: string): Violation => new Violation("wrong_status", `${name} reported ${what}`);
    if (why === "rejected" && own.received.size > 0 && own.refusals.size === 0)
      throw wrong("a rejection, but every server that rejected its image now has it");
    const lacking = [...own.fatal].find((server) => !own.received.has(server));
    if (ok && lacking !== undefined && upload.confirm === undefined)
      throw wrong(`success, but ${lacking} rejected its image`);
    // An upload stops waiting for a server that has left the cluster; `membership.ts` checks when it may.
    const open = [...own.accepted].find(
      (server) => !own.received.has(server) && !own.refusals.has(server) && !has(server, "leave"),
    );
    if (
      ok &&
      open !== undefined &&
      upload.confirm === undefined &&
      report.elapsedMs < UPLOADER_DEFAULTS.earlyMs
    )
      throw wrong(`success too early, without a confirmation from ${open}, which accepted its image`);
    const hasFailed = failsAfter(cluster, path, image);
    if (why === "hook" && !hasFailed && script.cluster.hooks?.timeout == null)
      throw wrong("a hook failure, but no hook failed");
    if (ok && hasFailed && own.isDirect && !has("*", ...OF_DISK, "config", "reload", "disable"))
      throw wrong("success, but the after hook failed");
  }

  return {
    // An upload may be given up in the step that accepts it: then the cause of that is judged.
    stepped(host, _, effects) {
      const open = new Map<string, string>();
      for (const effect of effects) {
        if (effect.kind !== "trace") continue;
        const [path, image] = [String(effect.fields["path"]), String(effect.fields["image"])];
        if (effect.mark === "upload_accepted") open.set(path, image);
        if (effect.mark === "download_aborted" && open.get(path) === image) open.delete(path);
      }
      for (const [path, image] of open)
        if (!isComing(host, path, image))
          throw new Violation(
            "promise_lost",
            `${host.name} accepted an image for ${path}, but neither has it nor is downloading it`,
          );
    },
    said({ name }, { mark, path, image, reason }) {
      const [place, now] = [`${name} ${path}`, world.timeline.now()];
      if (mark === "download_started") startedAt.set(place, now);
      if (mark !== "download_aborted") return;
      const ms = (now - (startedAt.get(place) ?? 0)) / MILLISECOND;
      if (!isFounded(name, reason, ms) && !isShortage(path, image, reason, ms))
        throw new Violation(
          "gave_up_early",
          `${name} aborted ${path} as ${reason} after only ${Math.round(ms)} ms`,
        );
    },
    // Where all servers respond, a client that cannot supply the data gets its result soon.
    looked({ name }, state) {
      if (!isResponsive) return;
      for (const { path, promised, phase } of state.downloads.running.values()) {
        const since = Math.max(startedAt.get(`${name} ${path}`) ?? Infinity, lastRestartAt);
        const ms = (world.timeline.now() - since) / MILLISECOND;
        if (ms < SOURCELESS_MS || (phase.kind !== "blocks" && phase.kind !== "asking")) continue;
        const client = partialUploaders(path, promised.image).find((each) => {
          const conns = state.watch.images.get(promised.image)?.size ?? 0;
          return conns > 0 && world.host(each.name)?.state() === "running";
        });
        if (client !== undefined)
          throw new Violation(
            "end_untold",
            `${client.name} has waited ${Math.round(ms)} ms for ${name}, which has no source for ${path}`,
          );
      }
    },
    // It asks each server at least twice a minute.
    rests() {
      if (has("*", ...UNCONFIRMABLE)) return null;
      const waiting = [...cluster.clients.values()].find(
        ({ name, upload: { path, confirm } }) =>
          (confirm === "all" || (confirm ?? Infinity) <= nodes.size) &&
          world.host(name)?.state() === "running" &&
          [...nodes.keys()].every((each) => imageAt(cluster, each, path) === cluster.signedBy(name)?.image),
      );
      if (waiting === undefined) return null;
      return new Violation(
        "client_forgotten",
        `${waiting.name} is still waiting, although every server can confirm its image`,
      );
    },
    reported(client, report) {
      if (!areKnown) return;
      const none = {
        refusals: new Map(),
        fatal: new Set<string>(),
        received: new Set<string>(),
        accepted: new Set<string>(),
        isDirect: false,
      };
      const own: Told = told.get(client.name) ?? none;
      told.set(client.name, own);
      if (report.type === "finished") return finished(client, own, report);
      const server = serverOf(report);
      if (server === undefined) return;
      if (report.type === "rejected" || report.type === "aborted") {
        if (!LASTING.test(own.refusals.get(server) ?? "")) own.refusals.set(server, report.reason);
        if (report.type === "aborted" || report.fatal) own.fatal.add(server);
      }
      if (report.type === "accepted") own.accepted.add(server);
      if (report.type !== "received") return;
      own.received.add(server);
      own.isDirect ||= !report.forwarded;
      if (!LASTING.test(own.refusals.get(server) ?? "")) own.refusals.delete(server);
    },
  };
}
