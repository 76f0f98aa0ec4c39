/** The history of a cluster directory in Git, as the adapter has read it. */

export type ServerEntry = {
  /** The server's line in `peers.txt`, in lower case. */
  readonly address: string;
  readonly ssh: string;
  readonly client: string;
};

/** A commit that has changed the cluster directory. */
export type Commit = {
  readonly id: string;
  /** The nearest ancestors that have also changed the directory. */
  readonly parents: readonly string[];
  /** The managed files, exactly as a checkout of the commit would yield them. */
  readonly source: ReadonlyMap<string, string>;
  /** Those of `cluster.yaml`. */
  readonly fingerprints: readonly string[];
  /** Null if `cluster.yaml` is missing or invalid. */
  readonly servers: readonly ServerEntry[] | null;
  /** Set if `cluster.yaml` is valid in the checkout, but not as Git stores it. */
  readonly isOpaque?: true;
  /** The newest revision in its `applied.json`. Empty if that file is missing or invalid. */
  readonly revision: string;
  /** The grants, servers and removals in its `applied.json`. */
  readonly applied: readonly string[];
};

export type GitHistory = {
  readonly head: string;
  /** Each commit precedes its ancestors, so the first one has the directory of `head`. */
  readonly commits: readonly [Commit, ...Commit[]];
  /** True for a shallow or a partial clone. */
  readonly isShallow: boolean;
  /** The servers' commits that are ancestors of `head` but not among `commits`, as after the project has moved. */
  readonly otherAncestors: readonly string[];
  /** The key files of the servers that the checkout does not have, and that an ignore rule matches. */
  readonly ignored: readonly string[];
};

/** Servers record thousands of commits, so they abbreviate the IDs. */
export const shortIdOf = ({ id }: Pick<Commit, "id">): string => id.slice(0, 16);

/** Forgets the servers of an earlier cluster that had the same directory. A rotation by hand lists the old key beside the new one. */
export function withOwnServers(history: GitHistory, fingerprints: readonly string[]): GitHistory {
  const linked = new Set(fingerprints);
  const link = (commit: Commit): Commit => {
    if (!commit.fingerprints.some((each) => linked.has(each))) return { ...commit, servers: null };
    for (const each of commit.fingerprints) linked.add(each);
    return commit;
  };
  const [tip, ...earlier] = history.commits;
  return { ...history, commits: [link(tip), ...earlier.map(link)] };
}
