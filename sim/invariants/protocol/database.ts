/** A server's database survives a power cut untorn, keeps its floors and indexes, and records how the server stopped. */
import { isOlder, newestOf, type Version } from "../../model/facts.ts";
import { readRecords } from "../../runner/observation/inspect-server.ts";
import { equalFileBytes, type FileBytes } from "../../world/disk/state/file-bytes.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasIntactDisk } from "./preconditions.ts";

type Database = {
  /** By inode, the content of each file when it was renamed into place. */
  readonly files: Map<number, FileBytes>;
  /** By path, the newest version that was downloaded. */
  readonly floors: Map<string, Version | null>;
  /** Whether the next start must find a clean shutdown, or null if either result is valid. */
  isClean: boolean | null;
  stop: "none" | "idle" | "busy";
};

const isTemporary = (name: string): boolean => /(^|\/)\.[^/]*$/.test(name);

export const durableDatabase: InvariantFactory = ({ model, world }) => {
  const databases = new Map<string, Database>();
  /** By server, the value of `isClean` when its process started. */
  const atStart = new Map<string, boolean | null>();
  /** The disk requests whose results a process has not handled yet. */
  const requestsOf = perProcess(() => new Set<number>());
  const databaseOf = (host: string): Database =>
    getOrCreate(databases, host, () => ({
      files: new Map(),
      floors: new Map(),
      isClean: null,
      stop: "none",
    }));

  function checkFiles(host: Host): void {
    const { files, floors } = databaseOf(host.name);
    for (const [path, floor] of floors) {
      const { published, removed } = readRecords(host, path);
      if (isOlder(newestOf(published, removed), floor) && published?.image !== floor?.image)
        throw new Violation(
          "floor_lost",
          `${host.name} has a floor below ${model.describe(path, floor)} at ${path}`,
        );
    }
    for (const [name, file] of host.disk.tree(DB_ROOT))
      if (
        file.kind === "file" &&
        !isTemporary(name) &&
        !(name.startsWith("indexes/") && model.isImpaired(host.name, "index_damaged")) &&
        !equalFileBytes(files.get(file.inode) ?? file.content, file.content)
      )
        throw new Violation("torn_file", `${host.name} has a torn file in its database: ${name}`);
  }

  return {
    onFact(fact) {
      if (fact.kind === "disk_replaced") databases.delete(fact.host);
      if (fact.kind === "committed" && fact.isDownload)
        databaseOf(fact.host).floors.set(fact.path, fact.version);
      const host = fact.kind === "started" ? world.host(fact.host) : undefined;
      if (host === undefined || !databases.has(host.name)) return;
      checkFiles(host);
      atStart.set(host.name, databaseOf(host.name).isClean);
      Object.assign(databaseOf(host.name), { isClean: null, stop: "none" });
    },
    onFsCall({ name, disk }, call, request) {
      if (!model.servers.has(name)) return;
      if (call.call === "rename" && disk.rootOf(call.toDir) === DB_ROOT && !isTemporary(call.to)) {
        const file = disk.entryAt(call.toDir, call.to);
        if (file?.kind === "file") databaseOf(name).files.set(file.inode, file.content);
      }
      if (
        call.call === "create_file" &&
        disk.rootOf(call.dir) === DB_ROOT &&
        !isTemporary(call.name) &&
        call.name !== "lock"
      )
        throw new Violation("torn_file", `${name} writes the database file ${call.name} in place`);
      if (request !== "drop_index" || call.call !== "unlink") return;
      for (const [path, { confirmed, version }] of model.host(name).replicas)
        if (confirmed !== null && confirmed.image === version?.image && call.name.startsWith(confirmed.image))
          throw new Violation("index_lost", `${name} deleted the index of ${path}`);
    },
    onStep(host, { event, effects, finished }) {
      if ((event.kind === "datagram" && effects.length === 0) || !model.servers.has(host.name)) return;
      const [database, result] = [databaseOf(host.name), finished?.result.ok ? finished.result.value : null];
      if (
        result?.kind === "recovered" &&
        result.wasClean !== (atStart.get(host.name) ?? result.wasClean) &&
        hasIntactDisk(model, host.name)
      )
        throw new Violation(
          "wrong_shutdown",
          `${host.name} takes its last shutdown for ${result.wasClean ? "a clean one" : "a crash"}`,
        );
      const requests = requestsOf(host);
      if (event.kind === "disk_done") requests.delete(event.op);
      if (event.kind === "stop" && database.stop === "none") {
        database.stop = database.isClean === false && requests.size === 0 ? "idle" : "busy";
        database.isClean = null;
      }
      for (const effect of effects) {
        const { kind } = effect;
        if (kind === "disk") requests.add(effect.op);
        if (kind === "ready" && database.stop === "none") database.isClean = false;
        if (kind === "stopped" && database.stop === "idle" && requests.size === 0) database.isClean = true;
      }
    },
    onConverged: (healthy) => healthy.forEach(checkFiles),
  };
};
