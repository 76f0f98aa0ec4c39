/**
 * The entry points of the kernel: six state machines and the storage routines. Start here to read the code.
 *
 * Every state machine is driven in the same way. The caller creates a state, passes each event to `step` together with
 * the current time, performs the effects that `step` returns, and delivers a `wake` event at the time that `wakeAt`
 * returns. `adapters/runtime/driver.ts` is that loop, in production and in the simulator.
 *
 *   const node = server.createNode(config, seed, now);
 *   for (const effect of server.step(node, { kind: "wake" }, now)) perform(effect);
 *   setAlarm(server.wakeAt(node));
 *
 * The executables import the modules below directly, so that the client's bundle does not contain the server.
 */

/** A server: accepts uploads, replicates them and serves them to peers and clients. */
export * as server from "./server/dispatch/step.ts";
/** A client that scans, signs and uploads directories, and follows their replication. */
export * as uploader from "./client/upload/uploader.ts";
/** A client that fetches and verifies the index and blocks of a version. */
export * as reader from "./client/read/reader.ts";
/** A client that discovers the servers of a cluster and collects their status. */
export * as survey from "./client/survey/survey.ts";
/** A client that reads or changes the voters of a directory. */
export * as voters from "./client/voters/voters-client.ts";
/** A client that follows the versions of paths. */
export * as watcher from "./client/watch/watcher.ts";

// A conditional change is a routine that combines runs of the first three clients. See `client/update/routine.ts`.
export { applyChange } from "./client/update/change.ts";
export { commitMountChanges } from "./client/update/mount-commit.ts";

// To perform a `disk` effect, `routineFor` turns its request into a generator of file-system calls, and `runRoutine`
// executes that generator.
export { routineFor } from "./storage/request-table.ts";
export { runRoutine } from "./storage/io/interpreter.ts";

// A program that embeds the kernel needs these too. See `docs/dev/plug-ins.md`.
export { defaultConfig, PLAIN_FEATURES } from "./boundary/default-config.ts";
export { formatFeaturesHeader } from "./core/features/handshake-header.ts";
export { statusPage } from "./server/monitoring/status/status.ts";

export type { Config } from "./boundary/config.ts";
export type { Effect } from "./boundary/effect.ts";
export type { Event } from "./boundary/event.ts";
export type { UploaderReport } from "./boundary/upload-events.ts";
export type { PublicKey } from "./signatures/public-key.ts";
export type { Address, ConnId, Now, VPath } from "./core/model/ids.ts";
export type { DiskRequest } from "./storage/disk-requests.ts";
export type { DiskResult } from "./storage/disk-results.ts";
export type { FileSystem, RootName } from "./storage/io/syscall-types.ts";
