/** The `check` and `after` hooks of a sequence's servers, which the driver holds or fails through files. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { HookEvent } from "../../../../kernel/core/model/hook-events.ts";
import type { HookFailure } from "../../../../sim/model/commands/sequence-driver.ts";

/**
 * Its argument is the server's number. The first line of an image's file identifies its build, because a newer version can
 * replace the directory of an `after` hook.
 */
const SCRIPT = `{ read -r number < "$CIRUELA_DIR/number"; read -r page < "$CIRUELA_DIR/index.html"; } 2> /dev/null
echo "$number:$page" >> "$CIRUELA_IMAGE"
IFS=: read -r number page < "$CIRUELA_IMAGE"
hold=hold.\${CIRUELA_PATH##*/}.$CIRUELA_EVENT
[ -e "$hold/any" ] || [ -e "$hold/build.$number" ] && echo > "$hold/$1"
while [ -e "$hold/$1" ]; do sleep 0.1; done
[ ! -e "fail.$CIRUELA_EVENT.$number" ] && [ ! -e "fail.$CIRUELA_EVENT.any" ]`;

export type HookHold = { hasStartedOn(server: number): boolean; release(): void };

export class ControlledHooks {
  readonly #directory: string;
  #failureFiles: readonly string[] = [];

  constructor(directory: string) {
    this.#directory = directory;
    mkdirSync(directory);
  }

  /** Returns the keys of `server.yaml` that install the hooks. */
  settingsOf(server: number): object {
    const command = ["/bin/sh", "-c", SCRIPT, "hook", String(server)];
    return { "hook-directory": this.#directory, "hook-timeout": "10min", check: command, after: command };
  }

  /** Keeps every run of this hook, or only those for one build, from ending until the hold is released. */
  hold(path: string, event: HookEvent, build?: string): HookHold {
    const directory = join(this.#directory, `hold.${basename(path)}.${event}`);
    let isReleased = false;
    mkdirSync(directory);
    writeFileSync(join(directory, build === undefined ? "any" : `build.${build}`), "");
    return {
      hasStartedOn: (server) => existsSync(join(directory, String(server))),
      release() {
        // After the first call, the directory may belong to a later hold.
        if (!isReleased) rmSync(directory, { recursive: true, maxRetries: 3 });
        isReleased = true;
      },
    };
  }

  setFailures(failures: readonly HookFailure[]): void {
    const files = failures.map(({ event, number }) =>
      join(this.#directory, `fail.${event}.${number ?? "any"}`),
    );
    for (const file of this.#failureFiles) if (!files.includes(file)) rmSync(file);
    for (const file of files) writeFileSync(file, "");
    this.#failureFiles = files;
  }

  /** Returns the `index.html` of an image, "" if it has none, or undefined if no hook has run for it. */
  pageOf(image: string): string | undefined {
    const file = join(this.#directory, image);
    return existsSync(file) ? /:(.*)/.exec(readFileSync(file, "utf8"))?.[1] : undefined;
  }
}
