/**
 * Questions that operators, authors of CI jobs and application developers bring to the manual. If an answer moves, change its
 * section, but neither the question nor the fact.
 */
export type UserQuestion = readonly [question: string, section: string, fact: RegExp];

// biome-ignore format: a table
export const USER_QUESTIONS: readonly UserQuestion[] = [
  // Operators
  ["Which ports must I open?", "docs/install.md#platforms", /24783.*TCP and UDP between servers/],
  ["How much memory does a server need?", "docs/performance.md#size-a-server", /512 MiB/],
  ["When may a new server receive traffic?", "docs/cluster.md#add-a-server", /`\/caught-up`/],
  ["Does removing a server from peers.txt lock it out?", "docs/cluster.md#retire-a-server", /does not revoke its access/],
  ["Can I unpack a backup over a server's data?", "docs/recovery.md#back-up-and-restore", /Never extract a backup over existing data/],
  ["What must I change before I return to 1.0.0-alpha.2?", "docs/migrate.md#downgrades", /Remove `mtime-step`/],
  ["What do I do about a stolen deploy key?", "docs/security.md#revoke-a-deploy-key", /Do not add a stolen key to `retired-keys\/`/],
  ["Why does edit hang although sync works?", "docs/troubleshooting.md#conditional-changes-are-blocked", /ciruela voters list/],
  // CI
  ["How does a CI job get its key?", "docs/deploy.md#deploy-from-ci", /`CIRUELA_KEY`/],
  ["How do I keep the job green while one server is down?", "docs/deploy.md#if-a-server-is-down", /--confirm majority/],
  ["Which of two overlapping jobs wins?", "docs/versions.md#concurrent-deployments", /the later signature wins/],
  ["Does a failed smoke test undo the deployment?", "docs/versions.md#going-live", /version stays live, and `sync` exits with status 3/],
  ["What happens if I run rollback twice?", "docs/versions.md#ambiguous-rollbacks", /second rollback then undoes the first/],
  ["Can I get a deleted path back?", "docs/versions.md#deletion", /`rollback` restores the path for seven days/],
  ["How long is an approval valid?", "docs/reference/records.md#policies", /24 hours unless you give `--valid-for`/],
  // Application developers
  ["How do I stop open tabs from losing their scripts?", "docs/web-application.md#set-it-up", /--retain 'assets\/\*\*'/],
  ["How do I remove a secret that I have deployed?", "docs/troubleshooting.md#you-deployed-a-secret", /--drop-retained.*keep-versions: 0/],
  ["How do I read two files from the same version?", "docs/applications.md#read-one-consistent-version", /directory once per request/],
  ["May I repeat an update that timed out?", "docs/library.md#handle-errors", /may still take effect.*idempotent/],
  ["Why can my flags change only once a second?", "docs/reference/modification-times.md#more-than-one-version-per-second", /burst of about 60 versions/],
];
