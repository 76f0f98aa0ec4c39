/**
 * Parses the messages of servers before 1.0.0-alpha.4, which report problems without codes. No other file may match the
 * text of a problem.
 *
 * The patterns describe released programs, so they never follow a change of wording. They recover only the field
 * `error`, because no decision needs another.
 */
import { type ProblemKind, parseSubject } from "./problem-catalog.ts";
import type { ProblemCode } from "./problem-codes/catalog.ts";
import type { ProblemFields } from "./problem-fields.ts";

/** The code of an older server's problem whose message is not recognised. */
export const UNKNOWN_CODE = "unknown";

type Rule = readonly [code: ProblemCode, pattern?: RegExp];

const CONFIG_FILE: readonly Rule[] = [["config_file"]];
const UDP_ONLY: Rule = ["peer_udp_only", / is reachable over UDP but not over TCP/];
/** A description followed by a disk code in parentheses, or a code that has no description. */
const DISK_ERROR = /\((?!dmesg)([a-z_]+)[:)]|^([a-z_]+): /;

/** For each kind, the first rule that matches applies. */
const RULES: Readonly<Partial<Record<ProblemKind, readonly Rule[]>>> = {
  configuration: CONFIG_FILE,
  keys: CONFIG_FILE,
  peers: CONFIG_FILE,
  "cluster key": CONFIG_FILE,
  "page tokens": CONFIG_FILE,
  certificate: CONFIG_FILE,
  modes: [["modes_differ"]],
  "upload-keys of KEY": [
    ["key_file_missing", /^missing key file /],
    ["key_name_has_extension", /^upload-keys in /],
    ["signer_unknown", /: another server has a version signed /],
  ],
  "num-levels of KEY": [["levels_differ"]],
  "policy of KEY": [["too_few_deploy_keys", /^required-signatures is /], ["policy_unsupported"]],
  "keep list of KEY": [["keep_list_unusable"]],
  "directory KEY": [["directory_unusable"]],
  "images of KEY": [
    ["volume_unmounted", /^the volume at /],
    ["paths_missing", /^\d+ of \d+ /],
  ],
  "voters of KEY": [
    ["foreign_cluster", /^another cluster has /],
    ["voters_differ", /^the voters are still /],
  ],
  "voter majority of KEY": [["majority_at_risk", /^one more failure /], ["majority_lost"]],
  "clocks of peers": [["clock_skewed"]],
  clock: [
    ["clock_jumped", /^the clock jumped /],
    ["clock_before_last_run", /^the clock is \d+ s behind /],
    ["last_run_long_ago", /^this server last ran /],
    ["last_run_unknown", /^cannot read the time /],
  ],
  "machine id": [["machine_id_shared"]],
  network: [
    ["udp_blocked", /^no UDP traffic /],
    ["tcp_blocked", / none is reachable over TCP/],
  ],
  "peer ADDRESS": [
    ["cantal_failed", /^cantal: /],
    ["peer_unreachable", / is not responding/],
    ["peer_tcp_only", / is reachable over TCP but not over UDP/],
    UDP_ONLY,
    ["name_unresolved", /: the name does not resolve/],
    ["too_many_addresses", /: the name resolves to /],
    ["too_many_peers", /^list: the names in peers\.txt /],
    ["peer_list_emptied", /^peers\.txt: the file no longer lists /],
  ],
  "key of ADDRESS": [
    ["own_key_missing", /, but this server has none/],
    ["peer_key_differs", / that this server does not have/],
    ["peer_key_missing", / sends datagrams without a cluster key/],
    ["peer_key_dropped", / has stopped using the cluster key/],
  ],
  "connections of ADDRESS": [
    UDP_ONLY,
    ["large_packets_lost", / its large packets are lost /],
    ["websocket_blocked", / WebSocket connections to it fail /],
  ],
  "space in PLACE": [["space_low"]],
  "disk of PLACE": [["disk_unwritable"]],
  "frozen disk PLACE": [["disk_frozen"]],
  "start: PATH": [
    ["leftover_undeletable", /^cannot delete a leftover /],
    ["version_reappeared", /^a removed version has reappeared /],
    ["older_version_reappeared", /^a version older than the removed one /],
    ["state_missing", /^the state file of the last deployed version/],
    ["version_outdated", /^the version on the disk is older /],
    ["path_not_loaded", /^[a-z_]+ \(/],
    ["recovery_failed", /^[^;(]*\([a-z_]+(?:: .*)?\); |^[a-z_]+: /],
    ["state_unusable"],
  ],
  "download PATH": [
    ["no_source", /^no source for /],
    ["offer_unstorable", /^other servers have this version, but /],
    ["offer_forbidden", /, which the policy of this server rejects /],
    ["version_too_large", /^the version needs /],
    ["quota_exceeded", /^the disk or a quota is full /],
    ["name_not_utf8", / is not valid UTF-8, and /],
    ["stalled_by_disk", /^no data has arrived [^:]*: the disk of .* is not responding/],
    ["stalled_without_source", /^no data has arrived [^:]*: no server or client has /],
    ["stalled_by_peers", /^no data has arrived [^:]*: the servers that have /],
    ["stalled_by_network", /^no data has arrived /],
    ["download_failed", DISK_ERROR],
  ],
  "approval of PATH": [["approval_revoked"]],
  "removal of PATH": [["removal_failed"]],
  "deletion of PATH": [["expiry_unconfirmed", / has no evidence that /], ["removal_refused"]],
  "cleanup of PATH": [["foreign_files_kept", /^files that the server did not write /], ["cleanup_failed"]],
  "mount in PATH": [["volume_in_path"]],
  "damage of PATH": [
    ["version_unreadable", /^cannot read the stored version/],
    ["version_deleted", /^the stored version is damaged, its directory or an entry in it was deleted /],
    ["hook_modified_files", /^the stored version is damaged, the `check` hook modified /],
    ["repair_resumed", /^the stored version is damaged, as found before the restart/],
    ["version_damaged"],
  ],
  "hooks of PATH": [
    ["check_rejected", /^the `check` hook rejected /],
    ["after_failed", /^the `after` hook failed /],
    ["hook_results_unreadable", /^cannot read the hook results /],
  ],
  "listing of PATH": [["listing_invalid"]],
};

const CODES_WITH_DISK_ERROR: readonly ProblemCode[] = [
  "directory_unusable",
  "disk_unwritable",
  "recovery_failed",
  "leftover_undeletable",
  "download_failed",
  "offer_unstorable",
  "version_too_large",
  "quota_exceeded",
  "removal_failed",
  "cleanup_failed",
  "version_unreadable",
];

export function parseLegacyProblem(
  about: string,
  what: string,
): { readonly code: ProblemCode | typeof UNKNOWN_CODE; readonly fields: Partial<ProblemFields> } {
  const { kind } = parseSubject(about);
  const [code] = (kind && RULES[kind])?.find(([, pattern]) => pattern?.test(what) ?? true) ?? [];
  if (code === undefined) return { code: UNKNOWN_CODE, fields: {} };
  const [, described, error = described] =
    (CODES_WITH_DISK_ERROR.includes(code) && DISK_ERROR.exec(what)) || [];
  return { code, fields: error === undefined ? {} : { error } };
}

/** Messages that end with their own remedy: after a disk code in parentheses, a refused deletion, a policy or the name of a key file. */
const OWN_REMEDIES = [
  /^(?:disk of|download|start:|removal of|cleanup of|directory) [^\n]*\n(.*?\([a-z_]+(?:: [^)]*)?\))[;:] (.+)$/,
  /^deletion of [^\n]*\n(.* still serves the path): (.+)$/,
  /^policy of [^\n]*\n(.*): (.+)$/,
  /^approval of [^\n]*\n(.*? would refuse it): (.+)$/,
  /^upload-keys of [^\n]*\n((?:missing key file|upload-keys in) .*?): (.+)$/,
];
const UNKNOWN_SIGNER =
  /^((\/.*?): another server has a version signed .*?): if you removed the key, (?:and it was not stolen, )?(.+)$/;

/** Separates the specific remedy in a message from its cause. Returns null if the message has none. */
export function splitLegacyRemedy(
  about: string,
  what: string,
): { readonly cause: string; readonly remedy: string } | null {
  const [, rejection, path, retire] = UNKNOWN_SIGNER.exec(what) ?? [];
  if (rejection !== undefined) {
    const redeploy = `if the key was revoked, deploy a trusted copy of ${path} again with a current key`;
    return {
      cause: rejection,
      remedy: `${redeploy}; if it was replaced but not stolen, ${retire?.replace(/; if it was stolen[^;]*/, "")}`,
    };
  }
  const [, cause, remedy] = OWN_REMEDIES.flatMap((each) => each.exec(`${about}\n${what}`) ?? []);
  return cause === undefined || remedy === undefined ? null : { cause, remedy };
}

/** Returns the option in `server.yaml` that an entry of `hook_errors` in `/diagnostics/` concerns. */
export function parseLegacyHookError(what: string): { readonly option: string; readonly what: string } {
  const [, directory, option = directory] = /^(hook-directory) |^the (\S+) /.exec(what) ?? [];
  return { option: option ?? UNKNOWN_CODE, what };
}
