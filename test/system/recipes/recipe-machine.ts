/** A machine on which a test follows the recipes. Paths and commands are those of the page. */
import { onTestFinished } from "vitest";
import type { ProcessResult } from "../../support/rig/child-processes.ts";

export abstract class RecipeMachine {
  /** The user that runs `ciruela-server`. */
  abstract readonly serverUser: string;

  /** Returns the test's own path to a file in the directory in which commands run. */
  abstract inProject(...names: readonly string[]): string;
  /** Writes a file, which is executable if it starts with `#!`. */
  abstract install(path: string, text: string): void;
  abstract exists(path: string): boolean;
  abstract run(command: string, user?: string): Promise<ProcessResult>;
  /** Returns the body of a page, and throws if it is an error. It uses a new connection, and never retries. */
  abstract request(path?: string): Promise<string>;

  abstract startServer(): Promise<void>;
  abstract reloadServer(): Promise<void>;
  abstract serverLog(): Promise<string>;
  abstract serverStatus(): Promise<unknown>;

  /** Returns the end of the output of every long-running program. */
  abstract logs(): Promise<string>;
  abstract close(): Promise<void>;

  /** Returns the output of a command, and throws if it fails. */
  async outputOf(command: string, user?: string): Promise<string> {
    const { status, stdout, stderr } = await this.run(command, user);
    if (status !== 0) throw new Error(`\`${command}\` exited with status ${status}: ${stderr}${stdout}`);
    return stdout.trim();
  }

  /** Closes the machine at the end of the current test, and first prints its logs if the test has failed. */
  closeAfterTest(): void {
    onTestFinished(async ({ task }) => {
      if (task.result?.state === "fail") console.error(await this.logs());
      await this.close();
    });
  }
}
