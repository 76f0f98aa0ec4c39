import { keyOf, type VPath } from "./ids.ts";

/**
 * All subjects of problems (`about` on the status page): what happened, and what an operator can do. `docs/operations.md` has the
 * same table, and `test/adapters/problem-kinds.test.ts` brings each of them about.
 */
export const PROBLEMS = {
  configuration: [
    "after SIGHUP a file was wrong or the configuration folder was missing, and the previous configuration stays active; or the name of a file, or an option, is hardly meant",
    "fix the named file, then SIGHUP",
  ],
  keys: ["a key file is wrong; its previous keys stay active, also removed ones", "fix the named line"],
  peers: [
    "a line of `peers.txt` is no host, or `--host` cannot reach a peer",
    "fix the line; start with `--host ::` for IPv4 and IPv6",
  ],
  "cluster key": [
    "`cluster.key` is wrong or missing, and the previous keys stay active; or other users of the machine can read it",
    "follow the message (security.md)",
  ],
  "page tokens": [
    "a line of `page-tokens.txt` is wrong and opens nothing, or the file cannot be read",
    "follow the message",
  ],
  modes: [
    "for more than a day a listed server has had another mode; a cluster is as open as its most open server",
    "write `mode: closed` into `server.yaml` of each server, and reload it",
  ],
  certificate: [
    "a file of `tls-certificate` is wrong or missing, and browsers get another certificate; or the certificate has expired, or has a quarter of its life left, and at most 30 days",
    "follow the message (own certificates)",
  ],
  "upload-keys of KEY": [
    "a key named in `upload-keys` has no file; or another server has an image whose signer has no key here",
    "add the key; for a removed key add the line in the message to `retired-keys/`",
  ],
  "num-levels of KEY": [
    "another server uses another `num-levels` for this directory; its images are not copied",
    "give all servers the same `num-levels`",
  ],
  "keep list of KEY": [
    "the keep list is missing, unreadable or has an invalid line; nothing is removed from this directory",
    "fix the file (keep lists)",
  ],
  "directory KEY": [
    "a new directory cannot be served",
    "follow the message: mostly a missing folder or permission",
  ],
  "images of KEY": [
    "images that the database lists were not on the disk at the start; they are fetched again",
    "if the disk was not mounted: stop the server, mount it, start",
  ],
  "clocks of peers": [
    "the clock of this server is more than a minute off from most peers",
    "correct the clock, and run chrony or systemd-timesyncd",
  ],
  clock: [
    "the clock was set, or does not fit the last run; `auto-clean` pauses",
    "check the clock; the message says when removal resumes",
  ],
  "machine id": [
    "another server has the same machine id, as a copied virtual machine has; the two ignore each other",
    "`rm /etc/machine-id; systemd-machine-id-setup` on the copy, then restart the server",
  ],
  network: [
    "no other server is heard, or none answers over TCP; those that run have no problem `peer` then",
    "open the port of this server for UDP and TCP in both directions; check the `peers.txt` of the others",
  ],
  "peer ADDRESS": [
    "a listed server is silent for a minute; or it is heard, and three questions over TCP had no answer; or a name has no address",
    "start that server; open TCP and UDP; list this server in its `peers.txt`",
  ],
  "key of ADDRESS": [
    "a listed server has no cluster key, or another one than this server, so its datagrams are dropped",
    "give both servers the same `cluster.key`",
  ],
  "connections of ADDRESS": [
    "a listed server answers, but for five minutes none of its large packets or no connection for images came through",
    "let ICMP pass, or set a smaller MTU; let proxies pass WebSocket",
  ],
  "space in PLACE": [
    "less room than the reserve is free; uploads are refused unless they free room",
    "make room",
  ],
  "disk of PLACE": [
    "the server cannot write there; mostly the file system has become read-only after an error",
    "see Disk codes; the problem ends by itself",
  ],
  "frozen disk PLACE": [
    "a disk has not answered for a minute, also while the server is idle",
    "check the kernel's log (dmesg); thaw the file system (`fsfreeze --unfreeze`)",
  ],
  "start: PATH": [
    "the start found a leftover that it cannot delete, or a state or image that it cannot use: unreadable, damaged, older than one published before, or removed before",
    "follow the message, and delete a damaged file that was kept under another name; the problem ends without a restart",
  ],
  "download PATH": [
    "an image cannot be stored here, neither the client nor a server has its data, or nothing of it has arrived for five minutes",
    "follow the message, and see Disk codes; the server retries automatically",
  ],
  "removal of PATH": [
    "the disk does not let the server delete an old image",
    "see Disk codes; the server retries automatically",
  ],
  "cleanup of PATH": [
    "entries of a replaced version or of an abandoned download cannot be deleted; the message names them, and all others are gone",
    "unmount or delete the named entries, or see Disk codes; the server retries automatically",
  ],
  "mount in PATH": [
    "a volume is mounted inside the current or a replaced version of an image; the server leaves its files alone, but the mount does not move to the next version",
    "unmount it, mount it outside the image, and link to it (applications.md)",
  ],
  "damage of PATH": [
    "a stored image differs from its index, or cannot be read; it is fetched again from another server",
    "let programs that write into the image, also the command `check`, write elsewhere; if there is none, check the disk (`dmesg`, `smartctl`)",
  ],
  "hooks of PATH": [
    "a command of this server has refused a version, or failed after it; or the server cannot read from its database which commands have ended",
    "the log has all that the command printed (`hook_failed`). Upload a corrected version; after a refusal you can also mend the server and use `ciruela release retry`",
  ],
  "listing of PATH": ["a peer sends an invalid list of images for this path", "upgrade or restart that peer"],
} as const satisfies Readonly<Record<string, readonly [happened: string, remedy: string]>>;

/** A row of the table: capitals stand for a name. */
export type Kind = keyof typeof PROBLEMS;
/** A row with a name in the place of its capitals. */
type Named<Text extends string> = Text extends `${infer Before}${"KEY" | "PATH" | "PLACE" | "ADDRESS"}`
  ? `${Before}${string}`
  : Text;
export type About = Kind extends infer Each ? (Each extends string ? Named<Each> : never) : never;

const ROWS = Object.keys(PROBLEMS);
const KINDS = ROWS.map((row) => row.replace(/(KEY|PATH|PLACE|ADDRESS)$/, ""));

/** The key of the directory that a problem is about; null where it is about none. */
export function directoryOfProblem(about: string): string | null {
  for (const row of ROWS) {
    const kind = row.replace(/(KEY|PATH)$/, "");
    if (kind === row || !about.startsWith(kind)) continue;
    const name = about.slice(kind.length);
    return row.endsWith("KEY") ? name : keyOf(name as VPath);
  }
  return null;
}

/** What is known, by what it is about. Each kind has so many places of its own: one never keeps out another. */
export class ByAbout<Value> extends Map<About, Value> {
  readonly #taken = new Map<string, number>();

  hasPlace(about: About, max: number): boolean {
    return this.has(about) || this.countOf(kindOf(about)) < max;
  }

  /** @param kind  a row of the table without the name in capitals */
  countOf(kind: string): number {
    return this.#taken.get(kind) ?? 0;
  }

  override set(about: About, value: Value): this {
    if (!this.has(about)) this.#count(about, 1);
    return super.set(about, value);
  }

  override delete(about: About): boolean {
    const wasThere = super.delete(about);
    if (wasThere) this.#count(about, -1);
    return wasThere;
  }

  #count(about: About, more: 1 | -1): void {
    const kind = kindOf(about);
    this.#taken.set(kind, this.countOf(kind) + more);
  }
}

function kindOf(about: About): string {
  return KINDS.find((each) => about.startsWith(each)) ?? about;
}

/** Short names of the kinds, such as `keep_list` and `damage`, each with the number of its problems. */
export function countByKind(problems: ByAbout<unknown>): readonly (readonly [kind: string, count: number])[] {
  return KINDS.map((kind) => [
    kind.replace(/(:| of| in)? $/, "").replaceAll(/[ -]/g, "_"),
    problems.countOf(kind),
  ]);
}
