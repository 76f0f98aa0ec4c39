/** `npm run limits`: prints every limit in the source code as a Markdown table. */
import { expectNoArguments } from "./script-arguments.ts";
import { printLimits, readLimits } from "./extract-limits.ts";

const status = expectNoArguments(
  "limits",
  "Prints every limit in the source code, with its value, reason and file.",
);
if (status === null) process.stdout.write(printLimits(readLimits()));
else process.exitCode = status;
