/**
 * Simulates another program that switches a source directory between two trees while the client scans it. Checks the
 * invariant `source_mixed`: the client must index one of those two trees.
 *
 * The other invariants know only the tree named in the script. The source is therefore left in that state when the scan
 * ends, and a client that has correctly indexed the other tree is stopped before it signs.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { entryOf, hashesOf } from "../../../kernel/core/index/accessors.ts";
import type { FsValue, StorageRoutine } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { flattenRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { SCANS_MAX } from "../../../kernel/storage/source/source-scan.ts";
import type { ExclusionRules } from "../../../kernel/storage/source/exclusions.ts";
import { type ByteString, toHex } from "../../../kernel/core/base/text.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { type Content, fileOf } from "../../world/disk/content/generated-trees.ts";
import { Violation } from "../../invariants/violation.ts";
import type { Process } from "../../world/hosts/host-types.ts";

export type ChangingSource = {
  readonly client: string;
  /**
   * `final` is the tree named in the script, which the source holds after the last switch. `other` is the alternative.
   */
  readonly final: Content;
  readonly other: Content;
  readonly switches: number;
  /** The source directory switches to the other tree each time the client's scan has made this many disk calls. */
  readonly every: number;
  /** True if the client has a pattern, and each switch creates and deletes files that it excludes. */
  readonly excludes: boolean;
  /** Atomically replaces the tree on the client's disk. */
  readonly change: (from: Content, to: Content) => void;
};

const SCAN_REQUESTS: readonly DiskRequest["kind"][] = ["walk", "digest_files", "verify_source"];
const EXCLUDED_NAME = "draft.swp" as ByteString;
const RULES: ExclusionRules = {
  files: [],
  overrides: [{ patterns: [EXCLUDED_NAME], directory: "/" as ByteString, outerPath: "" as ByteString }],
};

/** Puts the source directory into its initial state, and returns a wrapper for the client's processes. */
export function startSwitchingSource(source: ChangingSource): (process: Process, crypto: Crypto) => Process {
  const { client, final, other, switches, every, excludes, change } = source;
  let switchesLeft = switches;
  let calls = 0;
  const current = (): Content => (switchesLeft % 2 === 0 ? final : other);
  if (current() !== final) change(final, other);

  function switchUntil(remaining: number): void {
    const before = current();
    switchesLeft = remaining;
    if (current() === before) return;
    const transient = excludes ? withExcludedFiles(current(), remaining) : current();
    change(before, transient);
    if (excludes) change(transient, current());
  }

  function* withSwitches(routine: StorageRoutine<DiskResult>): StorageRoutine<DiskResult> {
    const steps = flattenRoutine(routine);
    let next = steps.next();
    while (next.done !== true) {
      if (switchesLeft > 0 && ++calls % every === 0) switchUntil(switchesLeft - 1);
      let value: FsValue;
      try {
        value = yield next.value;
      } catch (error) {
        next = steps.throw(error);
        continue;
      }
      next = steps.next(value);
    }
    return next.value;
  }

  /**
   * Each switch invalidates at most one scan, so `source_changed` is justified only after `SCANS_MAX` switches. An
   * earlier one is a `source_blamed` violation.
   */
  const isJustifiedError = (effect: Effect): boolean =>
    effect.kind === "report" &&
    effect.report.type === "error" &&
    effect.report.code === "source_changed" &&
    switches - switchesLeft >= SCANS_MAX;

  return (process, crypto) => ({
    ...process,
    programOf: (request) =>
      SCAN_REQUESTS.includes(request.kind)
        ? withSwitches(
            process.programOf(excludes && request.kind === "walk" ? { ...request, rules: RULES } : request),
          )
        : process.programOf(request),
    machine: {
      ...process.machine,
      step(event, now) {
        const effects = process.machine.step(event, now).filter((effect) => !isJustifiedError(effect));
        const [tree] = effects.flatMap((effect) =>
          effect.kind === "disk" && effect.request.kind === "seal_index" ? [effect.request.tree] : [],
        );
        if (tree !== undefined || effects.some(({ kind }) => kind === "stopped")) switchUntil(0);
        if (tree === undefined || isTreeOf(tree, final, crypto)) return effects;
        if (isTreeOf(tree, other, crypto))
          return [...effects, ...process.machine.step({ kind: "stop" }, now)];
        throw new Violation(
          "source_mixed",
          `${client} signed a tree that its source directory never contained`,
        );
      },
    },
  });
}

/** Adds an excluded file to the root, and to a directory that differs from one switch to the next. */
function withExcludedFiles(content: Content, nth: number): Content {
  const prefixes = [...content].flatMap(([path, { kind }]) => (kind === "directory" ? [`${path}/`] : []));
  const paths = ["", prefixes[nth % prefixes.length] ?? ""].map((prefix) => prefix + EXCLUDED_NAME);
  return new Map([...content, ...paths.map((path) => [path, fileOf(new Uint8Array())] as const)]);
}

function isTreeOf(tree: IndexBody, content: Content, crypto: Crypto): boolean {
  if (tree.entryCount !== content.size + 1) return false;
  for (let at = 1; at < tree.entryCount; at++) {
    const entry = entryOf(tree, at);
    const real = content.get(entry.path.slice(1));
    if (real?.kind !== entry.kind) return false;
    if (real.kind === "link" && entry.kind === "link" && real.target !== entry.target) return false;
    if (real.kind !== "file" || entry.kind !== "file") continue;
    let hashes = "";
    for (let start = 0; start < real.bytes.length; start += tree.blockBytes)
      hashes += toHex(crypto.digestBytes(tree.hashName, real.bytes.subarray(start, start + tree.blockBytes)));
    if (real.executable !== entry.executable || hashes !== toHex(hashesOf(tree, at))) return false;
  }
  return true;
}
