/**
 * Checks that every failed upload has a cause. A server must work on each upload that it accepts, and may abort it only
 * for a real reason. A client's result must match the reports that it received.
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

/**
 * Rejection reasons that a later receipt does not cancel: the server has a newer version, or does not accept this
 * signature.
 */
const LASTING = /newer|older|taken_back|canary|signature|removed|append_only|future/;
/** Faults after which a client may be unable to discover every server, or to fetch its index. */
const UNCONFIRMABLE: readonly Cause[] = ["leave", "join", "peers", "names", "speak", "clone", ...OF_DISK];
/** Fraction of a timeout that the checker relies on, because a server's clock may run fast. */
const SHARE = 0.9;
const NO_SOURCE: readonly string[] = ["cluster_abort_no_file_source", "cant_fetch_index"];
/** Time within which a server must find that no source has the data, if all its peers respond. */
const SOURCELESS_MS = 15_000;
/** Minimum time before a download without a source is aborted, so that gossip can still announce one. */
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

/** The per-server results that a client has reported to its user. */
type Told = {
  /** By server: the reason of each rejection that no later receipt has cancelled. */
  readonly rejections: Map<string, string>;
  /** Servers whose rejection or abort makes the upload fail, and (in `received`) servers that sent a receipt. */
  readonly fatal: Set<string>;
  readonly received: Set<string>;
  readonly accepted: Set<string>;
  /** True if some receipt came directly from its server instead of being forwarded. */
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
  /** True if each server has exactly one address and a unique machine ID. */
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

  /** Returns true if the script justifies aborting a download for this reason, `ms` milliseconds after it started. */
  function isFounded(host: string, reason: string, ms: number): boolean {
    if (reason === "cluster_abort_no_file_source") return ms >= abandonMs * SHARE;
    if (reason === "cant_fetch_index") return ms >= Math.min(abandonMs, indexFetchMs) * SHARE;
    if (reason === "no_config") return has(host, "reload");
    if (reason === "check_changed") return has(host, ...OF_DISK);
    if (reason.startsWith("check_")) return script.cluster.hooks !== undefined;
    if (reason === "canary_failed" || reason === "index_not_text") return true;
    return has(host, ...OF_DISK, "space", "config", "reload");
  }

  /** Returns the clients that upload an image without having all of its files. */
  function partialUploaders(path: string, image: string): readonly ClientSpec[] {
    return signersOf(cluster, path, image).filter(({ known, part }) => known !== null || part !== null);
  }

  /**
   * Returns true if an early abort is justified: the uploader relies on data from the servers, and none of them has an
   * intact copy.
   */
  function isShortage(path: string, image: string, reason: string, ms: number): boolean {
    if (!NO_SOURCE.includes(reason) || ms < SHORTAGE_ABORT_MS * SHARE) return false;
    const holders = [...nodes.keys()].filter((server) => {
      const state: Partial<NodeState> | null = world.host(server)?.inspect() ?? null;
      const retained = state?.history?.retained.get(path as VPath) ?? [];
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
    if (why === "rejected" && own.received.size > 0 && own.rejections.size === 0)
      throw wrong("a rejection, but every server that rejected its image now has it");
    const lacking = [...own.fatal].find((server) => !own.received.has(server));
    if (ok && lacking !== undefined && upload.confirm === undefined)
      throw wrong(`success, but ${lacking} rejected its image`);
    // Exempt servers that have left the cluster, because a client stops waiting for them. `membership.ts` checks that
    // case.
    const open = [...own.accepted].find(
      (server) => !own.received.has(server) && !own.rejections.has(server) && !has(server, "leave"),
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
    // A server may abort an upload in the step that accepts it. The reason for that abort is checked separately.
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
    // If all servers respond, a client that cannot supply the data must get its result promptly.
    polled({ name }, state) {
      if (!isResponsive) return;
      for (const { path, pending: promised, phase } of state.downloads.running.values()) {
        const since = Math.max(startedAt.get(`${name} ${path}`) ?? Infinity, lastRestartAt);
        const ms = (world.timeline.now() - since) / MILLISECOND;
        if (ms < SOURCELESS_MS || (phase.kind !== "blocks" && phase.kind !== "asking")) continue;
        const client = partialUploaders(path, promised.image).find((each) => {
          const conns = state.receipts.images.get(promised.image)?.size ?? 0;
          return conns > 0 && world.host(each.name)?.state() === "running";
        });
        if (client !== undefined)
          throw new Violation(
            "end_untold",
            `${client.name} has waited ${Math.round(ms)} ms for ${name}, which has no source for ${path}`,
          );
      }
    },
    // A client with `--confirm` polls each server at least twice a minute, so it must have exited by now.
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
        rejections: new Map(),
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
        if (!LASTING.test(own.rejections.get(server) ?? "")) own.rejections.set(server, report.reason);
        if (report.type === "aborted" || report.fatal) own.fatal.add(server);
      }
      if (report.type === "accepted") own.accepted.add(server);
      if (report.type !== "received") return;
      own.received.add(server);
      own.isDirect ||= !report.forwarded;
      if (!LASTING.test(own.rejections.get(server) ?? "")) own.rejections.delete(server);
    },
  };
}
