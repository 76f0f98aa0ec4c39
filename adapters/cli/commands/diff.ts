/** `ciruela diff`: lists the entries that differ between two versions of a path. */
import { predecessorIn } from "../../../kernel/client/releases.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import { command } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { parseReading } from "../words/arguments.ts";
import { DIR, optional, readOptions, version } from "../words/options.ts";
import { changesBetween, tellChanges } from "../steps/changes.ts";
import { failed } from "../steps/read.ts";
import {
  acceptedIn,
  chosenIn,
  failedVersions,
  lackOf,
  readVersion,
  signedSentence,
  silenceRefusal,
  VERSION_STATUSES,
  versionsAt,
} from "../steps/versions.ts";

export default command({
  options: {
    ...readOptions("60s"),
    dir: DIR,
    from: optional("--from <VERSION>", "older version to compare (default: the one before --to)", version),
    to: optional("--to <VERSION>", "newer version to compare (default: the current version)", version),
  },
  common: ["--dir", "--from", "--to"],
  examples: [
    "ciruela diff -d /site/current web1",
    "ciruela diff -d /site/current --from 3f9c --to 81d2 web1",
  ],
  remarks: [
    "By default, the current version is compared with the previous one. VERSION is an image ID from `ciruela history`, or a prefix of at least four digits.",
  ],
  statuses: VERSION_STATUSES,
  parse: parseReading,
  run: reading(async (command, voice, trust) => {
    const { path, from, to } = command;
    const versions = await versionsAt(path, command, trust, voice);
    if (!versions.ok) return failedVersions(voice, path, versions);
    const found = versions.value;
    const present = found.versions.find(({ isPresent }) => isPresent) ?? found.versions[0];
    const newer = to === null ? accepted(present) : chosenIn(found, to);
    if (!newer.ok) return failedVersions(voice, path, newer);
    const before = newer.value === undefined ? undefined : (predecessorIn(found, newer.value) ?? undefined);
    const older = from === null ? accepted(before) : chosenIn(found, from);
    if (!older.ok) return failedVersions(voice, path, older);
    if (older.value === undefined || newer.value === undefined)
      return failedVersions(
        voice,
        path,
        silenceRefusal(found) ?? refused("no_such_version", "there is no earlier version to compare with"),
      );
    const [other] = [newer.value, older.value].filter((each) => acceptedIn([each], trust).length === 0);
    if (other !== undefined)
      return failedVersions(voice, path, { code: "not_signed", detail: lackOf(other, trust) });
    const one = await readVersion(command, older.value);
    const next = await readVersion(command, newer.value);
    if (!one.ok) return failed(voice, `${path} ${older.value.image}`, one);
    if (!next.ok) return failed(voice, `${path} ${newer.value.image}`, next);
    tellChanges(changesBetween(one.index, next.index), voice);
    voice.note(`from ${older.value.image}, ${signedSentence(older.value)}`);
    voice.note(`to   ${newer.value.image}, ${signedSentence(newer.value)}`);
    return SYSEXIT.ok;
  }),
});
