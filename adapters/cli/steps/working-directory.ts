/** The directory that this program was started in may be removed by now: `.` is there, empty, and nothing can be in it. */
import { isAbsolute } from "node:path";
import { errnoOf } from "../../os-error.ts";

/** Whether a path begins in a directory that was removed. */
export function beginsNowhere(path: string): boolean {
  if (isAbsolute(path)) return false;
  try {
    process.cwd();
    return false;
  } catch (error) {
    return errnoOf(error) === "ENOENT";
  }
}
