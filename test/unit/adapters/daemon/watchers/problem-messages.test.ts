/**
 * Triggers every kind of problem in `kernel/boundary/status/problem-catalog.ts` once, and checks that its message states the cause and the
 * remedy. A new kind does not compile until it has an entry in `PROBLEM_CASES`.
 *
 * Configuration problems come from real files. The others come from a node whose disk and peers the test simulates.
 *
 * @module-tag ci
 */
import { PROBLEM_CODES } from "../../../../../kernel/boundary/status/problem-codes/catalog.ts";
import { problemMessages } from "../../../../support/problems.ts";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { loadConfigDirectory } from "../../../../../adapters/daemon/config/load-config.ts";
import { createLiveConfig, type LiveConfig } from "../../../../../adapters/daemon/watchers/live-config.ts";
import { createLiveSecurity } from "../../../../../adapters/daemon/watchers/live-security.ts";
import { loadSecurity, toCredentials } from "../../../../../adapters/daemon/lifecycle/security-mode.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { createLog } from "../../../../../adapters/daemon/monitoring/log.ts";
import { formatClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { type ProblemKind, PROBLEMS } from "../../../../../kernel/boundary/status/problem-catalog.ts";
import { DEFAULT_LIMITS, DEFAULT_SETTINGS } from "../../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { DiskSpace } from "../../../../../kernel/boundary/event.ts";
import type { Digest, UnixMs, VPath } from "../../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { getEntry, setTreeState } from "../../../../../kernel/reconciliation/catalog.ts";
import { setRetainedVersions } from "../../../../../kernel/server/state/releases/history.ts";
import { noteLoggedPath } from "../../../../../kernel/server/state/maintenance/examinations.ts";
import { addRecord } from "../../../../../kernel/reconciliation/record-log.ts";
import { noteRefusedRecord } from "../../../../../kernel/server/records/refused-removals.ts";
import { EMPTY_HOOK_STATE } from "../../../../../kernel/core/wire/files/hook-file.ts";
import {
  createRig,
  directoryOf,
  foundImage,
  imageOf,
  indexOf,
  keepList,
  EMPTY_GOSSIP,
  pathOf,
  startPendingUpload,
  type Rig,
  type RigOptions,
  SELF,
  stateOf,
  START_WALL_MS,
} from "../../../kernel/node-rig.ts";
import { securityOf } from "../../../kernel/server/cluster/auth/fake-peer.ts";
import { createStory } from "../../../../support/story/interpreter.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-kinds-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));

const IMAGE_PATH = pathOf("a");
const IMAGE = imageOf(7);
const STORED_IMAGE = foundImage(IMAGE_PATH, stateOf(IMAGE, START_WALL_MS));
const EIO = { ok: false, code: "io", detail: "unlink: EIO" } as const;
const CLEAN_EVERYTHING = { autoClean: true, keepMin: 0, keepMax: 0, keepRecentMs: 0 };

function startNode(overrides: RigOptions = {}, ...[images, lastRun]: Parameters<Rig["start"]>): Rig {
  const rig = createRig(overrides);
  rig.start(images, lastRun);
  return rig;
}

type HttpResponse = { readonly body: Uint8Array | null; readonly date?: UnixMs };
const encodeText = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Advances time by `seconds`. Each second, the peers in `gossiping` gossip, and `respond` responds to HTTP requests. */
function advance(
  rig: Rig,
  seconds: number,
  gossiping: readonly number[] = [],
  respond: (path: string) => HttpResponse = () => ({ body: null }),
): Rig {
  const reply = (effects: readonly Effect[]): void => {
    for (const effect of effects)
      if (effect.kind === "http_get")
        reply(rig.feed({ kind: "http_got", op: effect.op, ...respond(effect.path) }));
  };
  for (let second = 0; second < seconds; second++) {
    for (const each of gossiping) reply(rig.gossip(each, EMPTY_GOSSIP));
    reply(rig.wait(1_000));
  }
  return rig;
}

/** Waits for a disk request of the given kind, and completes it with `result` (an I/O error by default). */
function completeDiskRequest(
  rig: Rig,
  kind: DiskRequest["kind"],
  result: Parameters<Rig["disk"]>[1] = EIO,
): Rig {
  while (!rig.pending.some(({ request }) => request.kind === kind)) rig.wait(1_000);
  rig.disk(kind, result);
  return rig;
}

function commitImage(overrides: RigOptions = {}): Rig {
  const rig = startNode(overrides);
  rig.open(2);
  rig.upload(2, 1, "a", IMAGE);
  rig.commit(IMAGE);
  return rig;
}

function reportVolume(overrides: Partial<DiskSpace>): Rig {
  const rig = startNode();
  const volume = { root: "/srv/site" as RootName, totalBytes: 2 ** 36, freeBytes: 2 ** 35 };
  rig.feed({ kind: "space", places: [{ ...volume, ...overrides }] });
  return rig;
}

/**
 * Starts with a valid configuration, overwrites one file, and feeds the errors of the next poll or reload to a node.
 */
function changeConfigFile(file: string, text: string, trigger: "poll" | "reload" = "poll"): Rig {
  const home = mkdtempSync(join(base, "etc-"));
  const db = join(home, "db");
  const write = (name: string, content: string): void =>
    writeFileSync(join(home, name), content, { mode: 0o600 });
  for (const directory of ["configs", "db"]) mkdirSync(join(home, directory));
  write("configs/site.yaml", `directory: ${base}/site\nappend-only: false\nnum-levels: 1\n`);
  write("master.key", `${newKeyPair("test").public}\n`);
  write("peers.txt", "n1\n");
  write("cluster.key", formatClusterKey());
  const read = loadConfigDirectory(home, db);
  if (!read.ok) throw new Error("the initial configuration must be valid");
  const sources = { path: home, options: read.security, isForcedOpen: false, host: "127.0.0.1" };
  const keyring = createKeyring(toCredentials(loadSecurity({ ...sources, wall: Date.now() }, "open")));
  const security = createLiveSecurity({ ...sources, db, keyring, wall: Date.now });
  const live: LiveConfig = createLiveConfig({
    path: home,
    db,
    start: read.config,
    host: "0.0.0.0",
    security,
  });
  const log = createLog({ level: "silent", machine: null, write: () => {}, mono: () => 0 });
  live.poll(log);
  write(file, text);
  const rig = startNode();
  for (const event of live[trigger](log).events) if (event.kind === "files_kept") rig.feed(event);
  return rig;
}

/** Makes a peer respond to a listing request with a malformed listing. */
function receiveInvalidListing(): Rig {
  const rig = startNode();
  const baseDirs = new Map([["/site" as VPath, "ab".repeat(32) as Digest]]);
  const dialled = rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs }).find((each) => each.kind === "dial");
  if (dialled?.kind !== "dial") throw new Error("the peer was not dialled");
  const { conn, address } = dialled;
  rig.feed({ kind: "conn_open", conn, address, side: "dialled" });
  const [id = 0] = rig.node.connections.conns.get(conn)?.calls.keys() ?? [];
  const [configHash, keepListHash] = ["00".repeat(32) as Digest, "00".repeat(32) as Digest];
  const response = { type: "GetBaseDir", configHash, keepListHash, listing: [] } as const;
  const bytes = encodeFrame({ kind: "response", id, response });
  bytes[bytes.length - 1] = 0x80; // a CBOR array instead of a map
  rig.feed({ kind: "frame", conn, bytes });
  return rig;
}

function rejectByHook(): Rig {
  const rig = createRig();
  const everywhere = {
    ...DEFAULT_SETTINGS.everywhere,
    check: { command: ["/bin/check"], timeoutMs: 1_000 },
  };
  rig.node.config = { ...rig.node.config, settings: { ...DEFAULT_SETTINGS, everywhere } };
  rig.start([STORED_IMAGE]);
  const hookState = {
    ...EMPTY_HOOK_STATE,
    refused: { image: imageOf(8), timestamp: START_WALL_MS + 1, why: "exit code 1" },
  };
  return completeDiskRequest(rig, "read_marks", {
    ok: true,
    value: { kind: "marks", marks: [{ path: IMAGE_PATH, mark: hookState }] },
  });
}

type ProblemCase = readonly [bring: () => Rig, says: RegExp];

const PROBLEM_CASES: Readonly<Record<ProblemKind, ProblemCase>> = {
  configuration: [
    () => changeConfigFile("configs/site.yaml", "directory: [\n", "reload"),
    /site\.yaml:\d+:\d+: .*the previous configuration stays active.*: fix the file, then send SIGHUP/,
  ],
  "applied configuration": [
    () => {
      const rig = startNode();
      for (const ms of [20_000, 1_000]) {
        rig.gossip(1, { ...EMPTY_GOSSIP, applied: { generation: 4, digest: "ab".repeat(32) as Digest } });
        rig.wait(ms);
      }
      return rig;
    },
    /has missed configuration number 4 \(it has none\).*: run `ciruela setup` in the project/,
  ],
  keys: [
    () => changeConfigFile("master.key", "no key\n"),
    /master\.key:1:1: .*only the keys on valid lines are accepted/,
  ],
  peers: [
    () => changeConfigFile("peers.txt", "n1\nn 2\n"),
    /peers\.txt:2:1: invalid host "n 2", line skipped: write one host name or address per line/,
  ],
  "cluster key": [
    () => changeConfigFile("cluster.key", "x\n"),
    /cluster\.key:1:1: .*keeps its previous cluster keys/,
  ],
  "page tokens": [
    () => changeConfigFile("page-tokens.txt", "anna\n"),
    /page-tokens\.txt:1:1: line ignored.*: remove it, and create a token/,
  ],
  modes: [
    () => {
      const rig = advance(startNode({ security: securityOf("mixed") }), 2, [1]);
      rig.setClock(86_400_000);
      return advance(rig, 2, [1]);
    },
    /for more than a day .* have no cluster key: n1; give them cluster\.key/,
  ],
  certificate: [
    () => changeConfigFile("server.yaml", "tls-certificate: own.pem\ntls-key: own-key.pem\n", "reload"),
    /own\.pem:1:1: no such file: create the file.*browsers get the previous certificate, or one/,
  ],
  "upload-keys of KEY": [
    () => advance(startNode({ settings: { uploadKeys: ["ci"] } }), 2),
    /missing key file keys\/ci\.key: add the public key there/,
  ],
  "num-levels of KEY": [
    () => {
      const rig = startNode({ settings: { numLevels: 2 } });
      rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs: new Map([["/site" as VPath, "ab".repeat(32) as Digest]]) });
      return rig;
    },
    /stores this base directory with num-levels 1, .*use the same num-levels on all servers/,
  ],
  "policy of KEY": [
    () => {
      const rig = createRig();
      const everywhere = { ...DEFAULT_SETTINGS.everywhere, requiredSignatures: 9 };
      rig.node.config = { ...rig.node.config, settings: { ...DEFAULT_SETTINGS, everywhere } };
      rig.start();
      return advance(rig, 2);
    },
    /required-signatures is 9, but .* no new version can be deployed: add deploy keys, or lower/,
  ],
  "keep list of KEY": [
    () => {
      const rig = startNode({ settings: { autoClean: true, keepListFile: "/srv/keep" } });
      rig.feed(keepList(null));
      return advance(rig, 2);
    },
    /\/srv\/keep.*no such file.*nothing is removed/,
  ],
  "directory KEY": [
    () => {
      const rig = startNode();
      rig.feed({ kind: "config_changed", directories: [directoryOf("new"), directoryOf("site")] });
      return completeDiskRequest(rig, "adopt", { ok: false, code: "missing", detail: "root: ENOENT" });
    },
    /cannot serve \/srv\/new: the file or directory does not exist .*; restore it/,
  ],
  "images of KEY": [
    () => startNode({}, [{ ...STORED_IMAGE, missing: true }]),
    /1 of 1 paths are missing from \/srv\/site: .*stop the server, mount it and start/,
  ],
  "voters of KEY": [
    startWithLostVoters,
    /the voters are still self, e, f, .* pins n1: give a majority .* `ciruela voters reset`/,
  ],
  "voter majority of KEY": [
    startWithLostVoters,
    /\/site are blocked .*1 of 6 voters available; missing: .* `ciruela voters reset`/,
  ],
  "clocks of peers": [
    () => {
      const rig = startNode();
      return advance(rig, 30, [1, 2], () => ({
        body: encodeText("{}"),
        date: (START_WALL_MS + rig.now().mono + 600_000) as UnixMs,
      }));
    },
    /2 of 2 peers show about .*: correct this server's clock/,
  ],
  clock: [() => startNode({}, [], { ranUntil: "unknown" }), /auto-clean is paused .*; check the clock/],
  "machine id": [
    () => {
      const rig = startNode();
      const request = rig.gossip(1, EMPTY_GOSSIP, SELF).find((each) => each.kind === "http_get");
      if (request?.kind !== "http_get") throw new Error("no status request was sent to the other server");
      const body = encodeText(JSON.stringify({ machine_id: SELF, run: "another" }));
      rig.feed({ kind: "http_got", op: request.op, body });
      return rig;
    },
    /have the same machine ID: .*\/etc\/machine-id/,
  ],
  network: [() => advance(startNode(), 300), /port 24783/],
  "peer ADDRESS": [
    () => advance(startNode(), 120, [1], () => ({ body: encodeText("{}") })),
    /n2 .*is reachable over TCP but not over UDP .*: open its port \d+ for UDP/,
  ],
  "key of ADDRESS": [
    () => advance(startNode({ security: securityOf("closed") }), 10, [1]),
    /n1 .*without a cluster key.*: copy cluster\.key from this server/,
  ],
  "space in PLACE": [
    () => reportVolume({ freeBytes: 0 }),
    /less than \d+ MiB of disk space is free, .*: free up disk space/,
  ],
  "disk of PLACE": [
    () => reportVolume({ refusal: { code: "read_only", detail: "EROFS" } }),
    /the file system is read-only .*; add the directory to ReadWritePaths= in the systemd unit and restart, or check the kernel log \(dmesg\) and remount it read-write/,
  ],
  "connections of ADDRESS": [
    () => {
      const long = ["/metrics", "/base-dirs/"];
      const short = (path: string): HttpResponse => ({ body: long.includes(path) ? null : encodeText("{}") });
      return advance(startNode({ peers: 1, limits: { stillMs: 20_000 } }), 60, [1], short);
    },
    /large packets are lost over TCP .*: allow ICMP/,
  ],
  "refused connections": [
    () => {
      const rig = startNode();
      rig.feed({ kind: "conn_refused", limit: "websocket", host: "10.9.9.8", scope: "address", max: 125 });
      return rig;
    },
    /from 10\.9\.9\.8 at the limit of 125 WebSocket connections per address: .*raise --max-connections/,
  ],
  "frozen disk PLACE": [
    () => {
      const rig = startNode({ limits: { stillMs: 20_000 } });
      rig.open(2);
      rig.upload(2, 1, "a", IMAGE); // the upload record write never completes
      return advance(rig, 40);
    },
    /not responded for at least a minute: check the kernel log.*fsfreeze/,
  ],
  "start: PATH": [
    () =>
      startNode({}, [
        foundImage(IMAGE_PATH, null, { published: { timestamp: START_WALL_MS, image: IMAGE } }),
      ]),
    /the state file of the last deployed version, .* is missing: .*deploy it again/,
  ],
  "download PATH": [
    () => completeDiskRequest(startPendingUpload(IMAGE), "load_index"),
    /the disk reported an I\/O error .*; check the kernel/,
  ],
  "removal of PATH": [
    () =>
      completeDiskRequest(commitImage({ settings: CLEAN_EVERYTHING }), "remove", {
        ...EIO,
        code: "removal_begun",
      }),
    /the path is still being deleted .*; the server retries/,
  ],
  "approval of PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      const { node } = rig;
      const everywhere = { ...DEFAULT_SETTINGS.everywhere, requiredSignatures: 2 };
      node.config = { ...node.config, settings: { ...DEFAULT_SETTINGS, everywhere } };
      const { image, timestamp: time } = getEntry(node.catalog, IMAGE_PATH).committed;
      const signers = { version: node.auth.keys.master[0], approve: "e".repeat(64) };
      const records = Object.entries(signers).map(([kind, key], at) => ({
        key,
        payload: new Uint8Array(),
        signature: new Uint8Array(64).fill(at + 1),
        statement: { kind, path: IMAGE_PATH, image, time, expires: time },
      }));
      const directory = node.records.directories.get("site");
      for (const record of records) addRecord(directory.log, record);
      directory.policy = {
        requiredSignatures: 2,
        environment: null,
        since: 0,
        revoked: [{ key: signers.approve, at: time + 1 }],
      };
      return advance(rig, 2);
    },
    /approved with a key that has been revoked.* would refuse it: .*ciruela approve -d .* --version [0-9a-f]{64}/,
  ],
  "conflict at PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      rig.node.antiEntropy.conflicts.set(IMAGE_PATH, {
        ours: IMAGE,
        theirs: "e".repeat(64),
        address: "10.0.0.2:24783",
        until: Infinity,
      });
      return advance(rig, 2);
    },
    /version \w{8} is live here, but 10.0.0.2:24783 has eeeeeeee.*allow-delete.*ciruela delete -d \/site\/a/,
  ],
  "versions of PATH": [
    () => {
      const rig = startNode();
      const seenAt = rig.node.now.mono;
      rig.node.antiEntropy.differences.set(IMAGE_PATH, {
        code: "peer_version_halted",
        version: { image: IMAGE },
        address: "10.0.0.2:24783",
        since: seenAt - 60_000,
        seenAt,
      });
      return advance(rig, 2);
    },
    /10.0.0.2.* serves version \w{8}, whose rollout .*ciruela release retry/,
  ],
  "verification of KEY": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      setTreeState(rig.node.catalog, IMAGE_PATH, "unidentified");
      rig.node.scrub.reportAt = rig.node.now.mono;
      return advance(rig, 2);
    },
    /1 of the paths in \S+ may hold another version.*deploy a path again/,
  ],
  "state of PATH": [
    () => {
      const rig = startNode({ background: [] });
      noteLoggedPath(rig.node, IMAGE_PATH);
      for (const seconds of [7, 3]) {
        const { op } = advance(rig, seconds).pending.findLast(
          ({ request }) => request.kind === "examine_path",
        );
        rig.feed({ kind: "disk_done", op, result: { ok: true, value: { kind: "unrecorded" } } });
      }
      return rig;
    },
    /site\/a has files that belong to no version.*ciruela delete -d \/site\/a/,
  ],
  "release of PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      const { catalog, records, history, config } = rig.node;
      const live = getEntry(catalog, IMAGE_PATH).committed;
      const version = { ...live, image: "e".repeat(64), timestamp: live.timestamp - 2 };
      const origin = { parent: { image: "f".repeat(64), timestamp: live.timestamp - 4 } };
      [
        ["version", version],
        ["version", live],
        ["deploy", live],
      ].forEach(([kind, { image, timestamp: time }], at) =>
        addRecord(records.directories.get("site").log, {
          key: "e".repeat(64),
          payload: new Uint8Array(),
          signature: new Uint8Array(64).fill(at + 1),
          statement: { kind, path: IMAGE_PATH, image, time, origin },
        }),
      );
      setRetainedVersions(history, IMAGE_PATH, [
        { version, directory: config.directories[0], stage: "kept", isTakenBack: false },
      ]);
      return advance(rig, 2);
    },
    /release e{8} was replaced by [0-9a-f]{8}, .*`ciruela rollback -d \S+ --to e{64}`/,
  ],
  "deletion of PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      noteRefusedRecord(
        rig.node,
        { kind: "delete", path: IMAGE_PATH, time: START_WALL_MS + 1 },
        "signature_mismatch",
      );
      return advance(rig, 2);
    },
    /this server does not accept its key, and still serves the path: delete the path or deploy it again/,
  ],
  "cleanup of PATH": [
    () => completeDiskRequest(commitImage(), "delete_old"),
    /the disk reported an I\/O error .*; check the kernel.*; the server keeps trying to delete it/,
  ],
  "readers of PATH": [
    () =>
      completeDiskRequest(commitImage(), "delete_old", { ok: true, value: { kind: "done", wasInUse: true } }),
    /a replaced version was deleted although a program had locked it, .*: restart the programs/,
  ],
  "mount in PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      const volume = { root: "/srv/site" as RootName, totalBytes: 0, freeBytes: 0 };
      rig.feed({ kind: "space", places: [{ ...volume, mounts: ["/a/photos" as ByteString] }] });
      return rig;
    },
    /a volume is mounted at \/srv\/site\/a\/photos; .*: unmount it, mount it outside the path/,
  ],
  "permissions of PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      advance(rig, DEFAULT_LIMITS.scrubAfterMs / 1_000);
      const value = { kind: "shape", wrong: "/key differs", privateFile: "key", index: indexOf(IMAGE, 1) };
      return completeDiskRequest(rig, "scrub_shape", { ok: true, value });
    },
    /the mode of key was changed, .*: to keep files private, set the mode 0700 or 0750 on the base directory/,
  ],
  "damage of PATH": [
    () => {
      const rig = startNode({}, [STORED_IMAGE]);
      advance(rig, DEFAULT_LIMITS.scrubAfterMs / 1_000);
      return completeDiskRequest(rig, "scrub_shape", {
        ok: true,
        value: { kind: "shape", wrong: "/x is missing", index: indexOf(IMAGE, 1) },
      });
    },
    /the stored version is damaged, \/x is missing: the server downloads it again .*; unless you have restored a backup, look for a program that writes there, or check the disk/,
  ],
  "hooks of PATH": [
    rejectByHook,
    /the `check` hook rejected 00000000: exit code 1; deploy a corrected version/,
  ],
  "service NAME": [
    () => createStory("start restart=app.service; wait 1s; done show state=failed; wait 1s").scene.rig,
    /app.service is failed: read its log with `journalctl -u app.service -n 50`, and start it/,
  ],
  "listing of PATH": [receiveInvalidListing, /sent an invalid listing .*: upgrade or restart that server/],
};

test.each(Object.keys(PROBLEMS) as readonly ProblemKind[])(
  'the problem "%s" states its cause and its remedy',
  (kind) => {
    const [trigger, pattern] = PROBLEM_CASES[kind];
    const name = /(KEY|PATH|PLACE|NAME|ADDRESS)$/.exec(kind)?.[0] ?? "";
    const start = kind.slice(0, kind.length - name.length);
    const { node } = trigger();
    const reported = problemMessages(node).filter(([subject]) =>
      name === "" ? subject === start : subject.startsWith(start),
    );
    expect(reported).toEqual([[expect.any(String), expect.stringMatching(pattern)]]);
    const [[subject, message] = ["", ""]] = reported;
    expect(PROBLEM_CODES[node.problems.list.get(subject).code].kinds).toContain(kind);
    expect(message.startsWith(`${subject.slice(start.length)}: `), `${subject}: ${message}`).toBe(false);
  },
);

function startWithLostVoters() {
  const rig = startNode({}, [], { voting: ["site"] });
  const everywhere = { ...DEFAULT_SETTINGS.everywhere, voters: ["n1"] };
  rig.node.config = { ...rig.node.config, settings: { ...DEFAULT_SETTINGS, everywhere } };
  const token = "0".repeat(32);
  const gone = ["e", "f", "d", "c", "b"].map((digit) => ({
    machine: digit.repeat(32),
    token,
    name: digit,
    address: null,
  }));
  const members = [{ machine: SELF, token, name: "self", address: null }, ...gone];
  const epoch = {
    number: 4,
    id: token,
    members,
    previous: null,
    isForced: false,
    cluster: token,
    replaces: [],
    isManual: false,
  };
  const state = { token, epoch, activeIn: token, promised: null, accepted: null, identities: [] };
  completeDiskRequest(rig, "load_votes", { ok: true, value: { kind: "votes", state, records: [] } });
  for (let second = 0; second < 100; second++) {
    if (rig.pending.some(({ request }) => request.kind === "save_votes"))
      rig.disk("save_votes", { ok: true, value: { kind: "done" } });
    advance(rig, 1, [1, 2]);
  }
  return rig;
}
