/** Turns a failure to spawn a program into a human-readable explanation. */
import { accessSync, constants, statSync } from "node:fs";
import { delimiter, isAbsolute } from "node:path";
import { errnoOf } from "./io/os-error.ts";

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
const BAD_INTERPRETER = "the interpreter in its #! line is missing or not executable";

const FILE_ERRORS: Readonly<Record<string, string>> = {
  EACCES: "this user is not allowed to execute it",
  EISDIR: "it is a directory",
  ELOOP: "it is a symbolic link loop",
  ENOENT: "there is no such file",
  ENOTDIR: "a component of its path is not a directory",
};
const DIRECTORY_ERRORS: Readonly<Record<string, string>> = {
  EACCES: "this user is not allowed to enter it",
  ENOENT: "there is no such directory",
  ENOTDIR: "it is not a directory",
};

/** The default search path when PATH is not set. */
const DEFAULT_PATH = "/bin:/usr/bin";

export function explainSpawnError(code: string, program: string, directory: string, path?: string): string {
  const known = CAUSES[code];
  if (known !== undefined) return known;
  const directoryError = checkWorkingDirectory(directory);
  if (directoryError !== null) return `its working directory is ${directory}: ${directoryError}`;
  const programError = checkExecutable(program, directory, path);
  return (
    programError ??
    (code === "ENOENT" || code === "EACCES" ? BAD_INTERPRETER : "the operating system refused to run it")
  );
}

/**
 * Returns the reason why a program could not be executed, as far as the file system shows it in advance, or null.
 *
 * @param directory  the working directory; if null, it is not known yet and relative paths are not checked
 */
export function checkExecutable(
  program: string,
  directory: string | null,
  path = process.env["PATH"] ?? DEFAULT_PATH,
): string | null {
  const resolveCandidate = (file: string): readonly string[] => {
    if (isAbsolute(file)) return [file];
    // Do not normalise the program's path, because removing a trailing slash would change the error that the operating
    // system returns for it.
    return directory === null ? [] : [`${directory}/${file}`];
  };
  if (program.includes("/")) return resolveCandidate(program).map(checkFile)[0] ?? null;
  const directories = path.split(delimiter).map((each) => each || ".");
  const found = directories.flatMap((each) => resolveCandidate(`${each}/${program}`)).map(checkFile);
  if (found.includes(null)) return null;
  const denied = found.find((each) => each === FILE_ERRORS["EACCES"]);
  return denied ?? "it was not found in PATH";
}

export function checkWorkingDirectory(directory: string): string | null {
  const code = accessErrorOf(directory, (isDirectory) => (isDirectory ? null : "ENOTDIR"));
  return code === null ? null : (DIRECTORY_ERRORS[code] ?? `it cannot be used (${code})`);
}

function checkFile(file: string): string | null {
  const code = accessErrorOf(file, (isDirectory) => (isDirectory ? "EISDIR" : null));
  return code === null ? null : (FILE_ERRORS[code] ?? `it cannot be used (${code})`);
}

function accessErrorOf(path: string, wrongKind: (isDirectory: boolean) => string | null): string | null {
  try {
    const kindError = wrongKind(statSync(path).isDirectory());
    if (kindError === null) accessSync(path, constants.X_OK);
    return kindError;
  } catch (error) {
    return errnoOf(error);
  }
}
