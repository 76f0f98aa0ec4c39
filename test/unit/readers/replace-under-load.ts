/** Runs the Node and Python load generators while a real server repeatedly replaces the directory that they read. */
import { join } from "node:path";
import { runUpload } from "../../../adapters/client/upload/run-upload.ts";
import { findPrivateKeys } from "../../../adapters/crypto/ssh-keys/private-keys.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { type RunningProcess, spawnProcess, until } from "../../support/rig/child-processes.ts";
import { writeFileTree, type ClusterRig } from "../../support/rig/cluster-rig.ts";
import { ClusterAccess } from "../../../adapters/client/connection/cluster-access.ts";

const APPLICATIONS = {
  node: [process.execPath, join(import.meta.dirname, "load.mjs")],
  python: ["python3", join(import.meta.dirname, "load.py")],
} as const;
const PATH = "/site/current" as VPath;
const PAGES = 10;
const NOTIFICATION_TIMEOUT_MS = 30_000; // Generous, because the machine may be heavily loaded.

/** The statistics that a load generator reports. */
export type ReaderLoadStats = {
  /** The versions that the application was notified of, in order. */
  readonly told: readonly number[];
  readonly requests: number;
  /** Number of requests that read files from two different versions. */
  readonly mixed: number;
  /** Number of requests that failed because a file or directory was missing. */
  readonly failed: number;
  readonly example: string | null;
  /** Number of distinct versions that the requests read. */
  readonly versions: number;
  readonly seconds: number;
};

/** Uploads versions 1 to `count`, waiting after each until both applications have been notified of it. */
export async function replaceUnderLoad(
  rig: ClusterRig,
  count: number,
): Promise<Readonly<Record<keyof typeof APPLICATIONS, ReaderLoadStats>>> {
  await uploadVersion(rig, 1);
  const target = join(rig.rootOf(1), "current");
  const [node, python] = [APPLICATIONS.node, APPLICATIONS.python].map((words) =>
    spawnProcess([...words, target]),
  );
  if (node === undefined || python === undefined) throw new Error("both applications must have started");
  try {
    for (let version = 1; version <= count; version++) {
      if (version > 1) await uploadVersion(rig, version);
      const isNotified = (each: RunningProcess): boolean =>
        each.end() !== null || each.log().includes(`told ${version}\n`);
      await until(
        `both applications are notified of version ${version}`,
        () => isNotified(node) && isNotified(python),
        NOTIFICATION_TIMEOUT_MS,
      );
    }
  } finally {
    await Promise.all([node, python].map((each) => each.stop("SIGTERM")));
  }
  return { node: parseStats(node), python: parseStats(python) };
}

async function uploadVersion(rig: ClusterRig, version: number): Promise<void> {
  const text = String(version);
  const pages = Array.from({ length: PAGES }, (_, at) => [`pages/${at}`, text]);
  const files = { version: text, [`only-in-${text}`]: text, ...Object.fromEntries(pages) };
  const source = writeFileTree(rig.path(`version-${version}`), files) as RootName;
  // Run the uploader in this process, because starting Node for each version would dominate the test's time.
  const { keys } = findPrivateKeys({ files: [rig.keyFile], variables: [] }, {});
  const clusters = [{ name: "one", entryPoints: [rig.addressOf(1)] }];
  const job = { source, path: PATH, mode: "replace", oldImage: null } as const;
  const { succeeded } = await runUpload(
    [job],
    { ...UPLOAD_OPTIONS, access: new ClusterAccess(rig.port), clusters },
    1_000,
    keys,
    () => {},
  );
  if (!succeeded) throw new Error(`version ${version} was not uploaded: ${rig.logOf(1)}`);
}

const UPLOAD_OPTIONS = {
  diskThreads: 1,
  cache: false,
  features: [],
  cluster: null,
  identityFiles: [],
  identityVariables: [],
  trustedKeys: null,
  earlyMs: 30_000,
  earlyShare: 750,
  earlyHosts: 3,
  deadlineMs: 60_000,
  confirm: null,
  progressMs: null,
  json: false,
};

function parseStats(application: RunningProcess): ReaderLoadStats {
  const lines = application.log().trimEnd().split("\n");
  const told = lines.flatMap((line) => (line.startsWith("told ") ? [Number(line.slice(5))] : []));
  return { ...(JSON.parse(lines.at(-1) ?? "") as Omit<ReaderLoadStats, "told">), told };
}
