/**
 * Records what happened below the events of a run: each change of a tree or a state file, each clone, each failed or
 * discarded disk call, and the origin of wrong content.
 *
 * A server logs only what it believes. These lines come from its disk, so they also show the changes that it has missed.
 */
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { FsCall, FsCode } from "../../../kernel/storage/io/syscall-types.ts";
import type { CheckedRun, InvariantFactory } from "../../invariants/invariant.ts";
import { getOrCreate, locationKey } from "../../invariants/tables.ts";
import { type Fact, isSame, isSameTree, type Records } from "../../model/facts.ts";
import { subtreeAt } from "../../runner/observation/inspect-server.ts";
import type { RunFailure } from "../../runner/run.ts";
import type { Host, HostObserver } from "../../world/hosts/host-types.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import type { CausalTraceLine } from "./trace-line.ts";
import { abbreviateIds } from "../recording/flatten-state.ts";
import { describeFact, describeTree } from "./describe-fact.ts";
import { createDiskHistory, type DiskHistory } from "./disk-history.ts";
import { formatServerTable } from "./server-table.ts";
import { describeWrongBlock, findWrongFiles, findWrongFilesNamed, type WrongFile } from "./wrong-blocks.ts";

export type StateLine = CausalTraceLine & { readonly host: string };
/** The final state of the servers, and the change since which they have differed. */
export type Ending = { readonly table: readonly string[]; readonly divergence: StateLine | null };

export type StateHistory = {
  readonly observer: Pick<HostObserver, "performed">;
  readonly witness: InvariantFactory;
  readonly lines: readonly StateLine[];
  /** Adds the lines for a file that the failure names as wrong, unless the change of a live tree has just added them. */
  explainNamedFile(failure: RunFailure): void;
  /** Returns null unless the failure comes from the checks at the end of the run. */
  endingOf(failure: RunFailure): Ending | null;
};

const NO_RECORDS: Records = { committed: null, pending: null, published: null, removed: null };
const RECORD_NAMES: Readonly<Record<keyof Records, string>> = {
  committed: "state file",
  pending: "upload record",
  published: "high-water mark",
  removed: "tombstone",
};
/** Routines probe with calls that fail in these ways, so such a call matters only if its request then fails. */
const EXPECTED_ERRORS: readonly FsCode[] = [
  "missing",
  "exists",
  "unsupported",
  "not_a_directory",
  "is_a_directory",
];
/** The database files that are routine, temporary, or decoded as `Records`. */
const UNREPORTED_FILES = /\/(?:time|transfer[^/]*|\.[^/]*|[^/]*\.(?:state|floor|tmp))$|\/verified/;
/** The requests that change a tree which applications cannot see at its path. */
const HIDDEN_TREE_CHANGES: Partial<Record<DiskRequest["kind"], string>> = {
  prepare_stage: "prepares a stage",
  keep_version: "keeps a version that is not live",
  delete_old: "deletes a version that has been replaced, if there is one",
  trim_spare: "trims a replaced version for reuse",
};
const CAUSES: Readonly<Record<Exclude<Fact<"tree_changed">["by"], "server">, string>> = {
  power_cut: "after the power cut",
  fault: "after the fault",
  recovery: "after recovery",
};

/** The wrong files of a tree usually have one cause. */
const WRONG_FILES_SHOWN = 2;

export function createStateHistory(): StateHistory {
  const lines: StateLine[] = [];
  const records = new Map<string, Records>();
  /** By host, the kind of the request that made its latest call. */
  const requests = new Map<string, string>();
  /** By host and kind of request, the latest call that failed with an expected error. */
  const probes = new Map<string, string>();
  /** By path, the change since which the servers have differed. */
  const divergences = new Map<string, StateLine>();
  const disks = new Map<string, DiskHistory>();
  /** By host and inode, the last explanation of a wrong file. */
  const explained = new Map<string, string>();
  let lastWrongFileAt = -1;
  let run: CheckedRun | null = null;
  let lastPoll: { readonly time: number; readonly step: number } | null = null;

  function add({ world: { timeline } }: CheckedRun, host: string, text: string, topic = text): StateLine {
    const line = { host, text, topic, time: timeline.now(), id: timeline.cause(), hit: false };
    lines.push(line);
    return line;
  }

  function diskHistoryOf(of: CheckedRun, { name, disk }: Host): DiskHistory {
    return getOrCreate(disks, name, () => {
      const history = createDiskHistory(disk, () => of.world.timeline.now());
      disk.onPowerCut((loss) => {
        const lost = history.powerCut(loss);
        if (lost.length === 0) add(of, name, `${name} loses none of its disk calls in the power cut`);
        for (const { text, topic } of lost)
          add(of, name, `! ${name} disk: the power cut discards ${text}`, `${name} ${topic}`);
      });
      return history;
    });
  }

  function explainWrongFiles(of: CheckedRun, host: Host, files: readonly WrongFile[]): void {
    for (const wrong of files.slice(0, WRONG_FILES_SHOWN)) {
      lastWrongFileAt = of.world.timeline.now();
      const [finding, origin] = describeWrongBlock(of.model, diskHistoryOf(of, host), wrong);
      const key = `${host.name} ${wrong.file.inode}`;
      if (explained.get(key) === origin) continue;
      explained.set(key, origin);
      for (const text of [finding, origin]) add(of, host.name, `! ${host.name} ${text}`);
    }
  }

  function explainWrongTree(of: CheckedRun, { host, path, tree }: Fact<"tree_changed">): void {
    if (tree.kind !== "mixed" && (tree.kind !== "image" || !tree.isDamaged)) return;
    const server = of.world.host(host);
    const subtree = server === undefined ? null : subtreeAt(server, path);
    if (server === undefined || subtree === null) return;
    const signatures = of.model.signatures.get(path) ?? [];
    const compared = signatures.filter(({ image }) =>
      tree.kind === "image"
        ? image === tree.image
        : tree.difference.startsWith(`compared with ${of.model.describe(path, image)},`),
    );
    explainWrongFiles(of, server, findWrongFiles(path, subtree, [...compared, ...signatures]));
  }

  function noteChange(
    { model }: CheckedRun,
    path: string,
    line: StateLine,
    changed?: Fact<"tree_changed">,
  ): void {
    const states = Array.from(model.servers.keys(), (host) => {
      const tree = host === changed?.host ? changed.tree : model.replica(host, path).tree;
      return JSON.stringify([tree, records.get(locationKey(host, path))?.committed ?? null]);
    });
    if (new Set(states).size === 1) divergences.delete(path);
    else if (!divergences.has(path)) divergences.set(path, line);
  }

  function reviewRecords(of: CheckedRun, host: string, cause: string): void {
    for (const path of of.model.signatures.keys()) {
      const [before, after] = [
        records.get(locationKey(host, path)) ?? NO_RECORDS,
        of.model.env.records(host, path),
      ];
      records.set(locationKey(host, path), after);
      const changes = (Object.keys(RECORD_NAMES) as (keyof Records)[])
        .filter((field) => !isSame(before[field], after[field]))
        .map((field) => `${RECORD_NAMES[field]} = ${of.model.describe(path, after[field])}`);
      if (changes.length > 0)
        noteChange(of, path, add(of, host, `+ ${host} database, ${path}: ${changes.join(", ")} (${cause})`));
    }
  }

  function onTreeChanged(of: CheckedRun, fact: Fact<"tree_changed">): void {
    const { host, path, tree, by } = fact;
    const cause = by === "server" ? `in ${requests.get(host) ?? "a disk request"}` : CAUSES[by];
    const before = of.model.replica(host, path).tree;
    if (!isSameTree(before, tree) || (by === "server" && tree.kind === "image")) {
      const [was, is] = [before, tree].map((each) => describeTree(of.model, path, each));
      noteChange(of, path, add(of, host, `+ ${host} tree, ${path}: ${was} -> ${is} (${cause})`), fact);
    }
    explainWrongTree(of, fact);
    if (by !== "server") reviewRecords(of, host, cause);
  }

  function performed(host: Host, call: FsCall, request: string, _op: unknown, error: FsCode | null): void {
    if (run === null) return;
    const { name, disk } = host;
    requests.set(name, request);
    const clone = diskHistoryOf(run, host).performed(call, request, error !== null);
    if (clone !== null) add(run, name, `+ ${name} disk: ${clone.text}`, `${name} ${clone.topic}`);
    if (error !== null) {
      const failed = `${call.call} of ${fileOf(host, call)}`;
      if (EXPECTED_ERRORS.includes(error)) probes.set(`${name} ${request}`, `${failed}: ${error}`);
      else add(run, name, `! ${name} disk: ${failed} fails with ${error} (in ${request})`);
    } else if ((call.call === "rename" || call.call === "unlink") && run.model.servers.has(name)) {
      if (disk.rootOf(call.call === "rename" ? call.toDir : call.dir) !== DB_ROOT) return;
      reviewRecords(run, name, `in ${request}`);
      const file = call.call === "rename" ? `${disk.pathOf(call.toDir)}/${call.to}` : fileOf(host, call);
      if (!UNREPORTED_FILES.test(file) && !(call.call === "rename" && file.includes("/indexes/")))
        add(
          run,
          name,
          `+ ${name} database: ${call.call === "rename" ? "writes" : "deletes"} ${abbreviateIds(file)} (in ${request})`,
        );
    }
  }

  const witness: InvariantFactory = (of) => {
    run = of;
    return {
      onFact(fact) {
        if (fact.kind === "tree_changed") return onTreeChanged(of, fact);
        if (fact.kind === "file_damaged") disks.get(fact.host)?.damaged(fact.inode);
        // Another disk uses the same inode numbers for other files.
        if (fact.kind === "disk_replaced") disks.delete(fact.host);
        const described = describeFact(of.model, fact);
        if (described !== null) add(of, ...described);
      },
      onStep({ name }, { finished }) {
        if (finished === null) return;
        const { request, result } = finished;
        const probe = probes.get(`${name} ${request.kind}`);
        probes.delete(`${name} ${request.kind}`);
        const path = "place" in request ? ` of ${request.place.path}` : "";
        const change = result.ok ? HIDDEN_TREE_CHANGES[request.kind] : undefined;
        if (change !== undefined)
          add(of, name, `+ ${name} hidden tree${path}: ${change} (in ${request.kind})`);
        // A server looks for the index of every new image on its disk first, so `index_missing` is routine.
        if (result.ok || result.code === "index_missing") return;
        const last =
          probe === undefined || !/missing|exists|unsupported/.test(result.detail) ? "" : `, at ${probe}`;
        add(
          of,
          name,
          `${name}'s disk request ${request.kind}${path} fails (${result.code}: ${result.detail}${last})`,
        );
      },
      findPending() {
        lastPoll = { time: of.world.timeline.now(), step: of.world.trace.steps() };
        return null;
      },
    };
  };

  return {
    observer: { performed },
    witness,
    lines,
    explainNamedFile({ detail, host, time }) {
      const [, quoted] = /("(?:[^"\\]|\\.)*") has the wrong content/.exec(detail) ?? [];
      if (run === null || quoted === undefined || time === lastWrongFileAt) return;
      for (const each of run.world.hosts().filter(({ name }) => name === (host ?? name)))
        explainWrongFiles(run, each, findWrongFilesNamed(run.model, each.disk, JSON.parse(quoted) as string));
    },
    endingOf({ time, step, detail }) {
      if (run === null || time !== lastPoll?.time || step !== lastPoll.step) return null;
      const all = [...run.model.signatures.keys()];
      const named = all.filter((path) => detail.split(/[\s,:;]+/).includes(path));
      const differing = all.filter((path) => divergences.has(path));
      const [path] = [...named, ...differing, ...all];
      if (path === undefined) return { table: [], divergence: null };
      return { table: formatServerTable(run, path), divergence: divergences.get(path) ?? null };
    },
  };
}

/** Returns the path of the file or directory to which a call applies. */
function fileOf({ disk }: Host, call: FsCall): string {
  if ("root" in call) return call.root;
  if (call.call === "rename")
    return `${disk.pathOf(call.fromDir)}/${call.from} to ${disk.pathOf(call.toDir)}/${call.to}`;
  const handle = "handle" in call ? call.handle : "dir" in call ? call.dir : null;
  const path = (handle === null ? null : disk.pathOf(handle)) ?? "an unlinked file";
  return "name" in call ? `${path}/${call.name}` : path;
}
