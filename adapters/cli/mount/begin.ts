/**
 * Starts `ciruela mount -d PATH DIR HOST...`: locks the mount point against other processes and opens the version to be
 * mounted.
 */
import { setTimeout } from "node:timers/promises";
import { runInBackground } from "../../mount/background.ts";
import type { MountRecord } from "../../mount/folder.ts";
import { readUtf8 } from "../../utf8-file.ts";
import type { Run } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { openToRead } from "../opening.ts";
import { quoted } from "../output/text.ts";
import type { MountCommand } from "./command.ts";
import { failed } from "../steps/read.ts";
import {
  type Begin,
  failState,
  isBegunElsewhere,
  isMounted,
  keysFor,
  located,
  type Place,
  placeFor,
  withOthers,
} from "./run.ts";
import { show } from "./show.ts";
import { refusalOfMounted, signedOf } from "./signer.ts";
import { changesIn, failDamaged } from "./upload.ts";
import { versionsOf } from "./versions.ts";
import { trustOf } from "../steps/trust.ts";
import { serversBeside } from "../steps/servers-beside.ts";

/** How long to wait for the lock, which a mount that was just unmounted holds until it has uploaded its changes. */
const LOCK_MS = 10_000;
const LOCK_AGAIN_MS = 100;

export async function begin(command: MountCommand, wanted: Begin, run: Run): Promise<number> {
  const { reporter: voice } = run;
  if (isBegunElsewhere(command)) {
    run.behaviour.printsResult = false;
    const ran = await runInBackground();
    if (ran.ok) return ran.value;
    return voice.fail("no_mount", `the background mount process ${ran.detail}`, SYSEXIT.local);
  }
  const place = placeFor(wanted.directory, voice);
  if (typeof place === "number") return place;
  const { stateDirectory: folder } = place;
  const why = await lock(place).catch((error: unknown) => failState(voice, folder, error));
  if (typeof why === "number") return why;
  if (why !== null) return voice.fail("mounted", `${quoted(wanted.directory)} ${why}`, SYSEXIT.local);
  const status = await openFirst(located(command), wanted, place, run);
  if ((await changesIn(folder)) === null) folder.remove();
  return status;
}

async function openFirst(command: MountCommand, wanted: Begin, place: Place, run: Run): Promise<number> {
  const { reporter: voice } = run;
  const kept = await changesIn(place.stateDirectory);
  const isWritable = wanted.mode === "write";
  if (kept === "damaged") return failDamaged(voice, wanted.directory, place.stateDirectory);
  if (kept !== null && (!isWritable || kept.record.path !== wanted.path))
    return voice.fail("changes_kept", keptSentence(wanted, kept.record), SYSEXIT.local);
  const keys = isWritable ? await keysFor(command, run) : await openToRead(command, run, null);
  if (typeof keys === "number") return keys;
  const trust = await trustOf(command, wanted.path, keys ?? undefined);
  if (!trust.ok) return voice.fail("keys", trust.detail, SYSEXIT.config);
  const versions = versionsOf(command, wanted.path, trust.value, wanted);
  const first = await (kept === null ? versions.newest() : versions.byImageId(kept.record.image, kept.text));
  if (!first.ok) return failed(voice, wanted.path, first);
  // A version that is opened by image ID comes without signatures, so take them from the saved mount record.
  const signed =
    kept === null
      ? signedOf(first.value, command)
      : { signedMs: kept.record.signedMs, unproved: kept.record.unproved };
  const record = { path: wanted.path, image: first.value.index.image, ...signed };
  const refusal = isWritable ? await refusalOfMounted(command, record, trust.value, run.reporter) : null;
  if (refusal !== null) {
    first.value.close();
    return voice.fail("not_signed", refusal, SYSEXIT.data);
  }
  const others = kept?.record.others ?? (await serversBeside(first.value.origin));
  const more = withOthers(command, others);
  const reaching = { versions: versionsOf(more, wanted.path, trust.value, wanted), uploadCommand: more };
  return show(first.value, signed, { command, others, wanted, context: run, location: place, ...reaching });
}

/** Acquires the lock on the mount's state directory. Returns null on success, or else the reason for the failure. */
async function lock({ directory, stateDirectory: folder }: Place): Promise<string | null> {
  const until = performance.now() + LOCK_MS;
  while (!folder.lock()) {
    if (await isMounted(folder))
      return isSeen(directory)
        ? "is already mounted"
        : "is already mounted in another mount namespace, such as one left by `unshare`: run `ciruela mount end` to unmount it";
    if (performance.now() > until)
      return "was unmounted, and its changes are still being uploaded: run `ciruela mount end` to wait for the upload";
    await setTimeout(LOCK_AGAIN_MS);
  }
  return null;
}

/** Returns true if the directory is mounted in this process's mount namespace. */
function isSeen(directory: string): boolean {
  const written = directory.replace(
    /[ \t\n\\]/g,
    (char) => `\\${char.charCodeAt(0).toString(8).padStart(3, "0")}`,
  );
  return readUtf8("/proc/self/mountinfo").includes(` ${written} `);
}

function keptSentence({ directory }: Begin, { path }: MountRecord): string {
  const name = quoted(directory);
  return `${name} has uncommitted changes to ${path}: deploy them with \`ciruela mount commit\`, discard them with \`ciruela mount discard\`, or mount ${path} with --write to continue editing`;
}
