/**
 * The catalogue of bad-input cases. A case ID is a section prefix and a number: BC25 is case 25 of section BC. This
 * table gives the name and the number of cases of each section.
 *
 * A case counts as tested if a test title or table row in this directory starts with its ID, or if `TESTED_ELSEWHERE` lists
 * it.
 */
export const CASE_SECTIONS: Readonly<Record<string, readonly [name: string, entries: number]>> = {
  BI: ["index files", 30],
  BC: ["CBOR on the WebSocket", 28],
  BG: ["datagrams", 17],
  BH: ["HTTP and upgrades", 12],
  BY: ["directory files in YAML", 15],
  BK: ["keys", 11],
  BL: ["command line", 9],
  BP: ["peers.txt", 7],
  BS: ["state files on the local disk", 14],
  BF: ["trees, hard links, mounts", 14],
  BE: ["environment", 6],
};

const DIRECTORY_FILE_TESTS = "test/unit/adapters/daemon/config/directory-file.test.ts";
const CONFIG_DIRECTORY_TESTS = "test/unit/adapters/daemon/config/load-config.test.ts";
const OPTION_TESTS = "test/unit/adapters/daemon/config/command-line/server-options.test.ts";
const VALUE_TESTS = "test/unit/adapters/daemon/config/values/value-parsers.test.ts";
const PUBLIC_KEY_TESTS = "test/unit/adapters/crypto/ssh-keys/public-keys.test.ts";
const PRIVATE_KEY_TESTS = "test/unit/adapters/crypto/ssh-keys/private-keys.test.ts";
const COMMAND_LINE_TESTS = "test/unit/adapters/cli/args/command-line.test.ts";
const CLIENT_TESTS = "test/unit/adapters/cli/client-process.test.ts";
const SERVER_PROCESS_TESTS = "test/integration/e2e/server/startup-and-check-config.test.ts";
const SOCKET_TESTS = "test/unit/adapters/net/websocket/websocket-and-udp.test.ts";
const NAME_TESTS = "test/unit/kernel/storage/staging/filename-probe.test.ts";
const NAME_SYSTEM_TESTS = "test/system/names/file-name-limits.system.ts";

const ENVIRONMENT_TESTS = "test/system/degraded-environment.system.ts";
/**
 * Cases that are tested in other directories. Each entry gives the file and a substring that must occur in it, usually
 * a test title.
 */
export const TESTED_ELSEWHERE: readonly (readonly [id: string, file: string, text: string])[] = [
  [
    "BC17",
    "test/unit/kernel/signatures/verify.test.ts",
    "verifySignature` returns false for a signature of the wrong length, or whose scalar S has the group order added to it",
  ],
  [
    "BC26",
    "test/unit/kernel/server/monitoring/problems/disk-problems.story",
    "does not report a block hash mismatch as a disk problem",
  ],
  [
    "BC28",
    SOCKET_TESTS,
    "disconnects a WebSocket peer that never reads, and discards the messages queued for it",
  ],
  [
    "BH1",
    "test/unit/adapters/net/http/http-server.test.ts",
    "closes a connection whose headers are incomplete after five seconds",
  ],
  ["BH5", SOCKET_TESTS, "an origin without the slash"],
  ["BY1", DIRECTORY_FILE_TESTS, "two documents"],
  ["BY2", DIRECTORY_FILE_TESTS, "a missing required option"],
  ["BY3", DIRECTORY_FILE_TESTS, "a fractional number of levels"],
  ["BY4", DIRECTORY_FILE_TESTS, "1 for a boolean"],
  ["BY5", VALUE_TESTS, "2 days 10 parsecs"],
  ["BY6", DIRECTORY_FILE_TESTS, "min above max"],
  [
    "BY7",
    CONFIG_DIRECTORY_TESTS,
    "warns when one base directory is inside another, but not when their names only share a prefix",
  ],
  ["BY8", DIRECTORY_FILE_TESTS, "a misspelt option"],
  ["BY9", DIRECTORY_FILE_TESTS, "a key name that contains a slash"],
  ["BY10", DIRECTORY_FILE_TESTS, "a duplicate option"],
  ["BY11", DIRECTORY_FILE_TESTS, "rejects a YAML alias bomb without expanding it, with at most ten errors"],
  [
    "BY12",
    DIRECTORY_FILE_TESTS,
    "the directory config parser reports which line is not valid UTF-8, and accepts a byte order mark",
  ],
  [
    "BY13",
    CONFIG_DIRECTORY_TESTS,
    "loading the configuration reports the errors of all its files, not only the first error",
  ],
  ["BY14", "test/integration/e2e/storage/auto-clean.test.ts", "keep list of old"],
  ["BY15", "test/unit/kernel/storage/recovery/exchange-unsupported.test.ts", "exchange"],
  ["BK1", PUBLIC_KEY_TESTS, "warns about RSA keys, and rejects other key types than Ed25519"],
  ["BK2", PUBLIC_KEY_TESTS, "reports the invalid line %j, and still reads the next line"],
  [
    "BK3",
    PUBLIC_KEY_TESTS,
    "parsePublicKeys accepts a file with harmless extras such as comments, CRLF, a BOM, options and duplicate keys",
  ],
  [
    "BK4",
    PUBLIC_KEY_TESTS,
    "parsePublicKeys accepts a file with harmless extras such as comments, CRLF, a BOM, options and duplicate keys",
  ],
  ["BK5", PUBLIC_KEY_TESTS, "an unsafe key (small order)"],
  [
    "BK7",
    PUBLIC_KEY_TESTS,
    "parsePublicKeys rejects a private key, and tells the user to treat it as compromised",
  ],
  ["BK8", PRIVATE_KEY_TESTS, "the private key parser returns the expected error message and remedy for %s"],
  [
    "BK9",
    CONFIG_DIRECTORY_TESTS,
    "loading the configuration reports the errors of all its files, not only the first error",
  ],
  [
    "BK9",
    PRIVATE_KEY_TESTS,
    "findPrivateKeys warns about a key file that other users can read, and rejects a directory or FIFO without blocking",
  ],
  ["BL1", COMMAND_LINE_TESTS, "the destination is missing"],
  ["BL3", COMMAND_LINE_TESTS, "--early-fraction"],
  ["BL4", COMMAND_LINE_TESTS, "two uploads"],
  ["BL5", COMMAND_LINE_TESTS, "is not an image ID"],
  ["BL6", CLIENT_TESTS, "fails quickly and names the servers when none is reachable"],
  [
    "BL7",
    "test/unit/adapters/client/report/text-formatting.test.ts",
    "printable() and quoted() never return terminal control characters",
  ],
  ["BL8", CLIENT_TESTS, "sync` completes the upload when the process reading its stdout closes the pipe"],
  [
    "BL9",
    SERVER_PROCESS_TESTS,
    "a second server exits with distinct statuses when its port or its database is in use, and the first keeps running",
  ],
  ["BP1", VALUE_TESTS, "peers.txt: parses names, IPv4, IPv6 and ports among comments, blank lines and CRLF"],
  ["BP2", VALUE_TESTS, "peers.txt: skips the invalid line %j with a warning, and reads the next line"],
  [
    "BP3",
    "test/unit/kernel/server/dispatch/resource-limits.test.ts",
    "a server eventually resumes gossip to a peer after a forged packet made that peer's address look like its own",
  ],
  [
    "BP5",
    "test/unit/adapters/daemon/watchers/watchers.test.ts",
    "the peer resolver retries a failed name within seconds, and keeps the last addresses of a name that stops resolving",
  ],
  [
    "BP7",
    "test/integration/e2e/cluster/peer-discovery.test.ts",
    "keeps the last peer list and reports a problem while peers.txt is unreadable",
  ],
  [
    "BP7",
    SERVER_PROCESS_TESTS,
    "applies added and removed keys without a restart, and keeps the old keys when the file has an error",
  ],
  [
    "BF5",
    "test/unit/kernel/storage/upload.test.ts",
    "a second image hard-links unchanged files and reuses the unchanged blocks of changed files",
  ],
  ["BI19", NAME_TESTS, "two forms of a letter"],
  ["BI19", NAME_TESTS, "rejects an image with %s before creating a stage, and leaves nothing behind"],
  ["BF10", NAME_TESTS, "rejects an image with %s before creating a stage, and leaves nothing behind"],
  ["BF10", NAME_TESTS, "rejects an image whose own name is too long for the file system, and aborts cleanly"],
  [
    "BF10",
    "test/unit/kernel/server/monitoring/problems/disk-problems.story",
    "aborts before requesting any block, and suggests a fix, when the file system cannot store the image's names",
  ],
  [
    "BI19",
    "test/unit/kernel/server/dispatch/small-cluster.test.ts",
    "a server whose case-insensitive disk cannot store an image aborts the download without retrying, while the other servers commit it",
  ],
  [
    "BI19",
    NAME_SYSTEM_TESTS,
    "BI19 BF10 rejects and reports names that collide on a case-insensitive file system, while other servers store the image",
  ],
  [
    "BF10",
    NAME_SYSTEM_TESTS,
    "BF10 rejects and reports a name that is too long for the file system, while other servers store the image",
  ],
  [
    "BF11",
    "test/simulation/experiments/crash-points/sweep.test.ts",
    "the %s scenario recovers from a random sample of power cuts, including cuts during recovery",
  ],
  ["BF11", "test/simulation/regressions/disk-refuses-once.sim", "disk"],
  [
    "BE1",
    OPTION_TESTS,
    "exits with status 78 when the machine ID file contains %j, unless the ID is overridden",
  ],
  [
    "BE3",
    "test/unit/adapters/daemon/monitoring/log.test.ts",
    "escapes control characters in untrusted fields, and truncates long values",
  ],
  [
    "BE4",
    "test/unit/adapters/runtime/port-implementations.test.ts",
    "the resolver expands SRV records, and drops loopback and unspecified addresses from DNS responses",
  ],
  [
    "BE4",
    "test/unit/adapters/runtime/port-implementations.test.ts",
    "the resolver appends the default port to IP addresses, and consults the hosts file before DNS",
  ],
  [
    "BS13",
    ENVIRONMENT_TESTS,
    "BF13 BS13 reports a read-only image file system, and resumes downloads once it is writable",
  ],
  [
    "BF7",
    ENVIRONMENT_TESTS,
    "BF7 reports an unmounted image directory, does not treat its images as removed, and recovers once it is mounted",
  ],
  [
    "BF12",
    ENVIRONMENT_TESTS,
    "BF12 reports inode exhaustion, and resumes the download once inodes are available",
  ],
  [
    "BF13",
    ENVIRONMENT_TESTS,
    "BF13 BS13 reports a read-only image file system, and resumes downloads once it is writable",
  ],
  [
    "BE5",
    ENVIRONMENT_TESTS,
    "BE5 downloads an image despite a limit of 64 file descriptors and 100 idle connections",
  ],
  [
    "BE5",
    ENVIRONMENT_TESTS,
    "BE5 refuses to start and explains why when /proc or atomic rename exchange is missing",
  ],
  ["BE6", ENVIRONMENT_TESTS, "BE6 catches up after being suspended for longer than the connection timeout"],
  [
    "BG16",
    "test/system/hostile/forged-gossip.system.ts",
    "drops a datagram flood and still completes an upload",
  ],
  [
    "BL7",
    "test/unit/kernel/client/upload/server-responses.test.ts",
    "with the entry point %s and peer names that resolve to %j, the uploader connects only to %j",
  ],
  [
    "BF1",
    "test/integration/e2e/storage/scrub.test.ts",
    "a scrub reports and repairs two images when a bit flips in a file that is hard-linked into both",
  ],
  ["BF2", "test/unit/kernel/storage/recovery/scrub.test.ts", "is not in the index"],
  [
    "BF9",
    ENVIRONMENT_TESTS,
    "BF9 reports a tree deeper than the file descriptor limit, and still completes other uploads",
  ],
  [
    "BS8",
    "test/unit/kernel/storage/commit/remove-image.test.ts",
    "startup keeps a removed version that 0.6.12 has restored despite the tombstone",
  ],
  ["BS12", ENVIRONMENT_TESTS, "BS12 downloads newer uploads again after being restored from a backup"],
  ["BL2", ENVIRONMENT_TESTS, "BL2 names an unreadable source directory and uploads nothing"],
  [
    "BF4",
    "test/system/paths/symlink-race.system.ts",
    "BF4 writes nothing outside the base directory while a parent is repeatedly swapped with a symlink",
  ],
  [
    "BF5",
    ENVIRONMENT_TESTS,
    "BF5 does not hard-link a file into a new image if it is immutable or has another owner",
  ],
  [
    "BE2",
    "test/system/chaos/chaos.system.ts",
    "loses no data and converges after two minutes of injected faults",
  ],
];

/**
 * Cases withdrawn from the catalogue, with the reason. Version 0.6.12 accepts these inputs, so we must not reject them.
 * Our actual behaviour is still tested.
 */
export const WITHDRAWN_CASES: Readonly<Record<string, string>> = {
  BC10: "timestamp_too_old: a signature of any age is accepted, because a new server must be able to fetch old images",
  BI5: "additional header keys are accepted, and are not part of the digest",
  BY3: "numbers parse as in 0.6.12 (1_0 is ten, quotes are ignored); 0 or more than 16 levels are rejected",
  BY7: "overlapping or missing directories only cause a warning",
  BK3: "options before a key are ignored",
  BK10: "without a key the client warns and continues, and the servers reject the upload",
  BP2: "HOST:PORT and IPv6 entries are supported as an extension",
};

export const ALL_CASE_IDS: readonly string[] = Object.entries(CASE_SECTIONS).flatMap(
  ([section, [, entries]]) => Array.from({ length: entries }, (_, at) => `${section}${at + 1}`),
);
