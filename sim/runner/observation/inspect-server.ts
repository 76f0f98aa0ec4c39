/** Reads a simulated server's trees, database, status pages and state, without changing any of them. */
import { byteStringOfText, utf8Decode } from "../../../kernel/core/base/text.ts";
import type { ReportedProblem } from "../../../kernel/boundary/status/reported-problem.ts";
import { nameOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import { decodeUploadRecord, type StoredUploadRecord } from "../../../kernel/storage/database/state-files.ts";
import { stageName } from "../../../kernel/storage/io/on-disk-names.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { cborFieldOf, hexFieldOf, readCborItem } from "../../invariants/frame-decoder.ts";
import { getOrCreate } from "../../invariants/tables.ts";
import type { Fact, Records, Version } from "../../model/facts.ts";
import { baseOf, directoryKeyOf } from "../../model/configuration.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";

/** Returns the root directory of a virtual path, and the path below it with one character per byte. */
export function diskPathOf(path: string): readonly [root: RootName, relative: string] {
  const key = directoryKeyOf(path);
  return [`/srv/${key}` as RootName, byteStringOfText(path.slice(key.length + 2))];
}

/** Returns the tree at a virtual path, or its hidden tree `stage`. The object stays the same until the tree changes. */
export function subtreeAt({ disk }: Host, path: string, stage: string | null = null): Subtree | null {
  if (stage === null) return disk.subtree(...diskPathOf(path));
  const [root, base] = diskPathOf(`${baseOf(path)}/`);
  return disk.subtree(root, base + stageName(nameOf(path as VPath), stage));
}

/** Returns true if a volume is mounted on the root of a path's tree, so that applications see only that volume. */
export function isCoveredByMount({ disk }: Host, path: string): boolean {
  const [root, real] = disk.realPathOf(...diskPathOf(path));
  return disk.mountPoints(root).includes(`/${real}`);
}

/** Returns the entries of a path's tree on which a volume is mounted. No process can see what they hide. */
export function mountPointsIn({ disk }: Host, path: string): readonly string[] {
  const [root, real] = disk.realPathOf(...diskPathOf(path));
  const prefix = `/${real}/`;
  return disk.mountPoints(root).flatMap((each) => (each.startsWith(prefix) ? each.slice(prefix.length) : []));
}

export function versionIn({ image, signatures }: StoredUploadRecord["state"]): Version {
  return { image, timestamp: Math.max(...signatures.map(({ timestamp }) => timestamp)) };
}

const decodedFiles = new WeakMap<object, readonly (Version | null)[]>();

export function readRecords({ disk }: Host, path: string): Records {
  const files = disk.subtree(DB_ROOT, "signatures")?.entries;
  function read(suffix: string, decode: typeof decodeState): readonly (Version | null)[] {
    const file = files?.get(byteStringOfText(path.slice(1)) + suffix);
    return file?.kind === "file" ? getOrCreate(decodedFiles, file.content, () => decode(file.bytes)) : [];
  }
  const [[committed = null], [pending = null]] = [
    read(".state", decodeState),
    read(".new.state", decodeState),
  ];
  const [published = null, removed = null] = read(".floor", decodeFloor);
  return { committed, pending, published, removed };
}

function decodeState(bytes: Uint8Array): readonly (Version | null)[] {
  const record = decodeUploadRecord(bytes);
  return record === null ? [] : [versionIn(record.state)];
}

function decodeFloor(bytes: Uint8Array): readonly (Version | null)[] {
  const floor = readCborItem(bytes);
  const read = (imageField: string, timeField: string): Version | null => {
    const image = hexFieldOf(floor, imageField);
    return image === null ? null : { image, timestamp: Number(cborFieldOf(floor, timeField)) };
  };
  return [read("published_image", "published"), read("image", "timestamp")];
}

/** Reads what the previous process has left in the database for auto-clean. */
export function readPreviousRun({ name, disk }: Host): Fact<"recovered"> {
  const files = disk.tree(DB_ROOT);
  const [saved = null, paths] = [files.get("time"), files.get("protected")].map((file) =>
    file?.kind === "file" ? readCborItem(file.bytes) : null,
  );
  const time = cborFieldOf(saved, "time");
  return {
    kind: "recovered",
    host: name,
    ranUntil: typeof time === "number" && time > 0 ? time : null,
    hadKeepList: cborFieldOf(saved, "listed") !== null,
    protectedPaths: Array.isArray(paths) ? paths.map(String) : [],
  };
}

/** Reads and parses a server's status endpoint. Returns null if the server does not serve it. */
export function readStatusPage(host: Host | undefined, path: string): unknown {
  const body = host?.station.handler.page(path) ?? null;
  return body === null ? null : JSON.parse(utf8Decode(body) ?? "null");
}

/** Returns the problems that a running server reports. */
export function problemsOf(host: Host | undefined): readonly ReportedProblem[] {
  const list = (host && runningStateOf(host))?.problems.list ?? [];
  return Array.from(list, ([about, problem]) => ({ about, ...problem }));
}

/** Returns the server's state, or null unless it has finished recovery and is not stopping. */
export function runningStateOf(host: Host): NodeState | null {
  const state: Partial<NodeState> | null = host.inspect();
  return state?.runtime?.phase === "running" ? (state as NodeState) : null;
}

/** Returns true if a complete download, to `path` if it is given, waits for its check hook or for canaries. */
export function hasHeldDownload(host: Host, path?: string): boolean {
  const state: Partial<NodeState> | null = host.inspect();
  const downloads = [...(state?.downloads?.running.values() ?? [])];
  return downloads.some((each) => each.phase.kind === "held" && each.path === (path ?? each.path));
}
