/**
 * The kinds of problems that a server can report to its operator, and a map that limits the number of problems per
 * kind.
 *
 * Each problem is identified by its subject, such as `damage of /site/current`. The status page serialises the subject
 * as `about`. Its code, from `problem-codes/catalog.ts`, names the cause within the kind.
 */
import { keyOf, type VPath } from "../../core/model/ids.ts";

/**
 * Every kind of problem, with its cause and its remedy. `docs/reference/problems.md` shows this table, and
 * `test/unit/adapters/daemon/watchers/problem-messages.test.ts` triggers each kind.
 */
export const PROBLEMS = {
  configuration: [
    "A reload (SIGHUP) found an invalid file or no configuration directory, so the previous configuration stays active. Also reported, without a reload, if `server.yaml` or `configs/` would prevent the next start, and for a file name or option that is probably a mistake.",
    "Fix the file that the message names, then send SIGHUP.",
  ],
  "applied configuration": [
    "For 20 seconds, a peer has had a configuration that `ciruela setup` did not apply to this server, which may therefore still accept a revoked key.",
    "Run `ciruela setup` in the project that has the cluster's directory.",
  ],
  keys: [
    "A deploy key file is invalid. Only the keys on its valid lines are accepted.",
    "Fix the line that the message names.",
  ],
  peers: [
    "A line of `peers.txt` is not a valid host, or a peer cannot be reached from the `--host` address.",
    "Fix the line, or start the server with `--host ::` to use both IPv4 and IPv6.",
  ],
  "cluster key": [
    "`cluster.key` is invalid or missing, so the previous keys stay active. Also reported if other users can read the file.",
    "Restore the file or restrict its permissions, as the message describes.",
  ],
  "page tokens": [
    "`page-tokens.txt` cannot be read, or has an invalid line, which grants no access.",
    "Fix or remove the line that the message names.",
  ],
  modes: [
    "A listed server has been in a different security mode for more than a day. A cluster is only as secure as its most open server.",
    "Set `mode: closed` in `server.yaml` on every server, then reload them.",
  ],
  certificate: [
    "A `tls-certificate` file is invalid or missing, so browsers get another certificate. Or the certificate has at most 30 days and a quarter of its lifetime left.",
    "Fix or replace the file that the message names.",
  ],
  "upload-keys of KEY": [
    "A key listed in `upload-keys` has no file, or a peer has a version that was signed by a key unknown to this server.",
    "Add the key. If you removed it on purpose, add the line shown in the message to `retired-keys/`.",
  ],
  "num-levels of KEY": [
    "A peer uses a different `num-levels` for this base directory, so its versions are not replicated.",
    "Use the same `num-levels` on all servers.",
  ],
  "policy of KEY": [
    "The base directory has fewer deploy keys than `required-signatures`, or a peer runs an older release that ignores `required-signatures` and `environment`.",
    "Add deploy keys or lower `required-signatures`. Upgrade the servers that the message names.",
  ],
  "keep list of KEY": [
    "The keep list is missing, is unreadable or has an invalid line. Nothing is removed from this base directory until you fix it.",
    "Fix the file that the message names.",
  ],
  "directory KEY": [
    "A newly configured base directory cannot be served.",
    "Follow the message. The usual cause is a missing directory or permission. The server retries within ten minutes, or at once after a reload.",
  ],
  "images of KEY": [
    "Versions listed in the database were missing from the disk at start-up, and the server downloads them again. Also reported if their volume is unmounted while the server runs.",
    "If the disk was not mounted at start-up, stop the server, mount the disk and start the server again. Otherwise just mount it.",
  ],
  "voters of KEY": [
    "A listed peer has another cluster ID, or `voters` in `server.yaml` has differed from the voter list for a minute.",
    "Remove servers of another cluster from `peers.txt`, or merge the clusters with `ciruela voters reset`. Give all servers the same `voters`, and start the servers that it names.",
  ],
  "voter majority of KEY": [
    "For a minute, so many voters have been missing that conditional changes are blocked, or that one more failure would block them.",
    "Start the missing voters, or add a server that can take a seat. If most voters are permanently lost, run `ciruela voters reset`.",
  ],
  "clocks of peers": [
    "This server's clock differs from most of its peers by more than a minute.",
    "Correct the clock, and keep it synchronised with chrony or systemd-timesyncd.",
  ],
  clock: [
    "The clock jumped, or is inconsistent with the time of the last run. `auto-clean` is paused.",
    "Check the clock. The message says when `auto-clean` resumes.",
  ],
  "machine id": [
    "Two servers have the same machine ID, usually because a virtual machine was cloned. They ignore each other.",
    "On the clone, run `rm /etc/machine-id; systemd-machine-id-setup`, then restart the server.",
  ],
  network: [
    "This server receives nothing from any peer, or cannot reach any peer over TCP. It replaces the `peer` problems of the servers that are running.",
    "Open this server's port for UDP and TCP in both directions, and check that the other servers list it in `peers.txt`.",
  ],
  "peer ADDRESS": [
    "A listed server has been unreachable for a minute, or is reachable over UDP but failed three requests over TCP. Also reported for a name that does not resolve.",
    "Start that server, open its port for TCP and UDP, and list this server in its `peers.txt`.",
  ],
  "key of ADDRESS": [
    "A listed server has no cluster key or a different one, so its datagrams are dropped.",
    "Give both servers the same `cluster.key`.",
  ],
  "connections of ADDRESS": [
    "A listed server responds, but its large packets or WebSocket connections have been blocked for five minutes.",
    "Allow ICMP or lower the MTU, and allow WebSocket connections through proxies.",
  ],
  "refused connections": [
    "In the last minute, the server has refused a connection or a watch because it had reached a limit. The message names the client's address and the limit.",
    "Follow the message: run fewer clients at that address, raise the limit, or spread the clients over more servers.",
  ],
  "space in PLACE": [
    "Free disk space is below the reserve. The server rejects deployments unless they free space.",
    "Free up disk space.",
  ],
  "disk of PLACE": [
    "The server cannot write to this file system, usually because the systemd unit or a disk error made it read-only.",
    "Look up the disk code in the message. The problem clears automatically.",
  ],
  "frozen disk PLACE": [
    "A disk has not responded for a minute. An idle server detects this too.",
    "Check the kernel log (`dmesg`). If the file system is frozen, run `fsfreeze --unfreeze`.",
  ],
  "start: PATH": [
    "At start-up the server found a leftover file that it cannot delete, or a state file or version that is unreadable, damaged, outdated or previously removed.",
    "Follow the message, and delete any damaged file that was kept under another name. The problem clears without a restart.",
  ],
  "download PATH": [
    "A version cannot be stored on this server, no client or server has its data, or no data has arrived for five minutes, or for one in the retry of an abandoned download.",
    "Follow the message, and look up its disk code if it has one. The server retries automatically.",
  ],
  "approval of PATH": [
    "The live version was approved with a key that has since been revoked. This server keeps it and can return to it, but a server that has missed it would refuse it.",
    "Approve the version with a current key, or deploy a new one. If the key was not stolen, you can instead put it in `retired-keys/`.",
  ],
  "release of PATH": [
    "A change to files was based on an older version, and has replaced a release that this server served.",
    "Run the command in the message or deploy again, and then repeat the changes to files.",
  ],
  "conflict at PATH": [
    "Another server has a different version at this append-only path. Neither server replaces its version.",
    "Set `allow-delete: true` for the directory on every server, delete the path, and append the right version again.",
  ],
  "versions of PATH": [
    "For a minute, a peer has had a version that this server does not take: it is dated in the future, was deleted or replaced here, or its rollout has ended. Also reported if a rollout has waited for five minutes more than its hooks may take.",
    "Follow the message. A new deployment usually makes the servers equal again.",
  ],
  "verification of KEY": [
    "A minute after its start, the server is still verifying paths whose directories have another modification time than it gave them.",
    "Wait, or deploy a path again to verify it at once. Restore backups with their modification times.",
  ],
  "state of PATH": [
    "The cluster has had this path, and this server has files there that belong to no recorded version, or cannot find out whether it has. Applications can still read them.",
    "Deploy the path again, delete it, or move the files away. If the message has a disk code, look it up.",
  ],
  "removal of PATH": [
    "A disk error prevents the server from deleting an old path.",
    "Look up the disk code in the message. The server retries automatically.",
  ],
  "deletion of PATH": [
    "Another server has deleted the path or let it expire. This server still serves it, because it does not accept the key of that record, has another policy, or has no evidence that the expiring version went live.",
    "If the path should be gone, run `ciruela delete` with a current key. Otherwise deploy it again. Give all servers the same keys and policy.",
  ],
  "cleanup of PATH": [
    "Some files of a replaced version or an aborted download cannot be deleted. The message lists them. All the other files have been deleted. With the code `foreign_files_kept`, the server has instead kept files that it did not write or cannot identify.",
    "For a foreign tree, copy what you need, and delete it once no program runs from it. Otherwise unmount or delete the listed files, or look up the disk code; the server retries automatically.",
  ],
  "readers of PATH": [
    "The server has deleted a replaced version that a program had locked, because the disk was full or too many versions were locked. The problem lasts an hour.",
    "Restart the programs that still use old versions.",
  ],
  "permissions of PATH": [
    "A program has made a deployed file private. That counts as damage, so the server has made it readable again. The problem lasts a day.",
    "Set the mode 0700 or 0750 on the base directory and any versions directory instead.",
  ],
  "mount in PATH": [
    "A volume is mounted inside the current or a replaced version. The server does not touch its files, but the mount does not move to the next version.",
    "Mount the volume outside the path, and deploy a symbolic link to it.",
  ],
  "damage of PATH": [
    "A stored version was deleted, differs from its index or cannot be read. The server downloads it again from a peer.",
    "Stop any program, including the `check` hook, from writing into the path. If there is none, check the disk (`dmesg`, `smartctl`).",
  ],
  "hooks of PATH": [
    "The `check` hook rejected a version, or the `after` hook failed, which includes `reload` and `restart`. Also reported if a repeated repair did not run `after`, or if the server cannot read the hook results from its database.",
    "Read the hook's output in the `hook_failed` log event. Deploy a corrected version, or fix the server and run `ciruela release retry`.",
  ],
  "service NAME": [
    "A service in `reload` or `restart` has failed or is in a crash loop. The server checks at start-up, while it joins and at each deployment.",
    "Read the service's journal. Start it, or deploy a corrected version.",
  ],
  "listing of PATH": ["A peer sent an invalid listing for this path.", "Upgrade or restart that peer."],
} as const satisfies Readonly<Record<string, readonly [happened: string, remedy: string]>>;

/**
 * A kind of problem, as a key of `PROBLEMS`. In a kind such as `damage of PATH`, the word in capitals is a placeholder.
 */
export type ProblemKind = keyof typeof PROBLEMS;
/** Replaces the placeholder in a problem kind (KEY, PATH, PLACE, NAME or ADDRESS) with any string. */
type WithPlaceholderFilled<Text extends string> =
  Text extends `${infer Before}${"KEY" | "PATH" | "PLACE" | "NAME" | "ADDRESS"}`
    ? `${Before}${string}`
    : Text;
/** Identifies one problem: its kind with the placeholder filled in, such as `damage of /site/current`. */
export type ProblemSubject = ProblemKind extends infer Each
  ? Each extends string
    ? WithPlaceholderFilled<Each>
    : never
  : never;

const KINDS = Object.keys(PROBLEMS) as readonly ProblemKind[];
const KIND_PREFIXES = KINDS.map((kind) => kind.replace(/(KEY|PATH|PLACE|NAME|ADDRESS)$/, ""));

/** Splits a subject into its kind and the value of the placeholder. The kind is null if only a later release has it. */
export function parseSubject(about: string): { readonly kind: ProblemKind | null; readonly name: string } {
  const at = KIND_PREFIXES.findIndex((prefix) =>
    prefix.endsWith(" ") ? about.startsWith(prefix) : about === prefix,
  );
  return { kind: KINDS[at] ?? null, name: about.slice(KIND_PREFIXES[at]?.length) };
}

export function isOfKind(about: string, kinds: readonly ProblemKind[]): boolean {
  const { kind } = parseSubject(about);
  return kind !== null && kinds.includes(kind);
}

/** Returns the values of the placeholder in all problems of one kind. */
export function namesOfKind(
  problems: readonly { readonly about: string }[],
  kind: ProblemKind,
): readonly string[] {
  return problems
    .map(({ about }) => parseSubject(about))
    .flatMap((each) => (each.kind === kind ? [each.name] : []));
}

/** Returns the key of the configured directory that a problem concerns, or null if it concerns no directory. */
export function directoryOfProblem(about: string): string | null {
  const { kind, name } = parseSubject(about);
  return kind?.endsWith("KEY") ? name : kind?.endsWith("PATH") ? keyOf(name as VPath) : null;
}

/**
 * A map keyed by problem subject that counts its entries per kind, so that a flood of one kind cannot crowd out the
 * others.
 */
export class ProblemMap<Value> extends Map<ProblemSubject, Value> {
  readonly #taken = new Map<string, number>();

  hasCapacityFor(about: ProblemSubject, max: number): boolean {
    return this.has(about) || this.countOf(kindOf(about)) < max;
  }

  /** Returns the number of problems of one kind. `kind` is a key of `PROBLEMS` without its placeholder. */
  countOf(kind: string): number {
    return this.#taken.get(kind) ?? 0;
  }

  override set(about: ProblemSubject, value: Value): this {
    if (!this.has(about)) this.#count(about, 1);
    return super.set(about, value);
  }

  override delete(about: ProblemSubject): boolean {
    const existed = super.delete(about);
    if (existed) this.#count(about, -1);
    return existed;
  }

  #count(about: ProblemSubject, delta: 1 | -1): void {
    const kind = kindOf(about);
    this.#taken.set(kind, this.countOf(kind) + delta);
  }
}

function kindOf(about: ProblemSubject): string {
  return KIND_PREFIXES.find((each) => about.startsWith(each)) ?? about;
}

/** Returns the number of problems of each kind, under short names such as `keep_list` and `damage`. */
export function countByKind(
  problems: ProblemMap<unknown>,
): readonly (readonly [kind: string, count: number])[] {
  return KIND_PREFIXES.map((kind) => [
    kind.replace(/(:| of| in)? $/, "").replaceAll(/[ -]/g, "_"),
    problems.countOf(kind),
  ]);
}
