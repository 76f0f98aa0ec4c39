/** Why the system does not start a program, in words. */
import { accessSync, constants, statSync } from "node:fs";
import { delimiter, isAbsolute } from "node:path";
import { errnoOf } from "./os-error.ts";

/** By the code of the failure. Those that are missing here are told from the files. */
const CAUSES: Readonly<Record<string, string>> = {
  E2BIG: "its arguments are too long",
  EAGAIN: "there are too many processes",
  EMFILE: "this process has too many open files",
  ENAMETOOLONG: "its name is too long",
  ENFILE: "the system has too many open files",
  ENOMEM: "there is not enough memory",
  ERR_INVALID_ARG_VALUE: "an argument contains a NUL byte, or the program name is empty",
  ETXTBSY: "another process is writing it",
};
const INTERPRETER = "the interpreter in its #! line is missing or not executable";

const FILE_TROUBLES: Readonly<Record<string, string>> = {
  EACCES: "this user is not allowed to execute it",
  EISDIR: "it is a directory",
  ELOOP: "it is a symbolic link loop",
  ENOENT: "there is no such file",
  ENOTDIR: "a component of its path is not a directory",
};
const FOLDER_TROUBLES: Readonly<Record<string, string>> = {
  EACCES: "this user is not allowed to enter it",
  ENOENT: "there is no such directory",
  ENOTDIR: "it is not a directory",
};

/** What the system searches when the environment has no PATH. */
const USUAL_PATH = "/bin:/usr/bin";

export function causeOf(code: string, program: string, folder: string, path?: string): string {
  const known = CAUSES[code];
  if (known !== undefined) return known;
  const outside = folderTrouble(folder);
  if (outside !== null) return `its working directory is ${folder}: ${outside}`;
  const seen = programTrouble(program, folder, path);
  return (
    seen ?? (code === "ENOENT" || code === "EACCES" ? INTERPRETER : "the operating system refused to run it")
  );
}

/**
 * As far as files tell before a start.
 *
 * @param folder  the working directory; null: not known yet, so that nothing is said of a program in it
 */
export function programTrouble(
  program: string,
  folder: string | null,
  path = process.env["PATH"] ?? USUAL_PATH,
): string | null {
  const placed = (file: string): readonly string[] => {
    if (isAbsolute(file)) return [file];
    return folder === null ? [] : [`${folder}/${file}`]; // a slash at the end counts
  };
  if (program.includes("/")) return placed(program).map(fileTrouble)[0] ?? null;
  const folders = path.split(delimiter).map((each) => each || ".");
  const found = folders.flatMap((each) => placed(`${each}/${program}`)).map(fileTrouble);
  if (found.includes(null)) return null;
  const barred = found.find((each) => each === FILE_TROUBLES["EACCES"]);
  return barred ?? "it was not found in PATH";
}

export function folderTrouble(folder: string): string | null {
  const code = codeOf(folder, (isFolder) => (isFolder ? null : "ENOTDIR"));
  return code === null ? null : (FOLDER_TROUBLES[code] ?? `it cannot be used (${code})`);
}

function fileTrouble(file: string): string | null {
  const code = codeOf(file, (isFolder) => (isFolder ? "EISDIR" : null));
  return code === null ? null : (FILE_TROUBLES[code] ?? `it cannot be used (${code})`);
}

function codeOf(path: string, wrongKind: (isFolder: boolean) => string | null): string | null {
  try {
    const wrong = wrongKind(statSync(path).isDirectory());
    if (wrong === null) accessSync(path, constants.X_OK);
    return wrong;
  } catch (error) {
    return errnoOf(error);
  }
}
