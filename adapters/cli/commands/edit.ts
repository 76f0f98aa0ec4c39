/**
 * `ciruela edit`: opens one file of a deployed image in the user's editor and uploads the result. If the upload fails,
 * the edited file is kept so that no work is lost.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { isPipe } from "../../keys/piped.ts";
import { command } from "../command.ts";
import { EXIT, EXIT_OF, OLD_STATUSES } from "../exit.ts";
import { signing } from "../opening.ts";
import { quoted, shellWord } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import { hostWords } from "../words/entry-points.ts";
import {
  CONDITIONAL_REMARK,
  DIR,
  flag,
  hidden,
  PORT,
  PLAIN,
  REDO,
  required,
  TRUSTED_BASE,
  UPLOAD_OPTIONS,
} from "../words/options.ts";
import {
  changeFile,
  type FileCommand,
  parseFileCommand,
  type Place,
  type Way,
} from "../steps/change-file.ts";
import { agrees, differenceOf, edit, isTerminal } from "../steps/editor.ts";

/** If the editor exits this quickly without changes, it has probably opened a window and not waited for it to close. */
const SOON_MS = 3_000;
const WINDOW = " If the editor opens its own window, make it wait, as in `EDITOR='code --wait'`.";

export default command({
  options: {
    ...UPLOAD_OPTIONS,
    dir: DIR,
    file: required("-f, --file <PATH>", "file to edit, such as /data.json"),
    redo: REDO,
    trustedKeys: TRUSTED_BASE,
    yes: flag(
      "-y, --yes",
      "do not prompt: upload without showing the diff, and only warn about an untrusted signer",
    ),
    editor: { options: [hidden("--editor <PROGRAM>", "ignored; accepted for compatibility with 0.6.12")] },
    plain: PLAIN,
  },
  common: ["--dir", "--file", "--identity", "--yes"],
  examples: [
    "ciruela edit -d /site/current -f /flags.json web1",
    "EDITOR='code --wait' ciruela edit -d /site/current -f /flags.json --redo 3 web1",
  ],
  remarks: [
    "The editor is taken from CIRUELA_EDITOR, VISUAL or EDITOR. If none is set, the client tries vim, vi, nano and editor. Only the file that you edit is downloaded.",
    CONDITIONAL_REMARK,
  ],
  statuses: {
    ...OLD_STATUSES,
    [EXIT.ok]: "the edited file was uploaded, or the editor left it unchanged",
    [EXIT.destination]:
      "a path is invalid, temporary files cannot be written, the editor failed, or you declined the signer or the upload; your edits are kept in a local file",
    [EXIT.upload]:
      "the path or file does not exist, `--file` is a directory, the current version is not signed by a key in `--trusted-keys`, another change was deployed first, a server rejected the upload, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_OF,
  parse: parseFileCommand,
  run: signing((command, voice, keys) => {
    const asks = !command.yes && !command.json && isTerminal();
    return changeFile(command, voice, keys, byEditor(command, voice, asks));
  }),
});

function byEditor(command: FileCommand, voice: Voice, asks: boolean): Way {
  /**
   * The file's contents on the servers, as last downloaded. Used to detect whether the user has edited the local copy.
   */
  let fetched: Uint8Array | null = null;
  let isEditing = false; // A running editor may still save, so its file must be kept.
  return {
    mustExist: true,
    canPrompt: asks,
    describeUnsavedEdits: (place) => (isEditing || differs(copyAt(place), fetched) ? keptSentence(command, place) : null),
    async prepare(place, before, now) {
      const { name, directory: folder, staged } = place;
      const file = copyAt(place);
      const there = now.file?.bytes ?? new Uint8Array();
      const touched = before !== null && Buffer.compare(before.file?.bytes ?? new Uint8Array(), there) !== 0;
      if (touched && !asks)
        return {
          kind: "failed",
          code: "remote",
          message: `${name}: another deployment changed this file while you were editing it`,
        };
      if (before === null) {
        mkdirSync(dirname(file));
        writeFileSync(file, there, { flag: "wx" });
      }
      fetched = there;
      const startedAt = performance.now();
      if (before === null || touched) {
        isEditing = true;
        const wrong = await edit(file);
        isEditing = false;
        if (wrong !== null) return { kind: "failed", code: "source", message: wrong };
      }
      const edited = readFileSync(file);
      if (Buffer.compare(edited, there) === 0) {
        const advice = performance.now() - startedAt < SOON_MS ? WINDOW : "";
        return { kind: "unchanged", message: `warning: file is unchanged.${advice}` };
      }
      if (asks) {
        for (const line of differenceOf(there, file, folder, name)) voice.note(line);
        if (!(await agrees(`Upload it to ${command.path}?`)))
          return { kind: "failed", code: "source", message: "you declined the upload: nothing was changed" };
      }
      writeFileSync(staged, edited);
      return null;
    },
  };
}

/**
 * Returns the path of the copy that the editor opens. It has its own directory, so that backup and swap files are not
 * uploaded.
 */
function copyAt({ directory: folder, name }: Place): string {
  return join(folder, "edited", basename(name));
}

/** Returns true if the temporary file contains edits that the servers do not have. */
function differs(file: string, fetched: Uint8Array | null): boolean {
  try {
    return fetched !== null && Buffer.compare(readFileSync(file), fetched) !== 0;
  } catch {
    return existsSync(file);
  }
}

/** Builds a message that gives the location of the user's edits and a `put-file` command that uploads them. */
function keptSentence(command: FileCommand, place: Place): string {
  const file = copyAt(place);
  const { port, identityFiles, identityVariables, path, confirm, clusters, trustedKeys } = command;
  const options = [
    // A pipe cannot be read a second time.
    ...identityFiles.filter((each) => !isPipe(each)).flatMap((each) => ["-i", each]),
    ...identityVariables.flatMap((each) => ["-k", each]),
    ...(trustedKeys === null || isPipe(trustedKeys) ? [] : ["--trusted-keys", trustedKeys]),
    ...(confirm === null ? [] : ["--confirm", String(confirm)]),
  ];
  const change = ["-d", path, "-s", file, "-f", place.name];
  const global = port === PORT ? [] : ["--port", String(port)];
  const words = ["ciruela", ...global, "put-file", ...options, ...change, ...hostWords(clusters)];
  const line = words.map(shellWord).join(" ");
  return `your edits are kept in ${quoted(file)}; to overwrite the deployed file with them, run: ${line}`;
}
