/** Turns a failure to spawn a program into a human-readable explanation. */
import { accessSync, constants, statSync } from "node:fs";
import { delimiter, isAbsolute } from "node:path";
import { errnoOf } from "./os-error.ts";

/** Explanations by error code. For other codes, we find the cause by inspecting the file system. */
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

/** The default search path when PATH is not set. */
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
 * Returns the reason why a program could not be executed, as far as the file system shows it in advance, or null.
 *
 * @param folder  the working directory; if null, it is not known yet and relative paths are not checked
 */
export function programTrouble(
  program: string,
  folder: string | null,
  path = process.env["PATH"] ?? USUAL_PATH,
): string | null {
  const placed = (file: string): readonly string[] => {
    if (isAbsolute(file)) return [file];
    // Do not normalise the path, because a trailing slash is significant.
    return folder === null ? [] : [`${folder}/${file}`];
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
