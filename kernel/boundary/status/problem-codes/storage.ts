/** The codes of problems with a server's disks, and with the versions that it stores or downloads. */
import type { ProblemFields } from "../problem-fields.ts";
import {
  define,
  diskMessage,
  listWithRest,
  type Message,
  MIB,
  textOf,
  toMinute,
  withRemedy,
} from "./definition.ts";

export const STORAGE_CODES = {
  directory_unusable: define(
    { "directory KEY": ["difference", "record_mismatch", "blocked_download", "failure"] },
    ["place", "error", "detail"],
    (fields) => diskMessage(fields, `cannot serve ${fields.place}: `),
  ),
  paths_missing: define(
    { "images of KEY": ["difference", "record_mismatch", "failure"] },
    ["place", "count", "total"],
    ({ place, count, total }) => {
      const remedy =
        "; if the file system is not mounted, stop the server, mount it and start the server again";
      return `${count} of ${total} paths are missing from ${place}: the server downloads them again from its peers${count === total ? remedy : ""}`;
    },
  ),
  volume_unmounted: define(
    { "images of KEY": ["difference", "record_mismatch", "failure"] },
    ["place"],
    ({ place }) =>
      `the volume at ${place}, which holds deployed paths, was unmounted: mount it again, or restart the server to download them to the file system underneath`,
  ),
  space_low: define(
    { "space in PLACE": ["delay", "blocked_download", "failure"] },
    ["unit", "limit"],
    ({ unit, limit }) =>
      unit === "bytes"
        ? `less than ${Math.ceil(limit / MIB)} MiB of disk space is free, so deployments are rejected unless they free space: free up disk space`
        : `fewer than ${limit} inodes are free, so deployments are rejected unless they free space: free up inodes`,
  ),
  disk_unwritable: define({ "disk of PLACE": ["delay", "failure"] }, ["error", "detail"], (fields) =>
    diskMessage(fields, "cannot write new files there: "),
  ),
  disk_frozen: define(
    { "frozen disk PLACE": ["delay", "failure"] },
    [],
    () => `the disk has not responded for at least a minute: ${FROZEN_DISK_REMEDY}`,
  ),

  recovery_failed: define(
    { "start: PATH": ["difference", "record_mismatch", "unlisted_files", "failure"] },
    ["error", "detail"],
    (fields) => diskMessage(fields),
  ),
  leftover_undeletable: define({ "start: PATH": ["delay", "failure"] }, ["error", "detail"], (fields) =>
    diskMessage(fields, "cannot delete a leftover file or directory: ", KEEPS_DELETING),
  ),
  state_unusable: define(
    { "start: PATH": ["difference", "record_mismatch", "failure"] },
    ["detail"],
    ({ detail }) => detail,
  ),
  path_not_loaded: define(
    { "start: PATH": ["difference", "record_mismatch", "failure"] },
    ["reason", "detail"],
    ({ reason, detail }) => `${reason} (${detail})`,
  ),
  version_reappeared: define(
    { "start: PATH": ["difference", "record_mismatch", "failure"] },
    [],
    () => `a removed version ${REAPPEARED}`,
  ),
  older_version_reappeared: define(
    { "start: PATH": ["difference", "record_mismatch", "failure"] },
    [],
    () => `a version older than the removed one ${REAPPEARED}`,
  ),
  state_missing: define(
    { "start: PATH": ["difference", "record_mismatch", "failure"] },
    ["image", "time"],
    (fields) =>
      `the state file of the last deployed version, ${describeVersion(fields)}, is missing: ${RESTORE_REMEDY}`,
  ),
  version_outdated: define(
    { "start: PATH": ["difference", "record_mismatch", "failure"] },
    ["image", "time"],
    (fields) =>
      `the version on the disk is older than the last deployed version, ${describeVersion(fields)}: ${RESTORE_REMEDY}`,
  ),

  download_failed: define(
    { "download PATH": ["difference", "record_mismatch", "blocked_download", "failure"] },
    ["error", "detail", "aborted"],
    (fields) =>
      diskMessage(
        fields,
        "",
        fields.aborted
          ? "; the download was aborted and will be retried later"
          : "; the download then resumes automatically",
      ),
  ),
  offer_unstorable: define(
    { "download PATH": ["difference", "record_mismatch", "blocked_download", "failure"] },
    ["error"],
    ({ error }) =>
      diskMessage(
        { error, detail: "" },
        "other servers have this version, but this server cannot store it: ",
        "; the server retries automatically",
      ),
  ),
  offer_forbidden: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    ["server", "image", "reason", "command"],
    ({ server, image, reason, command }) =>
      withRemedy(
        `${server} offers version ${image.slice(0, 8)}, which the policy of this server rejects (${reason})`,
        command === null
          ? "give all servers the same policy in server.yaml, and deploy a version that satisfies it"
          : `its approval is from a key that is revoked or unknown here; ${describeApproval(command)}`,
      ),
  ),
  version_too_large: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    ["error", "unit", "needed", "free"],
    ({ error, unit, needed, free }) => {
      const [need, available, resource] =
        unit === "bytes"
          ? [`${Math.ceil(needed / MIB)} MiB`, `${Math.floor(free / MIB)} MiB`, "disk space"]
          : [`${needed} inodes`, free, "inodes"];
      return withRemedy(
        `the version needs ${need}, but only ${available} are free above the reserve (${error})`,
        `free up ${resource}, ${DEPLOY_AGAIN}`,
      );
    },
  ),
  quota_exceeded: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    ["error"],
    ({ error }) =>
      withRemedy(
        `the disk or a quota is full (${error})`,
        `free up disk space, inodes or quota, ${DEPLOY_AGAIN}`,
      ),
  ),
  name_not_utf8: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    ["path", "file", "servers", "count"],
    ({ path, file, servers: [first = "a server listed in peers.txt"], count }) =>
      `${path}: the file name ${file} is not valid UTF-8, and ${count > 1 ? `${first} and ${count - 1} other servers` : first} may be running ciruela 0.6.12, which crashes on such names: rename the file in the source directory, or upgrade every server in peers.txt`,
  ),
  no_source: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    ["file", "retained", "servers", "count"],
    describeShortage,
  ),
  stalled_by_disk: define(
    { "download PATH": ["difference", "record_mismatch", "blocked_download", "failure"] },
    ["place"],
    ({ place }) => `${STALLED}: the disk of ${place} is not responding: ${FROZEN_DISK_REMEDY}`,
  ),
  /** `reason` is the code of the network fault. */
  stalled_by_network: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    ["address", "reason", "detail"],
    ({ detail }) => `${STALLED}: ${detail}`,
  ),
  stalled_without_source: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    [],
    () => `${STALLED}: no server or client has the remaining data: deploy the version again`,
  ),
  stalled_by_peers: define(
    { "download PATH": ["difference", "blocked_download", "failure"] },
    [],
    () =>
      `${STALLED}: the servers that have the version are not sending it: check their problems with \`ciruela status\``,
  ),

  approval_revoked: define({ "approval of PATH": ["current_version"] }, ["image", "command"], ({ command }) =>
    withRemedy(
      "the live version was approved with a key that has been revoked, so a server that has missed it would refuse it",
      describeApproval(command),
    ),
  ),
  release_lost: define(
    { "release of PATH": ["current_version"] },
    ["image", "change", "command"],
    ({ image, change, command }) =>
      withRemedy(
        `release ${image.slice(0, 8)} was replaced by ${change.slice(0, 8)}, a change to the files of an older version`,
        `deploy again or run \`${command}\`, and then repeat the changes to files`,
      ),
  ),
  versions_conflict: define(
    { "conflict at PATH": ["difference", "dispute", "current_version", "failure"] },
    ["image", "peer_image", "address", "command"],
    ({ image, peer_image, address, command }) =>
      withRemedy(
        `version ${image.slice(0, 8)} is live here, but ${address} has ${peer_image.slice(0, 8)}, and an append-only path never changes`,
        `set \`allow-delete: true\` for the directory in every server.yaml and reload, run \`${command}\`, append the right version, and restore the setting`,
      ),
  ),
  rollout_stalled: define({ "versions of PATH": ["difference"] }, ["server", "image"], ({ server, image }) =>
    withRemedy(
      `the rollout of version ${image.slice(0, 8)} is not advancing, because the canary ${server} has not passed it`,
      "start that server and check its problems, run `ciruela release stop`, or deploy again",
    ),
  ),
  large_blocks_unsupported: define(
    { "versions of PATH": ["difference", "failure"] },
    ["servers", "count", "image"],
    ({ servers, count, image }) =>
      withRemedy(
        `version ${image.slice(0, 8)} has blocks of 1 MiB, which the release on ${listWithRest(servers, count)} cannot store`,
        "upgrade every server, or deploy the path with --block-size 32KiB",
      ),
  ),
  peer_version_halted: define(
    { "versions of PATH": ["difference"] },
    ["server", "image"],
    ({ server, image }) =>
      withRemedy(
        `${server} serves version ${image.slice(0, 8)}, whose rollout has failed or was stopped`,
        "run `ciruela release retry`, or deploy the path again, which must be deleted first if it is append-only",
      ),
  ),
  peer_version_future: define(
    { "versions of PATH": ["difference"] },
    ["server", "image"],
    ({ server, image }) =>
      withRemedy(
        `${server} has version ${image.slice(0, 8)}, which is dated ahead of this server's clock`,
        "correct the clocks of the servers and of the client that signed it",
      ),
  ),
  peer_version_deleted: define(
    { "versions of PATH": ["difference"] },
    ["server", "image"],
    ({ server, image }) =>
      withRemedy(
        `${server} still serves version ${image.slice(0, 8)}, because it does not support deletions and expiries`,
        "upgrade that server",
      ),
  ),
  peer_version_replayed: define(
    { "versions of PATH": ["difference"] },
    ["server", "image"],
    ({ server, image }) =>
      withRemedy(
        `${server} serves version ${image.slice(0, 8)}, which this server has already replaced or removed`,
        "deploy the path again, or delete it",
      ),
  ),
  trees_unverified: define({ "verification of KEY": ["delay"] }, ["place", "count"], ({ place, count }) =>
    withRemedy(
      `${count} of the paths in ${place} may hold another version than the database records, as after a restore, and cannot be confirmed until they have been read`,
      "wait, or deploy a path again to verify it at once",
    ),
  ),
  tree_unrecorded: define(
    { "state of PATH": ["difference", "record_mismatch", "unlisted_files"] },
    ["place", "command"],
    ({ place, command }) =>
      withRemedy(
        `${place} has files that belong to no version in the database`,
        `deploy the path again, run \`${command}\`, or move the files away`,
      ),
  ),
  state_unknown: define(
    { "state of PATH": ["difference", "record_mismatch", "unlisted_files"] },
    ["place", "error", "detail"],
    (fields) =>
      diskMessage(
        fields,
        `${fields.place} may have files that belong to no version: `,
        "; the server retries automatically",
      ),
  ),
  removal_failed: define({ "removal of PATH": [] }, ["error", "detail"], (fields) => diskMessage(fields)),
  removal_refused: define(
    { "deletion of PATH": ["difference", "dispute", "current_version"] },
    ["time", "reason"],
    ({ time, reason }) =>
      reason === "signature_mismatch"
        ? describeRefusedRemoval(time, "does not accept its key", " with a current key")
        : describeRefusedRemoval(
            time,
            `has a policy that rejects it (${reason})`,
            " after giving all servers the same server.yaml",
          ),
  ),
  expiry_unconfirmed: define(
    { "deletion of PATH": ["difference", "dispute", "current_version"] },
    ["time"],
    ({ time }) =>
      describeRefusedRemoval(
        time,
        "has no evidence that the expiring version went live",
        ", or restore it with `ciruela rollback`",
      ),
  ),
  cleanup_failed: define({ "cleanup of PATH": [] }, ["error", "detail"], (fields) =>
    diskMessage(fields, "", KEEPS_DELETING),
  ),
  // In a versions directory, the tree keeps its real path.
  foreign_files_kept: define(
    { "cleanup of PATH": [] },
    ["place"],
    ({ place }) =>
      `files that the server did not write or cannot identify are kept in ${place}: copy what you need, and delete it once no program runs from it`,
  ),
  foreign_files_in_use: define({ "cleanup of PATH": [] }, ["place"], ({ place }) =>
    withRemedy(
      `files that the server did not write or cannot identify are kept in ${place}, from which a service may still be running`,
      "leave it there until the `after` hook has succeeded for a later real path, as it does in the next deployment",
    ),
  ),
  lock_overridden: define(
    { "readers of PATH": [] },
    ["limit"],
    ({ limit }) =>
      `a replaced version was deleted although a program had locked it, because the disk was full or more than ${limit} versions were locked: restart the programs that still use old versions`,
  ),
  private_file_reset: define(
    { "permissions of PATH": [] },
    ["detail"],
    ({ detail }) =>
      `the mode of ${detail} was changed, and the repair makes it readable by every user again: to keep files private, set the mode 0700 or 0750 on the base directory and any versions directory, and not on the files`,
  ),
  volume_in_path: define(
    { "mount in PATH": ["delay", "current_version"] },
    ["places", "count"],
    ({ places, count }) =>
      `a volume is mounted at ${listWithRest(places, count)}; the server does not touch its files, but the mount stays with the old version after the next deployment: unmount it, mount it outside the path, and deploy a symbolic link to it`,
  ),

  version_damaged: define(
    { "damage of PATH": ["difference", "record_mismatch", "failure"] },
    ["detail"],
    ({ detail }) =>
      describeDamage(
        detail,
        "unless you have restored a backup, look for a program that writes there, or check the disk",
      ),
  ),
  version_deleted: define({ "damage of PATH": ["difference", "record_mismatch", "failure"] }, [], () =>
    describeDamage(TREE_DELETED, "if no other server has it, deploy it again"),
  ),
  hook_modified_files: define(
    { "damage of PATH": ["difference", "record_mismatch", "failure"] },
    ["detail"],
    ({ detail }) => describeDamage(detail, "change the hook so that it writes elsewhere"),
  ),
  repair_resumed: define({ "damage of PATH": ["difference", "record_mismatch", "failure"] }, [], () =>
    describeDamage("as found before the restart", "see `image_damaged` in the log"),
  ),
  version_unreadable: define(
    { "damage of PATH": ["difference", "record_mismatch", "failure"] },
    ["error", "detail"],
    (fields) => textOf(diskMessage(fields, "cannot read the stored version: ", "; the server retries later")),
  ),

  check_rejected: define(
    { "hooks of PATH": ["difference", "current_version"] },
    ["image", "interim", "detail"],
    (fields) => describeHookFailure("the `check` hook rejected", fields),
  ),
  after_failed: define(
    { "hooks of PATH": ["current_version", "stale_service"] },
    ["image", "interim", "detail"],
    (fields) => describeHookFailure("the `after` hook failed for", fields),
  ),
  hook_results_unreadable: define(
    { "hooks of PATH": ["difference", "current_version"] },
    ["detail"],
    (fields) =>
      `cannot read the hook results from the database, so new versions are on hold${detailOf(fields)}`,
  ),
} as const;

export const TREE_DELETED = "its directory or an entry in it was deleted or renamed";
const FROZEN_DISK_REMEDY =
  "check the kernel log (dmesg), and whether a backup has frozen the file system (fsfreeze --unfreeze thaws it)";
const DEPLOY_AGAIN = "and deploy again unless another server is serving the version";
const KEEPS_DELETING = "; the server keeps trying to delete it";
const REAPPEARED = "has reappeared on the disk: deploy it again to keep it, or delete it";
const RESTORE_REMEDY =
  "the server downloads that version or a newer one from a peer; if no peer has it, deploy it again";
const STALLED = "no data has arrived for several minutes";

function describeVersion({ image, time }: Pick<ProblemFields, "image" | "time">): string {
  return `${image.slice(0, 8)} signed at ${time}`;
}

function describeApproval(command: string | null): string {
  return `ask the holder of another current key to run \`${command}\` with your hosts or target`;
}

function describeShortage({
  file,
  retained,
  servers,
  count,
}: Pick<ProblemFields, "file" | "retained" | "servers" | "count">): string {
  const localStatus = retained
    ? "it is damaged or missing in the version that this server has retained"
    : "this server has no intact copy";
  const peers =
    count === 0
      ? "no other server has it"
      : `no other server has supplied it (waiting for ${servers.join(", ")}${count > servers.length ? ", ..." : ""})`;
  const otherWays =
    file === null
      ? ""
      : " (with `--retain '!FILE'` or `--drop-retained` if only `retain` keeps the file), restore all damaged files in one `ciruela patch --put ... --put ...`";
  // A patch changes the live version, so it does not help a rollback.
  const remedy = retained
    ? "choose another version with `ciruela rollback --to ID`, or deploy its build again"
    : `upload the complete directory with \`ciruela sync\`${otherWays}, or choose another version with \`ciruela rollback --to ID\``;
  return `no source for ${file === null ? "the index" : `the file ${file}`}: ${localStatus}, the client does not have it, and ${peers}; ${remedy}`;
}

function describeRefusedRemoval(time: string, cause: string, remedy: string): Message {
  return withRemedy(
    `another server has removed this path because of a record signed on ${toMinute(time)}, but this server ${cause}, and still serves the path`,
    `delete the path or deploy it again${remedy}`,
  );
}

function describeDamage(finding: string, remedy: string): string {
  return `the stored version is damaged, ${finding}: the server downloads it again as soon as a peer has it; ${remedy}`;
}

function describeHookFailure(
  event: string,
  fields: Pick<ProblemFields, "image" | "interim" | "detail">,
): string {
  // No server keeps an interim image for a retry.
  const retry = fields.interim ? "" : ", or fix the server and run `ciruela release retry`";
  return `${event} ${fields.image.slice(0, 8)}${detailOf(fields)}; deploy a corrected version${retry}`;
}

function detailOf({ detail }: Pick<ProblemFields, "detail">): string {
  return detail === "" ? "" : `: ${detail}`;
}
