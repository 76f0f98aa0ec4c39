/**
 * The import rules of the repository. `docs/dev/architecture.md` explains them and must name every exception.
 *
 * The kernel's top-level directories form layers without cycles. The server's modules are ordered too, but a few of them
 * call upwards, and `UPWARD_IMPORTS` lists each such import.
 */

/** For each top-level directory of the kernel, the path prefixes that it may import besides itself. */
const KERNEL_LAYERS: Readonly<Record<string, readonly string[]>> = {
  core: [],
  signatures: ["core/"],
  reconciliation: ["core/"],
  storage: ["core/", "reconciliation/"],
  boundary: [
    "core/",
    "signatures/",
    "reconciliation/",
    "storage/disk-requests.ts",
    "storage/disk-results.ts",
    "storage/io/error-messages.ts",
    "storage/io/syscall-types.ts",
  ],
  rpc: ["core/", "boundary/"],
  gossip: ["core/", "boundary/"],
  "block-scheduling": [
    "core/",
    "boundary/",
    "reconciliation/",
    "storage/disk-requests.ts",
    "storage/disk-results.ts",
  ],
  client: ["core/", "signatures/", "reconciliation/", "storage/", "boundary/", "rpc/"],
  server: [
    "core/",
    "signatures/",
    "reconciliation/",
    "storage/",
    "boundary/",
    "rpc/",
    "gossip/",
    "block-scheduling/",
  ],
  "api.ts": [""],
};

/** The modules of `kernel/server/`, lowest first. A module may import those before it. */
const SERVER_MODULES = [
  "state/",
  "monitoring/problems/",
  "cluster/membership/",
  "releases/canary/",
  "cluster/auth/",
  "records/",
  "replication/receipts/",
  "maintenance/gc/",
  "releases/history/",
  "maintenance/space/",
  "maintenance/scrub/",
  "releases/services/",
  "releases/hooks/",
  "monitoring/outdated-paths.ts",
  "replication/serving/",
  "replication/downloads/",
  "replication/admission/",
  "replication/votes/",
  "replication/anti-entropy/",
  "maintenance/retention/",
  "maintenance/directories/",
  "monitoring/stalls/",
  "monitoring/removed-paths.ts",
  "monitoring/status/",
  "recording/",
  "dispatch/",
];

const SERVER = "kernel/server/";

/**
 * The server's code that reports to the outside: probes, pages, metrics, watches, receipts and hooks. It learns what a path
 * has from `state/path-state.ts`, because the catalog names a version even if the disk has another.
 */
const OUTWARD_CODE = [
  "monitoring/",
  "records/log-endpoint.ts",
  "releases/hooks/",
  "releases/services/",
  "replication/anti-entropy/catch-up.ts",
  "replication/anti-entropy/join.ts",
  "replication/anti-entropy/verified-copies.ts",
  "replication/receipts/",
  "replication/serving/confirmation.ts",
  "replication/serving/push-versions.ts",
  "state/releases/hook-record.ts",
].map((prefix) => SERVER + prefix);
const CATALOG_FILES = ["kernel/reconciliation/catalog.ts", "kernel/reconciliation/sparse-metadata.ts"];

export function reportsToOutside(path: string): boolean {
  return startsWithAny(path, OUTWARD_CODE);
}

/** Imports from a server module of a higher one: each imported file with the files that may import it. */
const UPWARD: Readonly<Record<string, readonly string[]>> = {
  "dispatch/domain-events.ts": [
    "maintenance/directories/reload.ts",
    "maintenance/directories/rescan.ts",
    "maintenance/retention/deletion.ts",
    "maintenance/retention/retention.ts",
    "releases/canary/canary.ts",
    "releases/hooks/check-hook.ts",
    "replication/admission/upload-outcome.ts",
    "replication/downloads/downloads.ts",
  ],
  "replication/admission/admission.ts": ["releases/canary/canary.ts"],
  "replication/downloads/downloads.ts": ["releases/hooks/check-hook.ts"],
};

/** The exceptions to the order of the server's modules, as paths from the repository root. */
export const UPWARD_IMPORTS: readonly { readonly from: string; readonly to: string }[] = Object.entries(
  UPWARD,
).flatMap(([to, importers]) => importers.map((from) => ({ from: SERVER + from, to: SERVER + to })));

/** The directories of `adapters/`, lowest first. A directory may import those before it, and the files at the top level. */
const ADAPTER_LAYERS = [
  "runtime",
  "process",
  "config",
  "crypto",
  "disk",
  "net",
  "embedding",
  "daemon",
  "client",
  "mount",
  "cli",
  "demo",
];

/** The parts of the kernel that adapters may import. They exclude the wire format and the internals of the state machines. */
const KERNEL_INTERFACE = [
  "api.ts",
  "boundary/",
  "client/deployment/",
  "client/outcome/",
  "client/pool/",
  "client/read/reader.ts",
  "client/records/",
  "client/setup/",
  "client/survey/audit.ts",
  "client/survey/canary-groups.ts",
  "client/survey/expiry-plan.ts",
  "client/survey/release-history.ts",
  "client/survey/release-plan.ts",
  "client/survey/retry-rules.ts",
  "client/survey/safe-removal.ts",
  "client/survey/survey.ts",
  "client/update/",
  "client/upload/replace-outcome.ts",
  "client/upload/uploader.ts",
  "client/voters/voters-client.ts",
  "client/watch/",
  "core/base/assert.ts",
  "core/base/bounded-map.ts",
  "core/base/brand.ts",
  "core/base/headroom.ts",
  "core/base/result.ts",
  "core/base/shared-buffers.ts",
  "core/base/shell-quote.ts",
  "core/base/text.ts",
  "core/features/",
  "core/index/",
  "core/model/",
  "core/wire/limits.ts",
  "gossip/peer-list.ts",
  "reconciliation/image-name.ts",
  "reconciliation/version-role.ts",
  "rpc/stream-acceptor.ts",
  "server/dispatch/step.ts",
  "server/monitoring/status/dashboard-data.ts",
  "server/monitoring/status/status.ts",
  "server/recording/recording.ts",
  "signatures/payload.ts",
  "signatures/public-key.ts",
  "signatures/small-order.ts",
  "storage/",
].map((prefix) => `kernel/${prefix}`);

/** The simulator may not import the kernel's wire codecs, so that its invariants decode traffic independently. */
const SIMULATOR_IMPORTS = [
  ...KERNEL_INTERFACE,
  "kernel/core/base/",
  "kernel/reconciliation/version.ts",
  "kernel/server/state/comparison-fields.ts",
  "kernel/signatures/",
  "adapters/daemon/dashboard/browser/components/dom.ts",
  "adapters/runtime/driver.ts",
  "adapters/runtime/pool-driver.ts",
  "adapters/runtime/ports.ts",
  "adapters/runtime/stream-server.ts",
  "sim/",
];

/** The self-checks and the state that the simulator's protocol invariants audit. No adapter may import them. */
const AUDITED_STATE = [
  "block-scheduling/download-state.ts",
  "client/read/invariants.ts",
  "client/upload/invariants.ts",
  "server/dispatch/invariants.ts",
].map((file) => `kernel/${file}`);

const KERNEL_PACKAGES = /^(@noble\/hashes\/.*|@noble\/ed25519|cbor-x\/index-no-eval|ignore)$/;
/** `docs/dev/architecture.md` gives the reason for each of these dependencies. */
const ADAPTER_PACKAGES =
  /^(node:.*|@peculiar\/x509|reflect-metadata|ws|koffi|hash-wasm|commander|yaml|diff|ignore|bcrypt-pbkdf|pino)$/;

const startsWithAny = (path: string, prefixes: readonly string[]): boolean =>
  prefixes.some((prefix) => path.startsWith(prefix));

/** Returns true if the file `from` may import the file `to`. Both are paths from the repository root. */
export function mayImportFile(from: string, to: string): boolean {
  switch (from.split("/")[0]) {
    case "test":
      return true;
    case "kernel":
      return mayImportWithinKernel(from, to);
    case "readers":
      return false; // Applications copy a reader as a single file.
    case "adapters":
      if (to.startsWith("adapters/")) return followsAdapterOrder(from, to);
      // The transport recognises a `Watch` request by its first bytes, and decodes nothing.
      if (from === "adapters/net/websocket/transport.ts" && to === "kernel/core/wire/messages/watch-types.ts")
        return true;
      return startsWithAny(to, [...KERNEL_INTERFACE, "readers/"]);
    case "sim":
      // The reference model shares no decision with the kernel, and no invariant can see the script.
      if (from.startsWith("sim/model/") && to.startsWith("kernel/"))
        return startsWithAny(to, ["kernel/core/base/", "kernel/core/model/hook-events.ts"]);
      if (
        startsWithAny(from, ["sim/model/", "sim/invariants/guarantees/"]) &&
        /\/(script|cluster-state)\.ts$/.test(to)
      )
        return false;
      if (from.startsWith("sim/invariants/protocol/") && AUDITED_STATE.includes(to)) return true;
      // `mutate --ci` measures the tests of a tier.
      if (from === "sim/cli/mutation/sample/check-lists.ts" && to === "test/support/tiers.ts") return true;
      // The swarm model runs the block scheduler without a server around it.
      if (from.startsWith("sim/experiments/swarm-model/")) return startsWithAny(to, ["kernel/", "sim/"]);
      return startsWithAny(to, SIMULATOR_IMPORTS);
    default:
      return false;
  }
}

function mayImportWithinKernel(from: string, to: string): boolean {
  // This keeps the self-checks out of the executables.
  if (to.endsWith("invariants.ts") && !from.endsWith("invariants.ts")) return false;
  if (reportsToOutside(from) && CATALOG_FILES.includes(to)) return false;
  if (from.startsWith(SERVER) && to.startsWith(SERVER))
    return (
      followsServerOrder(from, to) || UPWARD_IMPORTS.some((each) => each.from === from && each.to === to)
    );
  const layer = from.split("/")[1] ?? "";
  const lower = KERNEL_LAYERS[layer];
  if (lower === undefined) return false;
  return startsWithAny(
    to,
    [`${layer}/`, ...lower].map((prefix) => `kernel/${prefix}`),
  );
}

function followsAdapterOrder(from: string, to: string): boolean {
  const rankOf = (path: string): number =>
    ADAPTER_LAYERS.findIndex((name) => path.startsWith(`adapters/${name}/`));
  return to.split("/").length === 2 || (rankOf(to) >= 0 && rankOf(to) <= rankOf(from));
}

/** Returns true if both files belong to listed server modules, and `to` is not in a higher module than `from`. */
export function followsServerOrder(from: string, to: string): boolean {
  const rankOf = (path: string): number =>
    SERVER_MODULES.findIndex((module) => path.startsWith(SERVER + module));
  return rankOf(to) >= 0 && rankOf(to) <= rankOf(from);
}

/** Returns true if the file `from` may import the npm package or Node.js module `name`. */
export function mayImportPackage(from: string, name: string): boolean {
  switch (from.split("/")[0]) {
    case "test":
      return true;
    case "kernel":
      return KERNEL_PACKAGES.test(name);
    case "readers":
      return name.startsWith("node:");
    case "adapters":
      // The simulator runs these two files, so they must not depend on Node.js.
      return !/^adapters\/runtime\/(ports|driver)\.ts$/.test(from) && ADAPTER_PACKAGES.test(name);
    case "sim":
      if (name.startsWith("node:")) return /^sim\/(main\.ts|start\.ts|cli\/)/.test(from);
      if (/^(esbuild|hash-wasm|commander|vitest|rolldown\/.*)$/.test(name))
        return from.startsWith("sim/cli/");
      return name === "fast-check" || name.startsWith("pure-rand/") || name.startsWith("@noble/");
    default:
      return false;
  }
}
