/** An example of every problem code. */
import {
  type FieldsOf,
  type ProblemCode,
  problemOf,
} from "../../kernel/boundary/status/problem-codes/catalog.ts";

const IMAGE = "ab".repeat(32);
const TIME = "2026-01-31T12:00:00Z";
const PEER = { server: "web2 (10.0.0.2:24783)", address: "10.0.0.2:24783" };
const DENIED = { error: "not_permitted", detail: "open: EACCES" };
const APPROVE = "ciruela approve -d /site/a";

/** For each code, a subject and the values of its fields. */
const SAMPLES: { readonly [Code in ProblemCode]: readonly [about: string, fields: FieldsOf<Code>] } = {
  config_file: ["keys", { detail: "master.key:1:1: not a key: remove the line" }],
  config_missed: ["applied configuration", { generation: 3, peer_generation: 4 }],
  modes_differ: ["modes", { mode: "closed", peer_mode: "mixed", servers: ["web2"], count: 3 }],
  key_file_missing: ["upload-keys of site", { directory: "site", names: ["ci"] }],
  key_name_has_extension: ["upload-keys of site", { directory: "site", names: ["ci.key"] }],
  signer_unknown: ["upload-keys of site", { path: "/site/a", time: TIME, expiry: "2026-02-01T00:00:00Z" }],
  levels_differ: ["num-levels of site", { address: PEER.address, levels: 1, peer_levels: 2 }],
  too_few_deploy_keys: ["policy of site", { needed: 2, total: 1, servers: ["web2"], count: 1 }],
  policy_unsupported: ["policy of site", { servers: ["web2"], count: 1 }],
  keep_list_unusable: [
    "keep list of site",
    { directory: "site", place: "/etc/keep", detail: "no such file" },
  ],
  foreign_cluster: ["voters of site", { servers: [PEER.address] }],
  voters_differ: ["voters of site", { servers: ["web1"], names: ["web2"] }],
  majority_lost: ["voter majority of site", { directory: "site", servers: ["web2", "web3"], total: 3 }],
  majority_at_risk: [
    "voter majority of site",
    { directory: "site", servers: ["web2"], total: 3, mode: "manual" },
  ],
  clock_skewed: ["clocks of peers", { time: TIME, peer_time: "2026-01-31T13:00:00Z", count: 2, total: 2 }],
  clock_jumped: ["clock", { seconds: -90, pause_s: 600 }],
  clock_before_last_run: ["clock", { seconds: 90 }],
  last_run_long_ago: ["clock", { seconds: 3_456_000, pause_s: 600 }],
  last_run_unknown: ["clock", { pause_s: 600 }],
  machine_id_shared: ["machine id", { groups: [["10.0.0.2:24783", "10.0.0.3:24783"]] }],
  udp_blocked: ["network", { port: 24783, last_seen: null }],
  tcp_blocked: ["network", { port: 24783 }],
  peer_unreachable: [`peer ${PEER.address}`, { ...PEER, last_seen: TIME, mode: "closed" }],
  peer_tcp_only: [
    `peer ${PEER.address}`,
    { ...PEER, last_seen: null, mode: "open", servers: ["10.0.0.9:24783"] },
  ],
  peer_udp_only: [`connections of ${PEER.address}`, PEER],
  name_unresolved: ["peer web9", { server: "web9", count: 1 }],
  too_many_addresses: ["peer web", { server: "web", total: 1_200, limit: 1_000 }],
  too_many_peers: ["peer list", { total: 5_000, limit: 4_096 }],
  peer_list_emptied: ["peer peers.txt", {}],
  cantal_failed: ["peer cantal", { detail: "Cantal lists 2 more peers than the server can use" }],
  own_key_missing: [`key of ${PEER.address}`, { server: PEER.server }],
  peer_key_differs: [`key of ${PEER.address}`, { server: PEER.server }],
  peer_key_missing: [`key of ${PEER.address}`, { server: PEER.server }],
  peer_key_dropped: [`key of ${PEER.address}`, { server: PEER.server, reloadable: true }],
  large_packets_lost: [`connections of ${PEER.address}`, PEER],
  websocket_blocked: [`connections of ${PEER.address}`, PEER],
  connection_limit: [
    "refused connections",
    { address: "10.0.0.9", protocol: "tcp", scope: "total", limit: 9 },
  ],
  watch_limit: ["refused connections", { address: "10.0.0.9", scope: "open_files", limit: 9 }],
  listing_invalid: ["listing of /site", { address: PEER.address, reason: "bad_listing" }],
  directory_unusable: ["directory site", { place: "/srv/site", ...DENIED }],
  paths_missing: ["images of site", { place: "/srv/site", count: 2, total: 2 }],
  volume_unmounted: ["images of site", { place: "/srv" }],
  space_low: ["space in /srv/site", { unit: "bytes", limit: 2 ** 28 }],
  disk_unwritable: ["disk of /srv/site", { error: "read_only", detail: "EROFS" }],
  disk_frozen: ["frozen disk /srv/site", {}],
  recovery_failed: ["start: directory /srv/site", DENIED],
  leftover_undeletable: ["start: /site", DENIED],
  state_unusable: ["start: /site/a", { detail: "a.state cannot be read as a state; kept as a.state.bad" }],
  path_not_loaded: ["start: /site/a", { reason: "catalog_full", detail: "too many paths" }],
  version_reappeared: ["start: /site/a", {}],
  older_version_reappeared: ["start: /site/a", {}],
  state_missing: ["start: /site/a", { image: IMAGE, time: TIME }],
  version_outdated: ["start: /site/a", { image: IMAGE, time: TIME }],
  download_failed: ["download /site/a", { error: "read_only", detail: "EROFS", aborted: true }],
  offer_unstorable: ["download /site/a", { error: "no_space" }],
  offer_forbidden: [
    "download /site/a",
    { server: PEER.address, image: IMAGE, reason: "record_missing", command: APPROVE },
  ],
  version_too_large: [
    "download /site/a",
    { error: "no_space", unit: "bytes", needed: 2 ** 30, free: 2 ** 20 },
  ],
  quota_exceeded: ["download /site/a", { error: "no_space" }],
  name_not_utf8: ["download /site/a", { path: "/site/a", file: "/f", servers: [PEER.address], count: 3 }],
  no_source: ["download /site/a", { file: "a.js", retained: false, servers: ["web2"], count: 4 }],
  stalled_by_disk: ["download /site/a", { place: "/srv/site" }],
  stalled_by_network: [
    "download /site/a",
    { address: PEER.address, reason: "tcp_blocked", detail: "no TCP" },
  ],
  stalled_without_source: ["download /site/a", {}],
  stalled_by_peers: ["download /site/a", {}],
  release_lost: [
    "release of /site/a",
    { image: IMAGE, change: "c".repeat(64), command: `ciruela rollback -d /site/a --to ${IMAGE}` },
  ],
  approval_revoked: ["approval of /site/a", { image: IMAGE, command: APPROVE }],
  trees_unverified: ["verification of site", { place: "/srv/site", count: 3 }],
  rollout_stalled: ["versions of /site/a", { server: "n2", image: IMAGE }],
  large_blocks_unsupported: ["versions of /site/a", { servers: ["n2"], count: 1, image: IMAGE }],
  peer_version_halted: ["versions of /site/a", { server: "n2", image: IMAGE }],
  peer_version_future: ["versions of /site/a", { server: "n2", image: IMAGE }],
  peer_version_deleted: ["versions of /site/a", { server: "n2", image: IMAGE }],
  peer_version_replayed: ["versions of /site/a", { server: "n2", image: IMAGE }],
  versions_conflict: [
    "conflict at /site/a",
    {
      image: IMAGE,
      peer_image: "c".repeat(64),
      address: "10.0.0.2:24783",
      command: "ciruela delete -d /site/a",
    },
  ],
  tree_unrecorded: ["state of /site/a", { place: "/srv/site/a", command: "ciruela delete -d /site/a" }],
  state_unknown: ["state of /site/a", { place: "/srv/site/a", ...DENIED }],
  removal_failed: ["removal of /site/a", DENIED],
  removal_refused: ["deletion of /site/a", { time: TIME, reason: "signature_mismatch" }],
  expiry_unconfirmed: ["deletion of /site/a", { time: TIME }],
  cleanup_failed: ["cleanup of /site/a", DENIED],
  foreign_files_in_use: ["cleanup of /site/a.0123456789ab.1", { place: "/srv/versions/a.0123456789ab.1" }],
  foreign_files_kept: ["cleanup of /site/.tmp.foreign.a.1", { place: "/srv/site/.tmp.foreign.a.1" }],
  lock_overridden: ["readers of /site/a", { limit: 16 }],
  private_file_reset: ["permissions of /site/a", { detail: "privkey.pem" }],
  volume_in_path: ["mount in /site/a", { places: ["/srv/site/a/photos"], count: 1 }],
  version_damaged: ["damage of /site/a", { detail: "/x is missing" }],
  version_deleted: ["damage of /site/a", {}],
  hook_modified_files: ["damage of /site/a", { detail: "the `check` hook modified x" }],
  repair_resumed: ["damage of /site/a", {}],
  version_unreadable: ["damage of /site/a", DENIED],
  check_rejected: ["hooks of /site/a", { image: IMAGE, interim: false, detail: "exit code 1" }],
  after_failed: ["hooks of /site/a", { image: IMAGE, interim: false, detail: "exit code 1" }],
  service_down: [
    "service app.service",
    { service: "app.service", detail: "failed", command: "journalctl -u app.service" },
  ],
  repair_hook_failed: ["hooks of /site/a", { image: IMAGE, detail: "exit code 1" }],
  repair_without_hooks: ["hooks of /site/a", { image: IMAGE }],
  hook_results_unreadable: ["hooks of /site", { detail: "read: EIO" }],
};

/** One problem of each code, as a row of `/status/`. */
export const SAMPLE_PROBLEMS = (Object.keys(SAMPLES) as readonly ProblemCode[]).map((code) => {
  const [about, fields] = SAMPLES[code];
  return { about, ...problemOf(code, fields as never) };
});
