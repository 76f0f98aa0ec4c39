/** Identifies the operating system. Code that tests neither constant treats the system as POSIX, which macOS is. */

export const IS_WINDOWS = process.platform === "win32";
export const IS_LINUX = process.platform === "linux";

/** Environment variables, as in `process.env`. */
export type Environment = Readonly<Record<string, string | undefined>>;

/** Returns true in a CI job. Most services set `CI` to `true`, and some to their own name. */
export function isCiJob(environment: Environment): boolean {
  return !/^(?:false|0|)$/i.test(environment["CI"] ?? "");
}
