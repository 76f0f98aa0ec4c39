/** Fails a system test file before it starts if the machine does not meet its requirements. */
import { expect } from "vitest";
import { partNameOf } from "../../packaging/release-check/parts.ts";
import { expectRequirements } from "../../packaging/release-check/requirements.ts";

expectRequirements(partNameOf(expect.getState().testPath ?? ""));
